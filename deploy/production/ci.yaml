kind: ServiceAccount
name: access-ci
---
# Whoever can push to this branch is an administrator, so protect it.
kind: WorkloadRule
name: access-main
issuer: https://token.actions.githubusercontent.com
claims:
  workflow_ref: acme/access/.github/workflows/apply.yml@refs/heads/main
  repository_id: REPOSITORY_ID # gh api repos/acme/access --jq .id
serviceAccount: access-ci
ttl: 5m
