name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  RUSTUP_TOOLCHAIN: "1.95.0"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v4
        with:
          # The API check builds earlier releases from the history.
          fetch-depth: 0
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/leat-compat
            ~/.cache/leat-tools
          key: tools-${{ hashFiles('.ci/**', 'tests/compat/**', 'tests/engines/**', 'tests/python/**') }}
          restore-keys: tools-
      # Root is needed for the tests that mount file systems, create networks and trace processes.
      - name: Run .ci/run
        env:
          # Each change gets the default stages. Nightly runs, manual runs and releases get all.
          TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag') && '--full' || '' }}
        run: |
          git config --global --add safe.directory '*'
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run ${TIER:+"$TIER"}
      - name: Make the caches readable
        if: always()
        run: sudo chown -R "$USER" ~/.cache

  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: mamba-org/setup-micromamba@v2
      - run: micromamba create --yes --prefix "$RUNNER_TEMP/deny" --channel conda-forge cargo-deny=0.19.0
      - run: '"$RUNNER_TEMP/deny/bin/cargo-deny" --locked check advisories'

  build:
    if: github.ref_type == 'tag'
    strategy:
      matrix:
        # The oldest supported image, so that the binary runs with older versions of glibc.
        runner: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: packaging/release --output dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.runner }}
          path: dist/leat*

  release:
    needs: [test, advisories, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum leat* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --repo "$GITHUB_REPOSITORY" --title "Leat $GITHUB_REF_NAME" leat* SHA256SUMS
