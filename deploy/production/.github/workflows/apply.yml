on:
  push: { branches: [main] }
concurrency: apply
jobs:
  apply:
    runs-on: self-hosted # or any runner on which xylem is installed
    permissions:
      contents: read
      id-token: write
    env:
      PIN: ${{ vars.XYLEM_PIN }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - run: xylem login --root root.example:7200 --pin "$PIN"
      - run: xylem apply .
      - if: always()
        run: xylem logout
