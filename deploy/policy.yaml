# Who may dial what. Nothing that is not allowed here can be dialled; see docs/operate/policy.md.
admins: [demo]
rules:
  - name: demo-user
    allow: [demo]
    leaves: [berlin, tokyo]
    nodes: ['*:22,80']
