name: Check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The scripts install Debian's packages as root. Tests of faults make network namespaces and loop devices.
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade test reads files of the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install tools
        run: |
          git config --global --add safe.directory "$PWD"
          rustup component add clippy rustfmt
          apt-get update -q
          apt-get install -y -q python3-pip python3-venv
          micromamba create -q -y -p /opt/kubectl --override-channels -c conda-forge kubernetes-client
          ln -s /opt/kubectl/bin/kubectl /usr/local/bin
      - run: .ci/run
