import { testRestores } from '../../testing/replay-cases.ts';

// The backup has revision 7.
testRestores(`
saved users/bob {groups: [ops]}

# a registry whose clock was ahead does not undo a later withdrawal
500s user.put user/bob {instance: r2, storeRevision: 8, disabled: false, user: {groups: [ops]}}
120s user.put user/bob {storeRevision: 9, user: {}}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops

# nor does it repeat a withdrawal that was undone
500s user.put user/bob {instance: r2, storeRevision: 8, user: {}}
120s user.put user/bob {storeRevision: 9, user: {groups: [ops]}}

# a registry whose clock was behind does not place a withdrawal before the backup
5s user.removed user/bob {instance: r2, storeRevision: 7}
10s user.put user/bob {instance: r2, storeRevision: 8, user: {groups: [ops]}, endsLogins: true}
> + revocations/user/bob ... beforeMs=100s
> withdrawn: user/bob: ended the logins from before 100s

# nor before the creation of its record
saved scim/tokens/idp {createdAtMs: 400s}
110s scim-token.removed idp {storeRevision: 8}
> - scim/tokens/idp
> withdrawn: SCIM token idp: removed

# the revisions of an earlier deployment in the same log prove nothing
10s user.removed user/bob {storeRevision: 900}
20s token.added t1 {storeRevision: 2}

# a withdrawal ends the earlier logins that a faster clock issued
500s user.login user/bob {instance: r2, storeRevision: 8, change: {}}
120s user.put user/bob {storeRevision: 9, endsLogins: true}
> + revocations/user/bob ... beforeMs=500.001s
> withdrawn: user/bob: ended the logins from before 500.001s

# without revisions, the withdrawal wins
500s user.put user/bob {instance: r2, user: {groups: [ops]}}
120s user.put user/bob {user: {}}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops
> lost: the logs do not prove whether another registry undid this: user/bob: removed the group ops => xylem audit --since 100s

# also if only some events have them
110s token.added t1
500s user.put user/bob {instance: r2, storeRevision: 8, user: {groups: [ops]}}
120s user.put user/bob {storeRevision: 9, user: {}}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops
> lost: the logs do not prove ...

# a log's own order needs no revisions
with {logs: as-written}
110s token.added t1 {instance: r2}
500s user.put user/bob {user: {}}
120s user.put user/bob {user: {groups: [ops]}}

# an event from the future does not lock its user out, and a login from the future ends
5000s user.login user/bob {issuedAtMs: 5000s, notAfterMs: 6000s, change: {}}
5001s user.put user/bob {endsLogins: true}
> + revocations/login/5000-bob ... beforeMs=5000.001s
> + revocations/user/bob ... beforeMs=1000s
> withdrawn: user/bob: ended the logins from before 1000s

# a login from the future that cannot be ended alone is covered by the user's revocation
5000s user.login user/bob {change: {}}
5001s user.put user/bob {endsLogins: true}
> + revocations/user/bob ... beforeMs=5000.001s
> withdrawn: user/bob: ended the logins from before 5000.001s

# a code from the future does not block the authenticator app
saved factors/bob {totp: {}}
5000s user.mfa user/bob {method: totp}
> ~ factors/bob totp{lastStep=34}
`);

// A rolled-back store is read at 900s.
testRestores(`
saved users/bob {groups: [ops]}
saved rollback {sinceMs: 100s, sinceRevision: 7, detectedAtMs: 300s, detectedRevision: 1000}

# a slow clock does not place a lost withdrawal before the snapshot
10s user.put user/bob {storeRevision: 8, user: {}}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops

# a fast clock does not place it after the detection
500s user.put user/bob {storeRevision: 8, user: {}}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops

# nor if revisions repeat
saved rollback {repeatsRevisions: true, detectedRevision: 7}
500s user.put user/bob {storeRevision: 8, user: {}}
> ~ users/bob groups=[]
> withdrawn: user/bob: removed the group ops
`);
