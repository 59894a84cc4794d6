import { testRestores } from '../../testing/replay-cases.ts';

// Accounts that the backup has.
testRestores(`
saved users/bob {groups: [ops], logins: [bob, root]}

# a disabled user stays disabled, without logins or publications
saved users/bob {published: [{at: a.example}]}
110s user.put user/bob {disabled: true}
> + revocations/user/bob reason=the user was disabled beforeMs=1000s
> ~ users/bob published{-a.example} disabled=true changedBy=restore changedAtMs=1000s
> withdrawn: user/bob: disabled
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the publication at a.example

# a user who was disabled and enabled again loses the logins from before
110s user.put user/bob {disabled: true}
120s user.put user/bob {disabled: false}
> + revocations/user/bob ... beforeMs=110s
> withdrawn: user/bob: ended the logins from before 110s

# an event from a clock that was ahead does not undo a later withdrawal
with {logs: as-written}
900s user.put user/bob {disabled: false}
110s user.put user/bob {disabled: true}
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob disabled=true changedBy=restore changedAtMs=1000s
> withdrawn: user/bob: disabled
> withdrawn: user/bob: ended the logins from before 1000s

# the log does not enable a user
saved users/bob {disabled: true}
110s user.put user/bob {disabled: false}
> lost: user/bob was enabled => xylem users enable bob

# a disabled user needs no new password
saved users/bob {disabled: true}
110s user.put user/bob {password: set}
> ~ users/bob password{salt=... hash=! ...}

# a removed user loses everything that logs in as that user
saved factors/bob
saved ssh-key-logins/bob
saved api-keys/own {account: bob}
saved api-keys/other
saved workload-rules/own {account: bob}
105s user.login user/bob {by: password}
110s user.removed user/bob
> - api-keys/own
> - factors/bob
> + revocations/user/bob reason=the user was removed beforeMs=1000s
> - ssh-key-logins/bob
> - users/bob
> - workload-rules/own
> withdrawn: user/bob: removed

# changes from before the backup do not affect a later user of the same name
saved users/bob {changedAtMs: 90s, sshKeys: [ssh AAAA]}
70s user.put user/bob {user: {groups: []}, endsLogins: true}
70s user.logout user/bob
80s user.removed user/bob

# a change that was logged before the backup, but stored after it, is replayed
99s user.put user/bob {groups: ops, logins: bob, endsLogins: true}
> + revocations/user/bob ... beforeMs=99s
> ~ users/bob logins=[bob]
> withdrawn: user/bob: ended the logins from before 99s
> withdrawn: user/bob: removed the login root

# a change within a second of the saved one is replayed too
saved users/bob {changedAtMs: 99s}
99s user.put user/bob {user: {logins: [bob], disabled: true}, endsLogins: true}
> + revocations/user/bob reason=the user was disabled beforeMs=1000s
> ~ users/bob groups=[] logins=[bob] disabled=true changedBy=restore changedAtMs=1000s
> withdrawn: user/bob: disabled
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the group ops
> withdrawn: user/bob: removed the login root

# a revocation that the backup has is not repeated, but ends older publications
saved revocations/user/bob {beforeMs: 90s}
saved users/bob {passkeys: [{id: p1, name: p1}], published: [{at: old.example}, {at: new.example, sinceMs: 90s}]}
90s identity.revoked user/bob
> ~ users/bob published{-old.example}
> withdrawn: user/bob: removed the publication at old.example

# a user keeps only the logins and the email address that both the backup and the log have
saved users/bob {email: bob@old.example}
110s user.invited user/bob {user: {groups: [ops], logins: [bob, admin], email: bob@new.example}}
> ~ users/bob logins=[bob] -email
> withdrawn: user/bob: removed the email address bob@old.example
> withdrawn: user/bob: removed the login root
> lost: user/bob got another email address => xylem users set bob --email bob@new.example

# a removed email address stays removed
saved users/bob {email: bob@old.example}
110s user.put user/bob {user: {groups: [ops], logins: [bob, root]}}
> ~ users/bob -email
> withdrawn: user/bob: removed the email address bob@old.example

# an unchanged user is not reported
saved users/bob {email: b@a.example, password: {}, sshKeys: [ssh AAAA], selfAddedKeys: [AAAA], external: {groups: [x]}}
saved factors/bob {totp: {}, recoveryCodes: [sha(code)]}
110s user.put user/bob {user: {groups: [ops], logins: [bob, root], email: b@a.example}, endsLogins: false, sshKeys: 1}
120s user.credentials user/bob {action: add-ssh-key}
130s user.credentials user/bob {action: cancel-invitation}
140s user.login user/bob {by: password}

# publications outlive the end of the logins that created them
saved users/bob {published: [{at: a.example}, {at: b.example, sinceMs: 200s}]}
110.5s user.put user/bob {endsLogins: true}
> + revocations/user/bob ... beforeMs=110.5s
> ~ users/bob published{a.example{sinceMs=111s}}
> withdrawn: user/bob: ended the logins from before 110.5s

# a logout ends only its own login or delegation, unless that has expired
110s user.logout user/bob {issuedAtMs: 50s, notAfterMs: 2000s}
120s user.logout user/bob {issuedAtMs: 60s, notAfterMs: 2000s, delegation: d1}
130s user.logout user/bob {issuedAtMs: 70s, notAfterMs: 700s}
> + revocations/login/50-bob reason=logged out beforeMs=50.001s
> + revocations/login/d1-bob reason=logged out beforeMs=60.001s
> withdrawn: user/bob: reapplied logouts

# a logout that does not identify its login ends all earlier logins
110s user.logout user/bob {issuedAtMs: 50s}
120s user.logout user/bob {notAfterMs: 2000s}
> + revocations/user/bob ... beforeMs=120s
> withdrawn: user/bob: ended the logins from before 120s

# a logout that the backup has is not reported
saved revocations/login/50-bob {beforeMs: 50.001s}
90s user.logout user/bob {issuedAtMs: 50s, notAfterMs: 2000s}

# a withdrawal that an earlier restore lost ends all logins, and is not undone by a later copy of the state
110s user.put user/bob {user: {logins: [bob, root]}, endsLogins: true}
120s user.invited user/bob {user: {logins: [bob]}}
130s user.credentials user/bob {action: add-ssh-key, user: {groups: [ops], logins: [bob, root]}}
200s backup.restored backup {signed: {version: 0}}
300s token.added t1
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob groups=[] logins=[bob]
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the group ops
> withdrawn: user/bob: removed the login root

# a withdrawal after an earlier restore ends only the logins before it
200s backup.restored backup {signed: {version: 0}}
200s user.credentials user/bob {action: add-ssh-key, user: {groups: [ops], logins: [bob]}, endsLogins: true}
> + revocations/user/bob ... beforeMs=200s
> ~ users/bob logins=[bob]
> withdrawn: user/bob: ended the logins from before 200s
> withdrawn: user/bob: removed the login root

# an event about something that is not a user is reported
110s user.put proxy/bob
120s user.put user/a*b
> undecided: ... user.put of proxy/bob at 110s does not name a user...
> undecided: ... user.put of user/a*b at 120s does not name a user...

# a user whom SCIM deactivated loses all keys, and SCIM cannot enable the user again
saved users/bob {sshKeys: [ssh AAAA], passkeys: [{id: p1, name: p1}], published: [{at: a.example}]}
110s user.deactivated user/bob
> + revocations/user/bob reason=the user was disabled beforeMs=1000s
> ~ users/bob sshKeys=[] passkeys{-p1} published{-a.example} disabled=true changedBy=SCIM (lasting) changedAtMs=1000s
> withdrawn: user/bob: disabled
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the passkey p1
> withdrawn: user/bob: removed the publication at a.example

# a user whom SCIM deactivated and reactivated stays enabled, without the earlier logins
110s user.deactivated user/bob {endsLogins: true}
120s user.reactivated user/bob
> + revocations/user/bob ... beforeMs=110s
> ~ users/bob changedBy=SCIM (lasting)
> withdrawn: user/bob: ended the logins from before 110s

# SCIM may still lift a block that the backup has
saved users/bob {disabled: true, changedBy: SCIM}
110s user.deactivated user/bob

# SCIM may not lift a block that became lasting, or that an administrator or a file set or took over
saved users/bob {disabled: true, changedBy: SCIM}
saved users/cid {disabled: true, changedBy: SCIM}
saved users/dan {disabled: true}
saved users/eve {changedBy: SCIM}
110s user.deactivated user/bob {isLasting: true}
110s user.put user/cid
110s user.deactivated user/dan
110s user.deactivated user/eve
> + revocations/user/eve reason=the user was disabled beforeMs=1000s
> ~ users/bob changedBy=SCIM (lasting)
> ~ users/cid changedBy=SCIM (lasting)
> ~ users/dan changedBy=SCIM (lasting)
> ~ users/eve disabled=true changedBy=SCIM (lasting) changedAtMs=1000s
> withdrawn: user/eve: disabled
> withdrawn: user/eve: ended the logins from before 1000s

# xylem apply may not lift a block that an administrator took over
saved users/bob {disabled: true, changedBy: xylem apply}
saved users/cid {changedBy: SCIM}
110s user.put user/bob
110s user.put user/cid
> ~ users/bob changedBy=restore
`);

// Users whom the backup lacks.
testRestores(`
saved policy {yaml: {rules: [{allow: ['group:cn=a,dc=b', 'group:cn=a']}, {deny: [group:suspended]}]}}

# a user who was added is logged out, and the report has the command that adds the user again
110s user.invited user/new {user: {groups: [old]}}
120s user.put user/new {user: {groups: [ops, suspended], logins: [root]}}
130s user.login user/new {by: password}
> + revocations/user/new ... beforeMs=1000s
> withdrawn: user/new: not in the backup; ended the logins
> lost: user/new was added => xylem users invite new --group ops --group suspended --login root

# a service account is added again as such
110s user.put user/ci {serviceAccount: true, user: {groups: [suspended]}}
> + revocations/user/ci ... beforeMs=1000s
> withdrawn: user/ci: not in the backup; ended the logins
> lost: user/ci was added => xylem service-accounts add ci --group suspended

# a user who got a password or a reset link is not recreated
110s user.put user/ann {password: set, user: {groups: [suspended]}}
110s user.put user/cid {user: {groups: [suspended]}}
120s user.reset user/cid
> + revocations/user/ann ... beforeMs=1000s
> + revocations/user/cid ... beforeMs=1000s
> withdrawn: user/ann: not in the backup; ended the logins
> withdrawn: user/cid: not in the backup; ended the logins
> lost: user/ann was added => xylem users invite ann --group suspended
> lost: user/cid was added => xylem users invite cid --group suspended

# the groups in the log of an earlier release are split at commas, except within a name that the policy knows
110s user.invited user/new {groups: old, logins: 'a,b'}
120s user.invited user/new {groups: 'cn=a,dc=b,ops'}
130s user.put user/new {groups: 'ops,cn=a,dc=b'}
> + revocations/user/new ... beforeMs=1000s
> withdrawn: user/new: not in the backup; ended the logins
> lost: user/new was added; check the groups... => xylem users invite new --group ops --group cn=a,dc=b --login a --login b

# the report says if the log of an earlier release has only some groups or logins
110s user.invited user/ann {groups: 'cut(ops,)', logins: 'cut(root,)'}
110s user.invited user/cid {groups: ops}
110s user.invited user/dan
> + revocations/user/ann ... beforeMs=1000s
> + revocations/user/cid ... beforeMs=1000s
> + revocations/user/dan ... beforeMs=1000s
> withdrawn: user/ann: not in the backup; ended the logins
> withdrawn: user/cid: not in the backup; ended the logins
> withdrawn: user/dan: not in the backup; ended the logins
> lost: user/ann was added; the log does not list all of their groups and logins, so add the others; check the groups... => xylem users invite ann --group ops --login root
> lost: user/cid was added => xylem users invite cid --group ops
> lost: user/dan was added => xylem users invite dan

# single sign-on cannot add a suspended user again without the restriction
105s user.invited user/new
106s user.removed user/new
110s user.put user/new {user: {groups: [suspended, other]}}
> + revocations/user/new ... beforeMs=1000s
> + users/new groups=[suspended] ... changedBy=restore
> withdrawn: user/new: added the restricting group suspended
> withdrawn: user/new: not in the backup; ended the logins
> lost: user/new was added after the backup, and is restored with only the groups that restrict their access => xylem users set new --add-group GROUP

# single sign-on cannot add a disabled or deactivated user again
105s user.login user/ann {change: {}}
110s user.put user/ann {disabled: true}
110s user.deactivated user/cid
> + revocations/user/ann ... beforeMs=1000s
> + revocations/user/cid ... beforeMs=1000s
> + users/ann ... disabled=true changedBy=restore
> + users/cid ... disabled=true changedBy=SCIM (lasting)
> withdrawn: user/ann: disabled
> withdrawn: user/ann: not in the backup; ended the logins
> withdrawn: user/cid: disabled
> withdrawn: user/cid: not in the backup; ended the logins

# a user without a password or a restriction is not recreated
110s user.put user/new {user: {groups: [other]}}
> + revocations/user/new ... beforeMs=1000s
> withdrawn: user/new: not in the backup; ended the logins
> lost: user/new was added => xylem users invite new --group other

# a user whose restrictions the log does not prove is recreated
110s user.put user/new {groups: 'cut()'}
> + revocations/user/new ... beforeMs=1000s
> + users/new ... changedBy=restore
> withdrawn: user/new: not in the backup; ended the logins
> lost: user/new was added after the backup, and is restored with only the groups that restrict their access => xylem users set new --add-group GROUP
> undecided: user/new must log in again,...: suspended. The restrictions ...: suspended => xylem users set new --add-group GROUP

# a user who only signed on is left to the next sign-on
110s user.signed-on user/new {change: {issuer: idp, subject: new, groups: [suspended]}}
110s user.login user/new
> + revocations/user/new ... beforeMs=1000s
> withdrawn: user/new: not in the backup; ended the logins

# the Unix accounts of a user who came and left stay locked
110s user.invited user/ann
120s user.removed user/ann
130s user.logout user/ann
110s user.invited user/cid
120s user.put user/cid {disabled: true}
110s user.put user/dan {disabled: true}
120s user.removed user/dan
> + revocations/user/ann ... beforeMs=1000s
> + revocations/user/cid ... beforeMs=1000s
> + revocations/user/dan ... beforeMs=1000s
> + user-states/ann id=... createdAtMs=1000s revokedBeforeMs=1000s isRemoved=true
> + user-states/cid id=... createdAtMs=1000s revokedBeforeMs=1000s isRemoved=true
> + user-states/dan id=... createdAtMs=1000s revokedBeforeMs=1000s isRemoved=true
> withdrawn: user/ann: not in the backup; ended the logins
> withdrawn: user/cid: not in the backup; ended the logins
> withdrawn: user/dan: not in the backup; ended the logins

# a removal that the backup has is not reported
saved user-states/old {isRemoved: true}
80s user.put user/old {disabled: true}
90s user.removed user/old
> + revocations/user/old ... beforeMs=1000s

# an administrator without a record loses only the logins before the last revocation
90s user.logout user/admin
110s identity.revoked user/admin
120s user.logout user/admin
> + revocations/user/admin ... beforeMs=120s
> withdrawn: user/admin: not in the backup; ended the logins
`);
