admins: [group:admins, access-ci]
auditors: [group:security]
requireMfa: [everyone]
rules:
  - name: staging
    allow: [group:dev]
    labels: { env: staging }
    logins: [deploy]
  - name: production-shell
    allow: [group:dev]
    labels: { env: prod }
    nodes: ['*:22']
    logins: [deploy]
    mfa: 1h
  - name: production-root
    allow: [group:dev]
    labels: { env: prod }
    nodes: ['*:22']
    logins: [root]
    mfa: 1h
    requestable: { approvers: [group:leads], maxDuration: 4h }
  - name: production-read
    allow: [group:dev]
    labels: { env: prod }
    databaseRoles: [reader]
    mfa: 1h
  - name: production-write
    allow: [group:dev]
    labels: { env: prod }
    databaseRoles: [writer]
    mfa: 1h
    requestable: { approvers: [group:leads], maxDuration: 1h }
  - name: recorded
    record: [everyone]
    labels: { env: prod }
    channels: [terminal, command, files]
