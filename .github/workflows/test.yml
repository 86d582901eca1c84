name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

env:
  RUSTUP_TOOLCHAIN: "1.100"
  # Nothing is built twice, and a hosted runner has little disk space.
  CARGO_INCREMENTAL: "0"

defaults:
  run:
    shell: bash

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # ./test installs Debian's packages. Tests that kill processes need an init to reap them.
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size 4g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # ./test full fetches actionlint, shellcheck, cargo-deny, mdBook and lychee with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: ./test full

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo run --locked --package orchestrator -- run examples/invoices/job.json

  windows:
    runs-on: windows-2025
    timeout-minutes: 60
    # Git's bash would put Unix programs on the PATH, which users do not have.
    defaults:
      run:
        shell: pwsh
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install $env:RUSTUP_TOOLCHAIN --profile minimal --no-self-update
      - run: cargo build --locked --package orchestrator
      - run: python -m pip install "pytest~=9.2"
      - run: python -m pytest tests/windows
        env:
          ACTA_TEST_ORCHESTRATOR: ${{ github.workspace }}\target\debug\orchestrator.exe
