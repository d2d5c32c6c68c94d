# Builds the packages of a tag, and keeps them with the run. It publishes nothing.
name: Packages

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # Debian 12 decides the oldest C library that the program supports.
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names the version of the sources
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Install tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q
          apt-get install -y -q python3-pip
      - run: deploy/package
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: target/packages
          if-no-files-found: error
