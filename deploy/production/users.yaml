# Nobody can approve their own request, so keep at least two users in leads.
- { kind: User, name: alice, groups: [admins, leads, dev] }
- { kind: User, name: bob, groups: [dev] }
- { kind: User, name: carol, groups: [security] }
- { kind: User, name: dave, groups: [leads, dev] }
