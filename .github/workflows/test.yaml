# Checks every pull request, and the main branch.
name: test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: Test
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
        with:
          cache-directories: ~/.cache/dynomite-operator
          cache-on-failure: true
      - name: Choose a C compiler that knows C23
        run: sudo update-alternatives --install /usr/bin/cc cc /usr/bin/gcc-14 100
      # The embedded cluster needs root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - name: Let the cache read what root has built
        if: always()
        run: sudo chown --recursive "$USER" target ~/.cache ~/.cargo
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: failed-tests
          path: target/failed-*

  plugin:
    name: Plugin on ${{ matrix.runner }}
    strategy:
      matrix:
        runner: [macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
      - run: cargo run --locked --package kubectl-dynomite -- --help

  image:
    name: Dockerfile
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: docker build --platform linux/arm64 .
      - run: docker build --tag dynomite-operator .
      - run: |
          for program in dynomite dynomite-operator dynomite-sidecar; do
            docker run --rm dynomite-operator "$program" --help
          done
