# Labels decide who reaches a site, and whether it is recorded.
- { kind: Labels, name: berlin, labels: { env: prod } }
