# Runs on a schedule, so that a new advisory cannot fail an unrelated commit.
name: Advisories

on:
  schedule:
    - cron: '23 5 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - name: Runtime dependencies
        run: npm audit --package-lock-only --omit dev
      - name: Development dependencies
        if: ${{ !cancelled() }}
        run: npm audit --package-lock-only --audit-level high
      - name: Dependencies of the manual's site
        if: ${{ !cancelled() }}
        working-directory: tools/site
        run: npm audit --package-lock-only --audit-level high
