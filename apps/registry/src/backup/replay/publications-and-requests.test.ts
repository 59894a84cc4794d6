import { testRestores } from '../../testing/replay-cases.ts';

// Publications and access requests.
testRestores(`
saved users/bob {published: [{at: open.example}, {at: keyed.example, keys: [{name: k1}, {name: k2}]}]}
saved keyed-hosts/bob {value: '["keyed.example"]'}

# a publication that has changed is removed
110s user.published open.example
> ~ users/bob published{-open.example}
> withdrawn: user/bob: removed the publication at open.example

# a change for the whole user removes every publication, and remembers which required a key
saved keyed-hosts/bob {value: '[]'}
110s user.published user/bob
> ~ keyed-hosts/bob value=["keyed.example"]
> ~ users/bob published{-open.example -keyed.example}
> withdrawn: user/bob: removed the publication at keyed.example
> withdrawn: user/bob: removed the publication at open.example

# a publication that was made after a change stays
saved users/bob {published: [{at: new.example, sinceMs: 90s}, {at: old.example}]}
80s user.published new.example
80s user.published user/bob
90s user.published new.example
> ~ users/bob published{-old.example}
> withdrawn: user/bob: removed the publication at old.example

# a revoked key is removed, and its host stays
110s user.published keyed.example {keysOnly: true, revokedKeys: cut(), change: {revokedKeys: [k1]}}
> ~ users/bob published{keyed.example{keys{-k1}}}
> withdrawn: user/bob: removed the key k1 of keyed.example

# an earlier release lists the revoked keys as text
110s user.published keyed.example {keysOnly: true, revokedKeys: k0 k2}
> ~ users/bob published{keyed.example{keys{-k2}}}
> withdrawn: user/bob: removed the key k2 of keyed.example

# a cut list of keys does not matter if the whole publication has changed
110s user.published keyed.example {revokedKeys: cut()}
> ~ users/bob published{-keyed.example}
> withdrawn: user/bob: removed the publication at keyed.example

# a host that got a key or a source is remembered, so that xylem apply does not publish it without one
110s user.published a.example {actor: user/bob, keysOnly: true, addedKeys: k1}
110s user.published b.example {actor: user/cid, change: {revokedKeys: [], isLimited: true}}
> ~ keyed-hosts/bob value=["keyed.example","a.example"]
> + keyed-hosts/cid value=["b.example limited"]

# a denied or revoked access request stays closed
saved access-requests/q1 {status: pending}
saved access-requests/q2 {status: approved, ttlMs: 500s}
saved access-requests/q3 {status: expired}
110s access.denied web.berlin {request: q1}
110s access.revoked web.berlin {request: q2}
110s access.revoked web.berlin {request: q3}
110s access.revoked web.berlin {request: unknown}
120s access.revoked web.berlin
> ~ access-requests/q1 status=denied decidedBy=root
> ~ access-requests/q2 status=revoked revokedBy=root
> withdrawn: access request q1 of bob: denied
> withdrawn: access request q2 of bob: revoked
> undecided: ... access.revoked of web.berlin at 120s does not name a request...
`);

// Workloads.
testRestores(`
saved users/ci
saved workload-rules/ci
saved api-keys/k1

# a removed workload rule stays removed
105s workload-rule.put new {workload: {}}
110s workload-rule.removed ci
110s workload-rule.removed new
> - workload-rules/ci
> withdrawn: workload rule ci: removed

# a workload rule stays if it is the one that was last logged
saved workload-rules/ci {createdAtMs: 90s}
saved workload-rules/old
80s workload-rule.removed ci
90s workload-rule.put old
110s workload-rule.put ci {workload: {audience: other}}
120s workload-rule.put ci {workload: {}}

# a workload rule that has changed, or may have, is removed
saved workload-rules/old
110s workload-rule.put ci {workload: {audience: other}}
110s workload-rule.put old
110s workload-rule.put new {workload: {}}
> - workload-rules/ci
> - workload-rules/old
> withdrawn: workload rule ci: removed, because it was changed
> withdrawn: workload rule old: removed, because it was changed
> lost: workload rule ci was changed => xylem workload-rules add ci --replace ...
> lost: workload rule old was changed => xylem workload-rules add old --replace ...
> lost: workload rule new was added => xylem workload-rules add new --replace ...

# a revoked API key stays revoked
105s api-key.added user/ci {key: k2}
110s api-key.revoked user/ci {key: k1}
110s api-key.revoked user/ci {key: k2}
120s api-key.revoked user/ci
> - api-keys/k1
> + revocations/user/ci ... beforeMs=120s
> withdrawn: API key k1: revoked
> withdrawn: user/ci: ended the logins from before 120s
> undecided: ... api-key.revoked of user/ci at 120s does not name a key...

# a rotated API key expires as it did, and never later
saved api-keys/k2
saved api-keys/k3 {expiresAtMs: 500s}
90s api-key.added user/ci {key: k2, replaces: k3, replacedExpiresAtMs: 500s}
110s api-key.added user/ci {key: k4, replaces: k1, replacedExpiresAtMs: 2000s}
120s api-key.added user/ci {key: k1, replaces: k2}
> ~ api-keys/k1 expiresAtMs=2000s
> ~ api-keys/k2 expiresAtMs=120s
> withdrawn: API key k1: was rotated, and is valid until 2000s
> withdrawn: API key k2: was rotated, and is valid until 120s
> lost: API key k4 was added => xylem api-keys add ci

# an ID token stays bound to the key that used it, until it expires
saved identities/proxy/p1 {issuedAtMs: 99s}
80s identity.joined proxy/p1 {idToken: joined, idTokenUntilMs: 1500s, keyFingerprint: k1}
81s identity.renewed proxy/p1 {idToken: first, idTokenUntilMs: 1500s, keyFingerprint: k2}
82s identity.renewed proxy/p1 {idToken: second, idTokenUntilMs: 1500s, keyFingerprint: k3}
90s user.login user/ci {idToken: keyless, idTokenUntilMs: 1500s}
91s user.login user/ci {idToken: expired, idTokenUntilMs: 1000s}
92s user.login user/ci {idTokenUntilMs: 1500s}
> + used-id-tokens/first value=k2 ttlMs=500s
> + used-id-tokens/joined value=k1 ttlMs=500s
> + used-id-tokens/keyless value=unknown ttlMs=500s
> + used-id-tokens/second value=k3 ttlMs=500s
`);

// SCIM.
testRestores(`
saved scim/tokens/okta {createdAtMs: 90s}
saved scim/users/uuid(1) {changedAtMs: 90s, attributes: {userName: bob, displayName: Bob, active: true}}
saved scim/names/User/sha(bob) {value: uuid(1)}
saved scim/groups/uuid(a) {changedAtMs: 90s, attributes: {displayName: ops, members: [{value: uuid(1)}, {value: uuid(2)}]}}
saved scim/names/Group/sha(ops) {value: uuid(a)}

# a removed SCIM token stays removed, and an added one is reported
105s scim-token.added gone
110s scim-token.removed okta
110s scim-token.removed gone
110s scim-token.added new
> - scim/tokens/okta
> withdrawn: SCIM token okta: removed
> lost: SCIM token new was added => xylem users scim add new

# SCIM changes that the backup has are not repeated
80s scim-token.removed okta
80s scim.user bob {id: uuid(1), active: false}
80s scim.group ops {id: uuid(a), action: deleted}
90s scim-token.added okta

# a deactivated person stays deactivated
110s scim.user bob {id: uuid(1), active: false, externalId: e1, email: bob@a.example}
> ~ scim/users/uuid(1) changedAtMs=110s attributes{active=false externalId=e1 emails{bob@a.example{value=bob@a.example type=work primary=true}}}

# a person whom the backup lacks keeps the ID by which the provider can deactivate them
99s scim.user cid {id: uuid(3), active: true, externalId: '', email: '', note: sha(cid)}
> + scim/names/User/sha(cid) value=uuid(3)
> + scim/users/uuid(3) createdAtMs=99s changedAtMs=99s attributes{userName=cid active=true}

# a renamed and deleted person cannot sign on under any of their names
saved user-states/bob
110s scim.user rob {id: uuid(1), active: true, note: sha(rob)}
120s scim.user rob {id: uuid(1), action: deleted}
> + scim/deleted-users/sha(rob) names=[rob, bob]
> - scim/names/User/sha(bob)
> - scim/users/uuid(1)

# a person who was renamed gives up the name, unless another person has it
saved scim/names/User/sha(bob) {value: uuid(2)}
saved scim/names/User/sha(rob) {value: uuid(3)}
110s scim.user rob {id: uuid(1), active: true}
> ~ scim/names/User/sha(rob) value=uuid(1)
> ~ scim/users/uuid(1) changedAtMs=110s attributes{userName=rob}

# a person who keeps the name is no former user
saved user-states/bob
110s scim.user bob {id: uuid(1), active: true}
> ~ scim/users/uuid(1) changedAtMs=110s

# a group gains and loses members, and remembers its former name
110s scim.group dev {id: uuid(a), externalId: e1, change: {added: [uuid(3)], removed: [uuid(1)]}, note: sha(dev)}
> ~ scim/groups/uuid(a) changedAtMs=110s formerNames=[ops] attributes{displayName=dev members{-uuid(1) uuid(3){value=uuid(3)}} externalId=e1}
> - scim/names/Group/sha(ops)
> + scim/names/Group/sha(dev) value=uuid(a)

# two groups may share a name
99s scim.group ops {id: uuid(b), members: 0, externalId: ''}
> + scim/groups/uuid(b) createdAtMs=99s changedAtMs=99s attributes{displayName=ops members=[]}
> + scim/names/Group/sha(ops)/uuid(b) value=uuid(b)

# a deleted group stays deleted
saved scim/groups/uuid(b) {attributes: {displayName: ops}}
saved scim/names/Group/sha(ops)/uuid(b) {value: uuid(b)}
110s scim.group ops {id: uuid(b), members: 2}
120s scim.group ops {id: uuid(b), action: deleted}
> - scim/groups/uuid(b)
> - scim/names/Group/sha(ops)/uuid(b)

# a group whose members an earlier release only counted is reported
110s scim.group ops {id: uuid(a), members: 3}
> ~ scim/groups/uuid(a) changedAtMs=110s
> undecided: SCIM groups changed since the backup (1 in all) and may lack members... => xylem audit --search scim.group

# a SCIM event without an ID is reported
110s scim.user bob
> undecided: ... scim.user of bob at 110s has no ID...
`);
