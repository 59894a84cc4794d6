import { testRestores } from '../../testing/replay-cases.ts';

const A1 = 'leaf/berlin/agent/a1';
/** The store went back to its state at 100s, and this was detected at 500s. */
const ROLLBACK = `saved rollback {sinceMs: 100s, detectedAtMs: 500s, lost: {registry: r1, atMs: 200s, key: k, revision: '9'}}`;
const MANY_CHANGES = Array.from({ length: 21 }, (_, index) => `510s token.removed t${index + 1} {actor: user/eve}`);

// The store has lost the removal of eve, who then used her login.
testRestores(`
${ROLLBACK}
saved users/eve
110s user.removed user/eve

# an access request that an intruder made or approved does not outlive the rollback
saved access-requests/approved {status: approved}
saved access-requests/asked {status: approved, user: eve}
saved access-requests/pending {status: pending, user: eve}
saved access-requests/denied {status: denied, user: eve}
saved access-requests/rightful {status: approved}
510s access.approved web.berlin {actor: user/eve, request: approved}
510s access.requested web.berlin {actor: user/eve, request: asked}
510s access.requested web.berlin {actor: user/eve, request: pending}
510s access.requested web.berlin {actor: user/eve, request: denied}
510s access.requested web.berlin {actor: user/eve, request: unknown}
510s access.approved web.berlin {request: rightful}
> ~ access-requests/approved status=revoked revokedBy=restore
> ~ access-requests/asked status=revoked revokedBy=restore
> ~ access-requests/pending status=revoked revokedBy=restore
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> - users/eve
> withdrawn: access request approved of bob: revoked...
> withdrawn: access request asked of eve: revoked...
> withdrawn: access request pending of eve: revoked...
> withdrawn: user/eve: removed
> undecided: access that was granted after the rollback is kept... changes made by: user/root => xylem audit --since 500s

# the credentials and receivers that an intruder added are removed
saved api-keys/k1
saved workload-rules/ci
saved scim/tokens/okta
saved receivers/chat
saved /xylem/authority/notifications/announced/chat
saved fleet/tokens/t1
saved fleet/tokens/rightful
510s api-key.added user/ci {actor: user/eve, key: k1}
510s api-key.added user/ci {actor: user/eve, key: gone}
510s workload-rule.put ci {actor: user/eve}
510s scim-token.added okta {actor: user/eve}
510s receiver.added chat {actor: user/eve}
510s token.added t1 {actor: user/eve}
> - /xylem/authority/notifications/announced/chat
> - api-keys/k1
> - fleet/tokens/t1
> - receivers/chat
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> - scim/tokens/okta
> - users/eve
> - workload-rules/ci
> withdrawn: API key k1: removed...
> withdrawn: SCIM token okta: removed...
> withdrawn: fleet token t1: removed...
> withdrawn: notification receiver chat: removed...
> withdrawn: user/eve: removed
> withdrawn: workload rule ci: removed...

# a device that an intruder approved waits again
saved fleet/devices/d1 {state: approved}
saved fleet/devices/d2 {state: denied}
510s device.approved d1 {actor: user/eve}
510s device.approved d2 {actor: user/eve}
510s device.approved unknown {actor: user/eve}
> ~ fleet/devices/d1 state=pending
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> - users/eve
> withdrawn: device d1: cancelled the approval...
> withdrawn: user/eve: removed

# a user whom an intruder added or enabled is disabled, and one whom the intruder changed is logged out
saved users/added {createdAtMs: 510s}
saved users/invited {createdAtMs: 510s}
saved users/enabled
saved users/changed
510s user.put user/added {actor: user/eve}
510s user.invited user/invited {actor: user/eve}
510s user.reactivated user/enabled {actor: user/eve}
510s user.put user/changed {actor: user/eve}
> + revocations/user/added reason=the user was disabled beforeMs=1000s
> + revocations/user/changed ... beforeMs=1000s
> + revocations/user/enabled reason=the user was disabled beforeMs=1000s
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> + revocations/user/invited reason=the user was disabled beforeMs=1000s
> ~ users/added disabled=true changedBy=restore changedAtMs=1000s
> ~ users/enabled disabled=true changedBy=restore changedAtMs=1000s
> - users/eve
> ~ users/invited disabled=true changedBy=restore changedAtMs=1000s
> withdrawn: user/added: disabled
> withdrawn: user/added: ended the logins from before 1000s
> withdrawn: user/changed: ended the logins from before 1000s
> withdrawn: user/enabled: disabled
> withdrawn: user/enabled: ended the logins from before 1000s
> withdrawn: user/eve: removed
> withdrawn: user/invited: disabled
> withdrawn: user/invited: ended the logins from before 1000s
> lost: user/added may have been added or enabled with a withdrawn credential => xylem users enable added
> lost: user/invited may have been added or enabled with a withdrawn credential => xylem users enable invited
> lost: user/enabled may have been added or enabled with a withdrawn credential => xylem users enable enabled
> undecided: user/eve ... not fully undone: user.put of user/added, user.invited of user/invited, user.reactivated of user/enabled, user.put of user/changed...

# a password that an intruder set is removed
saved users/bob {password: {}}
510s user.put user/bob {actor: user/eve, password: set}
> + revocations/user/bob ... beforeMs=1000s
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> ~ users/bob password{salt=... hash=!}
> - users/eve
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the old password
> withdrawn: user/eve: removed
> lost: user/bob got a new password or link => xylem users reset bob
> undecided: user/eve ... not fully undone: user.put of user/bob...

# the backup of an intruder is reported, and the policy is left to its own replay
510s backup.created backup {actor: user/eve}
520s policy.set policy {actor: user/eve, version: 2}
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> - users/eve
> withdrawn: user/eve: removed
> undecided: user/eve may have used a withdrawn credential to take a backup at 510s... => xylem ca rotate

# a long list of changes that cannot be undone is shortened
${MANY_CHANGES.join('\n')}
> + revocations/user/eve reason=the user was removed beforeMs=1000s
> - users/eve
> withdrawn: user/eve: removed
> undecided: user/eve ... not fully undone: token.removed of t1, ...token.removed of t20, and 1 more...
`);

// The store has lost the end of bob's logins, and someone then used one.
testRestores(`
${ROLLBACK}
saved users/bob {password: {}, changedAtMs: 600s}
110s user.put user/bob {endsLogins: true}

# the keys and factors that an intruder added to an account are removed
saved users/bob {sshKeys: [ssh AAAA, ssh BBBB], selfAddedKeys: [BBBB], passkeys: [{id: p1, name: old}, {id: p2, name: new, addedAtMs: 510s}]}
saved factors/bob {totp: {addedAtMs: 520s}}
510s user.credentials user/bob {actor: user/bob, action: add-ssh-key}
520s user.credentials user/bob {actor: user/bob, action: add-totp}
> ~ factors/bob totp{secret=...}
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob sshKeys=[ssh AAAA] selfAddedKeys=[] passkeys{-new}
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the authenticator app
> withdrawn: user/bob: removed the passkey new
> lost: user/bob added an authenticator app that cannot be restored; the command also removes: 1 passkey => xylem users reset-mfa bob

# the password and recovery codes that an intruder chose are removed
saved factors/bob {totp: {}, recoveryCodes: [sha(code)]}
510s user.credentials user/bob {actor: user/bob, action: set-password}
520s user.credentials user/bob {actor: user/bob, action: new-recovery-codes}
> ~ factors/bob recoveryCodes=[]
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob password{salt=... hash=!}
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the old password
> withdrawn: user/bob: removed the recovery codes
> lost: user/bob got a new password or link => xylem users set bob --password

# a password that an intruder set with a link is removed
510s user.invitation user/bob {actor: user/bob}
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob password{salt=... hash=!}
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the old password
> lost: user/bob got a new password or link => xylem users reset bob

# an intruder who only logged in costs the user nothing else
saved users/bob {sshKeys: [ssh BBBB], selfAddedKeys: [BBBB], createdAtMs: 100.001s}
saved factors/bob {totp: {}, recoveryCodes: [sha(code)]}
510s user.login user/bob {actor: user/bob}
> + revocations/user/bob ... beforeMs=1000s
> withdrawn: user/bob: ended the logins from before 1000s

# an authenticator app that an intruder removed is reported
510s user.credentials user/bob {actor: user/bob, action: add-totp}
520s user.credentials user/bob {actor: user/bob, action: remove-totp}
> + revocations/user/bob ... beforeMs=1000s
> withdrawn: user/bob: ended the logins from before 1000s
> undecided: user/bob ... not fully undone: user.credentials of user/bob...

# a user whom a deactivated person added by signing on is disabled
saved users/new {createdAtMs: 100.001s}
120s scim.user new {id: uuid(1), action: deleted, note: sha(new)}
510s user.signed-on user/new {actor: user/new}
> + revocations/user/bob ... beforeMs=1000s
> + revocations/user/new reason=the user was disabled beforeMs=1000s
> + scim/deleted-users/sha(new) names=[new]
> ~ users/new disabled=true changedBy=restore changedAtMs=1000s
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/new: disabled
> withdrawn: user/new: ended the logins from before 1000s
> lost: user/new may have been added or enabled with a withdrawn credential => xylem users enable new

# the publications and keys that an intruder added are removed
saved users/bob {published: [{at: old.example}, {at: new.example}, {at: keyed.example, keys: [{name: k1}, {name: k2}]}]}
saved keyed-hosts/bob {value: '["keyed.example"]'}
510s user.published new.example {actor: user/bob}
510s user.published new.example {actor: user/bob, keysOnly: true}
510s user.published keyed.example {actor: user/bob, keysOnly: true, addedKeys: k2 k4}
520s user.published keyed.example {actor: user/bob, keysOnly: true, revokedKeys: k3}
530s app.pinned old.example {actor: user/bob}
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob published{old.example{sinceMs=1000s} -new.example keyed.example{sinceMs=1000s keys{-k2}}}
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the key k2 of keyed.example...
> withdrawn: user/bob: removed the publication at new.example...
> undecided: user/bob ... not fully undone: user.published of keyed.example, app.pinned of old.example...
`);

// Machines, and the rollback itself.
testRestores(`
${ROLLBACK}

# a machine that joined with a withdrawn token is revoked
saved identities/${A1} {issuedAtMs: 510s}
110s token.removed t1
510s identity.joined ${A1} {token: t1, keyFingerprint: k1, change: {labels: []}}
> ~ identities/${A1} revoked{atMs=1000s ...}
> + revocations/${A1} ... beforeMs=1000s
> withdrawn: ${A1}: revoked, because a withdrawn credential obtained a certificate for this name after a rollback
> lost: ${A1} joined or renewed with a withdrawn credential => xylem tokens add --site berlin --name a1
> undecided: user/root ... not fully undone: identity.joined of ${A1}...

# if a fleet token exceeded its uses, its newest devices are revoked
saved fleet/tokens/t1 {maxUses: 4, uses: 4}
saved fleet/tokens/t2 {maxUses: 1, uses: 1}
saved fleet/devices/d1 {state: joined, requestedAtMs: 510s}
saved fleet/devices/d2 {state: joined, requestedAtMs: 520s}
saved fleet/devices/d3 {state: joined, requestedAtMs: 530s, token: t3}
saved fleet/devices/d4 {state: joined, token: t2}
saved identities/proxy/d1 {issuedAtMs: 510s}
saved identities/proxy/d2 {issuedAtMs: 520s}
110s device.requested lost1 {token: t1}
110s device.requested lost2 {token: t2}
510s identity.joined proxy/d1 {token: t1, device: d1, keyFingerprint: k1}
520s identity.joined proxy/d2 {token: t1, device: d2, keyFingerprint: k1}
530s identity.joined proxy/d1 {token: t2, device: d4, keyFingerprint: k1}
> ~ identities/proxy/d1 generation=3 issuedAtMs=520s notAfterMs=630s lineage{sinceMs=520s isComplete=true key=k1 ...}
> ~ identities/proxy/d2 revoked{atMs=1000s ...}
> + revocations/proxy/d2 ... beforeMs=1000s
> withdrawn: proxy/d2: revoked, because a withdrawn credential obtained a certificate for this name after a rollback
> lost: proxy/d2 joined or renewed with a withdrawn credential => xylem tokens add --role proxy --name d2

# a machine that renewed a revoked certificate stays revoked
saved identities/${A1} {issuedAtMs: 510s}
110s identity.revoked ${A1}
510s identity.renewed ${A1} {previousKeyFingerprint: k0, keyFingerprint: k1}
> ~ identities/${A1} revoked{atMs=110s reason=}
> + revocations/${A1} beforeMs=1000s
> withdrawn: ${A1}: revoked

# a replaced machine that renewed loses its certificate, and its successor must renew
saved identities/${A1} {issuedAtMs: 510s}
110s identity.joined ${A1} {token: t1, generation: 2, keyFingerprint: new, issuedAtMs: 110s, notAfterMs: 2000s}
510s identity.renewed ${A1} {previousKeyFingerprint: k0, keyFingerprint: k1}
> ~ identities/${A1} generation=2 key=new issuedAtMs=1000s notAfterMs=2000s lineage{sinceMs=110s isComplete=false key=new cutAtMs=1000s isUnattended=false}
> + revocations/${A1} ... beforeMs=1000s lastingBeforeMs=110s
> withdrawn: ${A1}: revoked the certificates that another machine obtained after the rollback
> lost: ${A1} is offline until it next renews its certificate, or joins again => xylem tokens add --site berlin --name a1

# the successor stays online if its certificate is newer than that of the replaced machine
saved identities/${A1} {issuedAtMs: 510s}
110s identity.joined ${A1} {token: t1, generation: 2, keyFingerprint: new, issuedAtMs: 110s, notAfterMs: 2000s}
510s identity.renewed ${A1} {previousKeyFingerprint: k0, keyFingerprint: k1}
520s identity.renewed ${A1} {previousKeyFingerprint: new, keyFingerprint: newer, issuedAtMs: 520s}
> ~ identities/${A1} generation=3 key=newer previousKey=new issuedAtMs=520s notAfterMs=2410s lineage{sinceMs=110s isComplete=true key=new ...}
> + revocations/${A1} ... beforeMs=520s
> withdrawn: ${A1}: revoked the certificates that another machine obtained after the rollback

# a renewal with a superseded key, or while a distrusted root was back, is reported
saved identities/${A1} {issuedAtMs: 510s}
110s identity.renewed ${A1} {previousKeyFingerprint: k0, keyFingerprint: lost, issuedAtMs: 110s, notAfterMs: 710s}
120s authority.distrusted sha(root)
510s identity.renewed ${A1} {previousKeyFingerprint: k0, keyFingerprint: k1}
> ~ identities/${A1} generation=3 previousKey=k0 issuedAtMs=110s notAfterMs=1110s lineage{sinceMs=510s isComplete=true key=k1 ...}
> undecided: 1 machines renewed while the root CA 4813494d137e1631 was trusted again...
> undecided: ${A1} renewed after the rollback with a key that had been superseded... => xylem identities revoke ${A1}

# renewals are not reported for a root that was distrusted before the snapshot or after the rollback
90s authority.distrusted old
510s authority.distrusted new
520s identity.renewed proxy/p1
> + identities/proxy/p1 key= issuedAtMs=0s notAfterMs=4120s lineage{sinceMs=0s isComplete=false key= ...} isKeyUnverified=true
> undecided: access that was granted after the rollback is kept... changes made by: user/root => xylem audit --since 500s

# changes on the rolled-back store are reported, and do not mask the withdrawals that it lost
saved users/bob {groups: [ops]}
500s user.put user/bob {user: {}}
120s authority.distrusted old
510s user.put user/bob {user: {groups: [ops]}}
520s backup.created backup {actor: schedule}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops
> undecided: access that was granted after the rollback is kept... changes made by: user/root => xylem audit --since 500s

# changes after the store was read are replayed
saved fleet/tokens/t1
900s token.removed t1
> - fleet/tokens/t1
> withdrawn: fleet token t1: removed

# an ID token stays bound to the key that rightfully used it last
saved users/ci
110s user.login user/ci {idToken: stolen, idTokenUntilMs: 1500s, keyFingerprint: k1, by: workload}
510s user.login user/ci {idToken: stolen, idTokenUntilMs: 1500s, keyFingerprint: k2}
520s user.login user/ci {idToken: new, idTokenUntilMs: 1500s, keyFingerprint: k3, by: workload}
> + used-id-tokens/new value=k3 ttlMs=500s
> + used-id-tokens/stolen value=k1 ttlMs=500s

# after an undetected rollback, a former administrator does not keep the group that she gave herself
saved rollback {lost: null}
saved policy {version: 2, setAtMs: 100.001s, yaml: {admins: [eve]}, history: [{version: 2, setAtMs: 100.001s}, {text: ${'a'.repeat(32)}}]}
saved /xylem/authority/policy-texts/v1/${'a'.repeat(32)} {value: '{admins: ["group:admins"], rules: []}'}
saved users/eve {groups: [admins]}
saved users/ann {groups: [admins, ops]}
110s user.put user/eve {user: {}}
110s user.put user/ann {user: {groups: [admins, ops]}}
120s user.put user/eve {actor: user/eve, user: {groups: [admins]}}
130s user.put user/ann {actor: user/ann, user: {groups: [admins]}}
> + revocations/user/eve ... beforeMs=1000s
> ~ users/ann groups=[admins]
> ~ users/eve groups=[]
> withdrawn: user/ann: removed the group ops
> withdrawn: user/eve: ended the logins from before 1000s
> withdrawn: user/eve: removed the group admins
> undecided: user/eve ... not fully undone: user.put of user/eve...

# whether a user who lost a group is still an administrator depends on the snapshot's policy
saved policy {yaml: {admins: [bob, group:admins]}}
saved users/bob {groups: [admins]}
saved users/eve {groups: [admins]}
110s user.put user/bob {user: {}}
110s user.put user/eve {user: {}}
510s token.removed t1 {actor: user/bob}
510s token.removed t2 {actor: user/eve}
> ~ users/bob groups=[]
> ~ users/eve groups=[]
> withdrawn: user/bob: removed the group admins
> withdrawn: user/eve: removed the group admins
> undecided: access that was granted after the rollback is kept... changes made by: user/bob => xylem audit --since 500s
> undecided: user/eve ... not fully undone: token.removed of t2...

# after an undetected rollback, a withdrawal that an intruder made is replayed like any other
saved rollback {lost: null}
saved users/bob {groups: [ops]}
110s user.removed user/eve
120s user.put user/bob {actor: user/eve, user: {}}
> + revocations/user/bob ... beforeMs=1000s
> + revocations/user/eve ... beforeMs=1000s
> + user-states/eve id=... createdAtMs=1000s revokedBeforeMs=1000s isRemoved=true
> ~ users/bob groups=[]
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the group ops
> withdrawn: user/eve: not in the backup; ended the logins
> undecided: user/eve ... not fully undone: user.put of user/bob...

# the logs are incomplete without that of the registry whose write was lost
110s token.removed t1 {instance: r2}
> gap: no log covers the change that registry r1 stored at 200s...
> undecided: the audit log is incomplete, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...

# a write that a root proxy saw is covered by an event of that registry since the snapshot
saved rollback {isFromRootProxy: true}
200s backup.created backup
201s backup.created backup

# a write that a root proxy saw is not covered by other events
saved rollback {isFromRootProxy: true}
100s backup.created backup
150s backup.created backup {instance: r2}
201s backup.created backup
> gap: no log covers the change that registry r1 stored at 200s...
> undecided: the audit log is incomplete, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...

# the logs are incomplete if the time of the snapshot is unknown
saved rollback {sinceMs: null}
910s log.dropped log
> gap: r1.audit:1: the registry dropped some events
> gap: the store was rolled back to an unknown time before this backup was taken
> undecided: the audit log is incomplete, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...
`);
