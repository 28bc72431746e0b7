# A tag such as v0.2.0 makes a draft release with packages, programs, install.sh and SHA256SUMS.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  linux:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - name: The tag is the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup toolchain install
      - run: sudo apt-get update && sudo apt-get install --yes conntrack nftables nginx redis-server
      - run: make web && test -s orchestrator/dashboard/dist/page/index.html
      - run: make dist
      - run: sh dist/install.sh --prefix "$RUNNER_TEMP"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist/swarmctl_*
          if-no-files-found: error

  macos:
    strategy:
      matrix:
        machine: [aarch64, x86_64]
    runs-on: macos-15
    env:
      MACHINE: ${{ matrix.machine }}
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install && rustup target add "$MACHINE-apple-darwin"
      - run: cargo build --locked --release --target "$MACHINE-apple-darwin" -p swarmctl
      - run: mkdir dist && scripts/archive.sh "darwin_$MACHINE" dist "target/$MACHINE-apple-darwin/release/swarmctl"
      - uses: actions/upload-artifact@v4
        with:
          name: macos-${{ matrix.machine }}
          path: dist/swarmctl_*
          if-no-files-found: error

  publish:
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: dist
          merge-multiple: true
      - run: |
          url=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME
          sed "s|^release=\$|release=$url|" packaging/install.sh >dist/install.sh
          (cd dist && sha256sum install.sh swarmctl_* >SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "Read CHANGELOG.md before you upgrade." dist/*
