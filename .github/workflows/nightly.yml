# Runs the tests that are too slow for every commit. `npm run release` requires the ref that the last job leaves.
name: Nightly

on:
  schedule:
    - cron: '41 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  extended:
    strategy:
      fail-fast: false
      matrix:
        shard: [1/8, 2/8, 3/8, 4/8, 5/8, 6/8, 7/8, 8/8]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: node:26-bookworm
      # The Docker engine that one test starts cannot keep its data on the container's own overlay.
      options: --init --privileged --volume /tmp/xylem-compose-check
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
      - uses: ./.github/actions/test-tools
      - run: npm run test:extended -- --install --shard ${{ matrix.shard }}
      - if: strategy.job-index == 0
        run: npm run sim -- --seeds 2000
      # Unit files share processes on each commit, and must not come to depend on that.
      - run: npm run test:all -- --install --alone --shard ${{ matrix.shard }}
      - run: npm run test:all -- --shuffle ${{ github.run_number }} --shard ${{ matrix.shard }}

  record:
    needs: extended
    runs-on: ubuntu-latest
    timeout-minutes: 5
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      # The ref points to an empty commit, because this token may not push workflows that differ from every branch's.
      - run: |
          tree=$(git mktree </dev/null)
          record=$(git -c user.name=Nightly -c user.email=nightly@xylem.invalid commit-tree -m "$GITHUB_SHA passed" "$tree")
          git push --force origin "$record:refs/extended-tests/$GITHUB_SHA"
