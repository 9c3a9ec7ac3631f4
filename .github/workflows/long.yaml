# Runs all shards of `cargo xtask test --long`, every night and before a release.
name: long

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  shard:
    name: Shard ${{ matrix.shard }}
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    runs-on: ubuntu-24.04
    # Without a cache, the first shard compiles the image of a release and the newest Kubernetes.
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The upgrades build earlier releases.
          fetch-depth: 0
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
        with:
          key: ${{ matrix.shard }}
          cache-directories: ~/.cache/dynomite-operator
          cache-on-failure: true
      - name: Choose a C compiler that knows C23
        run: sudo update-alternatives --install /usr/bin/cc cc /usr/bin/gcc-14 100
      - name: Choose Java 25
        run: sudo update-java-alternatives --set temurin-25-jdk-amd64
      # The embedded cluster needs root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --long --shard "$SHARD"
        env:
          SHARD: ${{ matrix.shard }}
      - name: Let the cache read what root has built
        if: always()
        run: sudo chown --recursive "$USER" target ~/.cache ~/.cargo
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: failed-shard-${{ matrix.shard }}
          path: target/failed-*
