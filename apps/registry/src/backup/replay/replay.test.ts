import { testRestores } from '../../testing/replay-cases.ts';

// What every restore does.
testRestores(`
# secrets that work once are removed, because they may have been used
saved tokens/sha(usable)
saved tokens/expired {expiresAtMs: 50s}
saved device-logins/1
saved mfa-challenges/1
saved pending-passkeys/1
saved /xylem/authority/notifications/outbox/1
saved users/bob {invitation: {purpose: invite}}
saved users/cid {invitation: {purpose: invite}}
saved users/off {invitation: {purpose: reset}, disabled: true}
> - /xylem/authority/notifications/outbox/1
> - device-logins/1
> - mfa-challenges/1
> - pending-passkeys/1
> - tokens/sha(usable)
> - tokens/expired
> ~ users/bob -invitation
> ~ users/cid -invitation
> ~ users/off -invitation
> withdrawn: join token 447ce679: removed
> withdrawn: user/bob: cancelled the invitation
> withdrawn: user/cid: cancelled the invitation
> withdrawn: user/off: cancelled the reset link
> lost: user/bob needs a new link => xylem users reset bob
> lost: user/cid needs a new link => xylem users reset cid

# a backup without a valid CA is refused
saved trust {phase: unknown}
> refused: the backup contains no valid CA; use another backup

# an unfinished xylem apply is cancelled
saved apply/progress
> - apply/progress
> undecided: the backup was taken during a large xylem apply, and holds only a part of its changes => xylem apply FILES

# an event that cannot be replayed ends the logins of its user
saved users/bob {published: [{at: a.example}]}
saved users/off {disabled: true}
110s user.put user/bob {outcome: failed}
110s user.future user/off
110s site.future site/bob
> + revocations/user/bob ... beforeMs=1000s
> + revocations/user/off reason=the user was disabled beforeMs=1000s
> + user-states/bob id=...
> + user-states/off id=... revokedBeforeMs=10s
> ~ users/bob published{a.example{sinceMs=1000s}}
> withdrawn: user/bob: ended the logins, because the log does not prove the user's state
> withdrawn: user/off: ended the logins, because the log does not prove the user's state
> undecided: ... user.put of user/bob at 110s was reported as failed...
> undecided: ... user.future of user/off at 110s is unknown to this release...
> undecided: ... site.future of site/bob at 110s is unknown to this release...

# a shortened name or identifier is reported, unless the backup has the change or the replay does not need it
saved identities/proxy/p1 {issuedAtMs: 99s}
90s token.removed cut(old)
110s token.removed cut(new)
110s token.removed t1 {issuer: cut(), sub: cut()}
110s identity.joined proxy/p1 {issuer: cut(), sub: cut(), change: {key: k1}}
110s identity.joined proxy/p1 {sub: cut(), keyFingerprint: k1}
> ~ identities/proxy/p1 generation=3 issuedAtMs=100s notAfterMs=631s lineage{sinceMs=100s isComplete=true key=k1 ...}
> undecided: ... token.removed of cut(new) at 110s has a value that the log shortened...
> undecided: ... identity.joined of proxy/p1 at 110s has a value that the log shortened...

# a failed change of labels concerns every user
saved users/bob
110s labels.changed berlin {outcome: failed}
110s token.removed t1 {outcome: failed, actor: registry/r1}
> undecided: ... labels.changed of berlin at 110s was reported as failed... may gain access: user/bob...
> undecided: ... token.removed of t1 at 110s was reported as failed...
`);

// A change is logged before it is stored, and logged again if that fails.
testRestores(`
saved fleet/tokens/t1

# a registry's own change that failed is not replayed, but reported
110s token.removed t1 {actor: registry/r1}
110s token.removed t1 {outcome: failed, actor: registry/r1}
> undecided: ... token.removed of t1 at 110s was reported as failed...

# a change that failed and was repeated is replayed
110s token.removed t1 {actor: registry/r1}
111s token.removed t1 {outcome: failed, actor: registry/r1}
111s token.removed t1 {actor: registry/r1}
> - fleet/tokens/t1
> withdrawn: fleet token t1: removed

# a change that failed twice is reported twice
110s token.removed t1 {actor: registry/r1}
111s token.removed t1 {actor: registry/r1}
112s token.removed t1 {outcome: failed, actor: registry/r1}
113s token.removed t1 {outcome: failed, actor: registry/r1}
> undecided: ... token.removed of t1 at 112s was reported as failed...
> undecided: ... token.removed of t1 at 113s was reported as failed...

# a failure does not cancel the change of another registry, a different change or a later one
saved fleet/tokens/t2
saved fleet/tokens/t3
110s token.removed t1 {instance: r2, actor: registry/r1}
111s token.removed t1 {outcome: failed, actor: registry/r1}
115s token.removed t3 {change: {other: true}, actor: registry/r1}
116s token.removed t3 {outcome: failed, actor: registry/r1}
120s token.removed t2 {outcome: failed, actor: registry/r1}
121s token.removed t2 {actor: registry/r1}
> - fleet/tokens/t1
> - fleet/tokens/t2
> - fleet/tokens/t3
> withdrawn: fleet token t1: removed
> withdrawn: fleet token t2: removed
> withdrawn: fleet token t3: removed
> undecided: ... token.removed of t1 at 111s was reported as failed...
> undecided: ... token.removed of t3 at 116s was reported as failed...

# a failure is reported if only a cancelled attempt follows it
110s token.removed t1 {outcome: failed, actor: registry/r1}
111s token.removed t1 {actor: registry/r1}
112s token.removed t1 {outcome: failed, actor: registry/r1}
> undecided: ... token.removed of t1 at 110s was reported as failed...
> undecided: ... token.removed of t1 at 112s was reported as failed...

# a log that is given twice counts once
with {logs: twice}
110s token.removed t1 {actor: registry/r1}
111s token.removed t1 {outcome: failed, actor: registry/r1}
> undecided: ... token.removed of t1 at 111s was reported as failed...

# refused changes, failures before the backup and events from long before it are ignored
30s token.removed t1
90s token.removed t2 {outcome: failed}
110s token.removed t1 {outcome: denied}
110s dial.allowed cut()
`);

// The logs may lack events.
testRestores(`
# without a log, nothing that may have been withdrawn is trusted
with {logs: none}
saved users/bob {published: [{at: a.example}, {at: '2222'}, {at: b.example, keys: [{name: k1}]}]}
saved keyed-hosts/bob {value: '["b.example"]'}
saved factors/bob {recoveryCodes: [sha(code)]}
saved identities/proxy/p1
saved identities/user/bob
saved access-requests/q1 {status: approved}
saved access-requests/q2 {status: pending}
> ~ factors/bob recoveryCodes=[]
> ~ identities/proxy/p1 isKeyUnverified=true lineage{sinceMs=10s isComplete=false key= ...}
> + revocations/user/bob ... beforeMs=1000s
> + user-states/bob id=...
> ~ users/bob published{2222{sinceMs=1000s} a.example{sinceMs=1000s} b.example{sinceMs=1000s}}
> withdrawn: all users: ended the logins...; everyone must log in again
> withdrawn: user/bob: removed the recovery codes
> undecided: no audit log was read, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...
> undecided: a.example is public, but may have been removed or given a key => xylem publish rm a.example
> undecided: 2222 is public, but may have been removed or given a --source => xylem publish rm 2222
> undecided: the key k1 of b.example may have been revoked => xylem publish rm b.example --key k1
> undecided: the approved access of bob to web.berlin:80 may have been revoked => xylem access revoke q1

# without a log, the logins end but the user's ID and earlier revocation keep their effect
with {logs: none}
saved users/bob {published: [{at: revoked.example}]}
saved revocations/user/bob {beforeMs: 50s}
saved factors/bob
saved users/cid
saved revocations/user/cid {beforeMs: 2000s}
> ~ revocations/user/bob ... beforeMs=1000s
> + user-states/bob id=... revokedBeforeMs=50s
> + user-states/cid id=... revokedBeforeMs=2000s
> ~ users/bob published{-revoked.example}
> withdrawn: all users: ended the logins...; everyone must log in again
> undecided: no audit log was read, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...

# without a log, single-use fleet tokens and approvals of devices are withdrawn
with {logs: none}
saved fleet/tokens/single {maxUses: 1}
saved fleet/tokens/many {uses: 1}
saved fleet/tokens/spent {uses: 3}
saved fleet/tokens/expired {expiresAtMs: 1000s}
saved fleet/devices/d1 {state: approved}
saved fleet/devices/d2 {state: denied}
> ~ fleet/devices/d1 state=pending
> - fleet/tokens/single
> withdrawn: fleet token single: removed, because it is single-use and may already have been used
> lost: device d1 was approved => xylem machines approve d1
> undecided: no audit log was read, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...
> undecided: fleet token many may have been removed, or have fewer than 2 uses left => xylem tokens rm many

# the log of another service is ignored
with {logs: late}
110s user.removed user/bob {service: root-proxy}
> ignored: r1.audit
> undecided: none of the audit logs is a registry's, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...

# a log that does not record the backup is incomplete
with {logs: late}
110s backup.created backup {revision: '8'}
> gap: no log records this backup...
> undecided: the audit log is incomplete, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...

# changes from before a log began are no gap if the backup has them
saved stamps/a {registry: r1, atMs: 90s}
110s log.dropped log {outcome: failed, untilMs: 90s}

# they are a gap if the backup has only earlier writes of that registry
saved stamps/a {registry: r1, atMs: 80s}
saved stamps/b {registry: r2, atMs: 95s}
saved stamps/c {registry: r1, atMs: 120s}
110s log.dropped log {outcome: failed, untilMs: 90s}
> gap: r1.audit:2: the registry dropped some events
> undecided: the audit log is incomplete, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...

# a log that dropped events is incomplete
110s log.dropped log {outcome: failed, lines: 3}
120s log.dropped log
> gap: r1.audit:2: the registry dropped 3 events
> gap: r1.audit:3: the registry dropped some events
> undecided: the audit log is incomplete, so ... may be back... => audit-log
> undecided: users and machines that were added since the backup keep their certificates...
`);
