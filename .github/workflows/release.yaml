# Publishes a tagged commit. docs/internals/releases.md explains each step, and how to verify the result.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: release-${{ github.ref }}

defaults:
  run:
    shell: bash

env:
  # Another compiler gives other bytes. The container of the job `build` has the same version.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  test:
    name: Test
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: cargo xtask release check --tag "$GITHUB_REF_NAME"
      - name: Choose a C compiler that knows C23
        run: sudo update-alternatives --install /usr/bin/cc cc /usr/bin/gcc-14 100
      # The embedded cluster needs root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run --optimised

  long:
    name: Long tests
    permissions:
      contents: read
    uses: ./.github/workflows/long.yaml

  # No cache goes into what is published.
  build:
    name: Build for ${{ matrix.architecture }}
    strategy:
      matrix:
        include:
          - architecture: amd64
            runner: ubuntu-24.04
          - architecture: arm64
            runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    # The binaries contain the builder's C library, so both architectures build on the same Debian.
    container: rust:1.100.1-bookworm
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The embedded cluster exists only for amd64. These tests need neither a cluster nor a store.
      - if: matrix.architecture == 'arm64'
        run: cargo test --locked -p dynomite-protocol -p dynomite-lifecycle -p dynomite-planner
      - run: cargo xtask release build --twice
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.architecture }}
          path: target/release-files/
          if-no-files-found: error

  publish:
    name: Sign and publish
    needs: [test, long, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # creates the release
      packages: write # pushes the image
      id-token: write # signs as this workflow, without a stored key
      attestations: write # stores the provenance
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "{amd64,arm64}"
          path: target/release-files
          merge-multiple: true
      - run: cargo xtask release assemble --repository "ghcr.io/${GITHUB_REPOSITORY,,}"
      - run: cargo xtask release sign --keyless
      - run: cargo xtask release verify --github "$GITHUB_REPOSITORY"
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
      - run: cargo xtask release push --keyless
      - name: Read the image's name and digest
        id: image
        run: |
          IFS=@ read -r name digest < target/release-files/image.txt
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >> "$GITHUB_OUTPUT"
      - name: Provenance of the image
        uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
          # A storage record would need a further permission.
          create-storage-record: false
      - name: Provenance of the files
        uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-checksums: target/release-files/SHA256SUMS
      - name: Create the release
        working-directory: target/release-files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          mapfile -t files < <(awk '{print $2}' SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes \
            "${files[@]}" SHA256SUMS SHA256SUMS.sigstore.json
