name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  verify:
    strategy:
      fail-fast: false
      matrix:
        shard: [1/3, 2/3, 3/3]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # .ci/run installs Debian packages, and the tests create network namespaces.
    container:
      image: node:26-bookworm
      # Without --init, PID 1 is `tail`, which reaps no orphans, so a process that has exited seems to be running.
      options: --init --privileged
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The compatibility suite builds earlier releases from history.
          fetch-depth: 0
      - uses: ./.github/actions/test-tools
      - run: .ci/run --shard ${{ matrix.shard }}
