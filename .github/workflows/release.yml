# A tag such as v0.2.0 makes a draft release with packages, programs, install.sh and SHA256SUMS,
# if every suite of `make release-check` passes. The check of advisories is one of them.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  suites:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        shell: bash
        run: scripts/release-check.sh --list | jq -Rrn '"names=" + ([inputs] | tojson)' >>"$GITHUB_OUTPUT"

  # A job for each suite, because GitHub ends a job after six hours.
  check:
    needs: suites
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.suites.outputs.names) }}
    runs-on: ubuntu-24.04
    env:
      SUITES: ${{ matrix.suite }}
      CARGO_INCREMENTAL: 0
      CARGO_PROFILE_DEV_DEBUG: false
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades build the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # The scripts get Traefik and cargo-deny through it.
      - uses: mamba-org/setup-micromamba@v2
      - name: Make room for builds and hosts
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      - name: Run the suite as root
        # Shorter than the job's limit, so that the log is still uploaded.
        timeout-minutes: 340
        run: |
          sudo apt-get update
          sudo git config --system --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" make deps release-check
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: log-${{ matrix.suite }}
          path: target/release-check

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
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: sudo apt-get update && sudo apt-get install --yes conntrack nftables nginx redis-server
      - run: make web && test -s orchestrator/dashboard/dist/page/index.html
      - run: make dist
      - run: sh dist/install.sh --prefix "$RUNNER_TEMP"
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.runner }}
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
          name: dist-macos-${{ matrix.machine }}
          path: dist/swarmctl_*
          if-no-files-found: error

  publish:
    needs: [check, linux, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: dist-*
          path: dist
          merge-multiple: true
      - run: |
          url=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME
          sed "s|^release=\$|release=$url|" packaging/install.sh >dist/install.sh
          (cd dist && sha256sum install.sh swarmctl_* >SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "Read CHANGELOG.md before you upgrade." dist/*
