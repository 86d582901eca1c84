# Builds the packages and keeps them as artifacts of the run. It publishes nothing.
name: Release builds

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

defaults:
  run:
    shell: bash

jobs:
  package:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x64, runner: ubuntu-24.04 }
          - { platform: linux-arm64, runner: ubuntu-24.04-arm }
          - { platform: darwin-arm64, runner: macos-15 }
          - { platform: darwin-x64, runner: macos-15-intel }
          - { platform: win32-x64, runner: windows-2025 }
    name: ${{ matrix.platform }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: python package
      - name: Install and start the packages
        run: |
          python -m pip install dist/*.whl
          orchestrator --version
          npm install --prefix target/installed ./dist/*.tgz
          target/installed/node_modules/.bin/orchestrator --version
          python -c 'from acta.testing import Server; Server().close()'
      - name: Test the packages
        if: runner.os == 'Linux'
        run: |
          python -m pip install 'pytest~=9.2'
          python -m pytest tests/packages
      - uses: actions/upload-artifact@v4
        with:
          name: acta-${{ matrix.platform }}
          path: dist/
          if-no-files-found: error
