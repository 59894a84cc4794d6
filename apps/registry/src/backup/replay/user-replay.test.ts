import { testRestores } from '../../testing/replay-cases.ts';

// Passwords, SSH keys and publications.
testRestores(`
saved users/bob {password: {}, sshKeys: [ssh AAAA, ssh BBBB], selfAddedKeys: [BBBB]}

# a reset removes every credential and publication
saved users/bob {passkeys: [{id: p1, name: phone}], published: [{at: a.example}]}
saved factors/bob {totp: {}}
110s user.reset user/bob
> - factors/bob
> + revocations/user/bob ... beforeMs=110s
> ~ users/bob password{salt=... hash=!} sshKeys=[] selfAddedKeys=[] passkeys{-phone} published{-a.example}
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the authenticator app
> withdrawn: user/bob: removed the old password
> withdrawn: user/bob: removed the passkey phone
> withdrawn: user/bob: removed the publication at a.example
> lost: user/bob got a new password or link => xylem users reset bob

# a password that an administrator set also removes what the user added
saved users/bob {passkeys: [{id: p1, name: phone}], published: [{at: a.example}]}
110s user.put user/bob {password: set}
> + revocations/user/bob ... beforeMs=110s
> ~ users/bob password{salt=... hash=!} sshKeys=[ssh AAAA] selfAddedKeys=[] passkeys{-phone} published{-a.example}
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the old password
> withdrawn: user/bob: removed the passkey phone
> withdrawn: user/bob: removed the publication at a.example
> lost: user/bob got a new password or link => xylem users set bob --password

# a first password ends no login
saved users/cid
110s user.put user/cid {password: set}
> ~ users/cid password{salt=... hash=! ...}
> lost: user/cid got a new password or link => xylem users reset cid

# a password that the user changed is removed, and the report says what a new one costs
saved users/bob {passkeys: [{id: p1, name: a}, {id: p2, name: b}]}
saved factors/bob {totp: {}}
110s user.credentials user/bob {action: set-password}
> + revocations/user/bob ... beforeMs=110s
> ~ users/bob password{salt=... hash=!}
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the old password
> lost: user/bob got a new password or link; the command also removes: 2 passkeys, 1 SSH key => xylem users set bob --password

# a user who used a link after the backup needs a new one, and is told so once
saved users/bob {invitation: {purpose: reset}, published: [{at: a.example}]}
saved users/cid {password: {hash: '!'}}
saved factors/bob {totp: {}}
110s user.invitation user/bob
99s user.invitation user/cid
> ~ users/bob -invitation
> withdrawn: user/bob: cancelled the reset link
> lost: user/bob got a new password or link; the command also removes: the authenticator app, 2 SSH keys => xylem users reset bob --keep-publications

# a revocation removes what the user added, and the publications unless it kept them
saved users/bob {published: [{at: a.example}]}
saved users/cid {published: [{at: c.example}], sshKeys: [ssh CCCC]}
110s identity.revoked user/bob
110s identity.revoked user/cid {keepsPublications: true}
> + revocations/user/bob ... beforeMs=110s
> + revocations/user/cid ... beforeMs=110s
> ~ users/bob sshKeys=[ssh AAAA] selfAddedKeys=[] published{-a.example}
> ~ users/cid published{c.example{sinceMs=110s}}
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the publication at a.example
> withdrawn: user/cid: ended the logins from before 110s

# a revoked API key ends the logins and publications of its account
saved users/ci {published: [{at: a.example}]}
110s api-key.revoked user/ci {key: k1}
> + revocations/user/ci ... beforeMs=110s
> ~ users/ci published{-a.example}
> withdrawn: user/ci: ended the logins from before 110s
> withdrawn: user/ci: removed the publication at a.example

# a removed SSH key stays removed
110s user.put user/bob {endsLogins: false, removedSshKeys: '*', user: {sshKeys: [ssh(BBBB)]}}
> + revocations/user/bob ... beforeMs=110s
> ~ users/bob sshKeys=[ssh BBBB]
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the SSH key ...

# an earlier release names the SSH key that the user removed
110s user.credentials user/bob {actor: user/bob, action: remove-ssh-key, endsLogins: false, removedSshKeys: ssh(BBBB)}
> + revocations/user/bob ... beforeMs=110s
> ~ users/bob sshKeys=[ssh AAAA] selfAddedKeys=[]
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the SSH key ...

# the removal of an SSH key by an administrator is left to the revocation
110s user.credentials user/bob {action: remove-ssh-key}

# if the log shows only that there are fewer SSH keys, all are removed
saved users/cid
110s user.put user/bob {sshKeys: 1}
110s user.credentials user/cid {actor: user/cid, action: remove-ssh-key}
> + revocations/user/bob ... beforeMs=110s
> + revocations/user/cid ... beforeMs=110s
> ~ users/bob sshKeys=[] selfAddedKeys=[]
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/bob: removed the SSH key ...
> withdrawn: user/cid: ended the logins from before 110s
> lost: user/bob lost an SSH key, and the log does not say which => xylem users set bob --add-ssh-key FILE

# if the log shows only as many SSH keys, one may have been replaced
saved users/cid
110s user.put user/bob {sshKeys: 2}
110s user.put user/cid {sshKeys: 2}
120s user.put user/bob
> undecided: user/bob was changed by an earlier release, which does not log whether an SSH key was replaced => xylem users set bob --remove-ssh-key FINGERPRINT

# an unknown change of credentials is reported
110s user.credentials user/bob {action: add-smartcard}
> undecided: ... user.credentials of user/bob at 110s has an unknown action...
`);

// Second factors.
testRestores(`
saved policy {yaml: {requireMfa: [everyone]}}
saved users/bob {passkeys: [{id: p1, name: phone}, {id: p2, name: laptop}]}
saved users/cid
saved factors/cid {totp: {lastStep: 2}, recoveryCodes: [sha(code)]}

# a removed passkey stays removed
110s user.passkeys user/bob {passkeys: 2, user: {passkeys: [passkey(p2), passkey(p3)]}}
> ~ users/bob passkeys{-phone}
> withdrawn: user/bob: removed the passkey phone

# an earlier release names the removed passkey
110s user.passkeys user/bob {passkeys: 1, endsLogins: false, removedPasskeys: passkey(p2)}
> ~ users/bob passkeys{-laptop}
> withdrawn: user/bob: removed the passkey laptop

# if the log shows only that there are fewer passkeys, all are removed
110s user.passkeys user/bob {passkeys: 3}
120s user.passkeys user/bob {passkeys: 2}
> + factors/bob totp{...addedAtMs=1000s}
> ~ users/bob passkeys{-phone -laptop}
> withdrawn: user/bob: removed the passkey laptop
> withdrawn: user/bob: removed the passkey phone
> lost: user/bob added a passkey that cannot be restored => xylem users reset-mfa bob

# if the log shows no fewer passkeys, all stay
110s user.passkeys user/bob {passkeys: 2}
110s user.passkeys user/cid {passkeys: 1}

# a lost first passkey is no risk unless the policy asks for a second factor
saved policy {yaml: {}}
saved users/dan
110s user.passkeys user/dan {passkeys: 1}

# a reset of the second factors removes them, and the publications unless it kept them
saved users/bob {published: [{at: b.example}]}
saved users/cid {published: [{at: c.example}]}
110s user.mfa-reset user/bob
110s user.mfa-reset user/cid {keepsPublications: true}
> - factors/cid
> + revocations/user/bob ... beforeMs=110s
> + revocations/user/cid ... beforeMs=110s
> ~ users/bob passkeys{-phone -laptop} published{-b.example}
> ~ users/cid published{c.example{sinceMs=110s}}
> withdrawn: user/bob: ended the logins from before 110s
> withdrawn: user/bob: removed the passkey laptop
> withdrawn: user/bob: removed the passkey phone
> withdrawn: user/bob: removed the publication at b.example
> withdrawn: user/cid: ended the logins from before 110s
> withdrawn: user/cid: removed the authenticator app

# a new authenticator app is replaced by a secret that nobody knows
saved users/bob {sshKeys: [ssh AAAA]}
99s user.credentials user/bob {action: add-totp}
110s user.credentials user/cid {action: add-totp}
> + factors/bob totp{secret=... lastStep=0 addedAtMs=99s}
> ~ factors/cid recoveryCodes=[] totp{secret=... lastStep=0 addedAtMs=110s}
> withdrawn: user/cid: removed the authenticator app
> lost: user/bob added an authenticator app that cannot be restored; the command also removes: 2 passkeys => xylem users reset-mfa bob
> lost: user/cid added an authenticator app that cannot be restored => xylem users reset-mfa cid

# a user who lacks both the password and the app needs a reset
110s user.credentials user/cid {action: add-totp}
120s user.credentials user/cid {action: set-password}
> ~ factors/cid recoveryCodes=[] totp{secret=... lastStep=0 addedAtMs=110s}
> + revocations/user/cid ... beforeMs=120s
> ~ users/cid password{salt=... hash=! ...}
> withdrawn: user/cid: ended the logins from before 120s
> withdrawn: user/cid: removed the authenticator app
> lost: user/cid got a new password or link; the command also removes: the authenticator app => xylem users reset cid

# a removed authenticator app stays removed
110s user.credentials user/cid {action: remove-totp}
> - factors/cid
> withdrawn: user/cid: removed the authenticator app

# changes that led to the saved authenticator app are not repeated
saved factors/cid {totp: {addedAtMs: 90s}}
80s user.credentials user/cid {action: remove-totp}
90s user.credentials user/cid {action: add-totp}
90s user.credentials user/cid {action: new-recovery-codes}
95s user.mfa user/cid {method: recovery-code}

# recovery codes that were replaced or used are removed
saved factors/bob {recoveryCodes: [sha(code)]}
110s user.credentials user/bob {action: new-recovery-codes}
110s user.mfa user/cid {method: recovery-code}
> ~ factors/bob recoveryCodes=[]
> ~ factors/cid recoveryCodes=[]
> withdrawn: user/bob: removed the recovery codes
> withdrawn: user/cid: removed the recovery codes

# a code of the authenticator app cannot be used again
saved factors/bob
saved users/dan
120s user.mfa user/cid {method: totp}
200s user.mfa user/cid {method: passkey}
120s user.mfa user/bob {method: totp}
120s user.mfa user/dan {method: totp}
> ~ factors/cid totp{lastStep=5}
`);

// Groups.
testRestores(`
saved policy {yaml: {rules: [{allow: [group:ops, group:temp]}, {deny: [group:banned, group:temp]}]}}
saved users/bob {groups: [ops, team]}

# a user loses a group, and gains only one that restricts
110s user.put user/bob {user: {groups: [team, other, banned]}}
> ~ users/bob groups=[banned, team]
> withdrawn: user/bob: added the restricting group banned
> withdrawn: user/bob: removed the group ops

# a user does not leave a group that restricts, or join one that grants
saved users/bob {groups: [banned]}
110s user.put user/bob {user: {groups: [ops]}}
> lost: user/bob left the restricting group banned => xylem users set bob --remove-group banned

# a group that both grants and restricts is left, and joining it only restricts
saved users/cid {groups: [temp]}
110s user.put user/bob {user: {groups: [ops, team, temp]}}
110s user.put user/cid {user: {}}
> + /xylem/authority/policy-texts/v1/... restore-1{name=restore-1 sites=[*] nodes=[*] deny=[bob]}}
> ~ policy version=2 setBy=restore ...
> ~ users/cid groups=[]
> withdrawn: policy: added restricting rules, as version 2
> withdrawn: user/cid: removed the group temp
> lost: user/bob joined the group temp, which both grants and restricts access... rule restore-1 => xylem users set bob --add-group temp

# an earlier release proves a group that is listed alone, and the loss of one that is not listed
saved users/bob {logins: [bob, root, www]}
110s user.invited user/bob {groups: ops, logins: 'root,www'}
> ~ users/bob groups=[ops] logins=[root, www]
> withdrawn: user/bob: removed the group team
> withdrawn: user/bob: removed the login bob

# an earlier release proves the groups that a user had and that were not removed
110s user.put user/bob {groups: 'new,ops,team', endsLogins: false, removedGroups: other}

# an ambiguous list of an earlier release restricts, but does not grant
110s user.put user/bob {groups: 'banned,ops'}
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob groups=[banned]
> withdrawn: user/bob: added the restricting group banned
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the group ops
> withdrawn: user/bob: removed the group team
> undecided: user/bob must log in again,...: ops => xylem users set bob --add-group GROUP

# a cut list of an earlier release proves nothing, and keeps a restriction
saved users/bob {groups: [banned, ops], logins: [root]}
110s user.put user/bob {groups: cut(), logins: cut()}
120s user.put user/bob {groups: cut(), logins: cut(), endsLogins: false}
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob groups=[banned] logins=[]
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: removed the group ops
> withdrawn: user/bob: removed the login root
> undecided: user/bob must log in again,...: ops, temp. The restrictions ...: temp => xylem users set bob --add-group GROUP

# a later complete list settles what an earlier release left open
110s user.put user/bob {groups: cut()}
120s user.put user/bob {user: {groups: [ops, team]}}

# the groups of a later sign-on restrict, but no longer grant
saved users/bob {external: {groups: [ops]}}
110s user.signed-on user/bob {change: {issuer: other, subject: other, groups: [banned]}}
> ~ users/bob external{groups=[banned, ops] untilMs=110s complete=true}
> withdrawn: user/bob: ended the groups of an earlier single sign-on

# the groups of a first sign-on restrict
110s user.signed-on user/bob {change: {issuer: idp, subject: bob, groups: [ops, banned]}}
> ~ users/bob external{issuer=idp subject=bob groups=[banned, ops] untilMs=0s complete=true}
> withdrawn: user/bob: ended the groups of an earlier single sign-on

# the groups of the saved sign-on expire at the next one, or when the provider withdraws them
saved users/bob {external: {groups: [ops]}}
saved users/cid {external: {groups: [ops]}}
99s user.login user/bob {change: {}}
110s user.login user/bob {change: {}, by: single sign-on}
120s user.login user/bob {change: {}}
130s user.groups-withdrawn user/cid
> ~ users/bob external{untilMs=110s}
> ~ users/cid external{untilMs=130s}
> withdrawn: user/bob: ended the groups of an earlier single sign-on
> withdrawn: user/cid: ended the groups of an earlier single sign-on

# after a sign-on whose groups an earlier release did not log, every restriction applies
saved users/bob {groups: [temp], external: {groups: [ops]}}
110s user.mfa-challenged user/bob
> + revocations/user/bob ... beforeMs=1000s
> ~ users/bob external{groups=[banned, ops] untilMs=110s}
> withdrawn: user/bob: ended the groups of an earlier single sign-on
> withdrawn: user/bob: ended the logins from before 1000s
> withdrawn: user/bob: the log does not show the groups of a sign-on, so every restricting group applies until the next sign-on

# a sign-on of an earlier release ends no login if every restriction applies already
saved users/bob {groups: [temp], external: {groups: [banned], untilMs: 50s}}
110s user.login user/bob
> withdrawn: user/bob: ended the groups of an earlier single sign-on

# a login of an earlier release may have been a first sign-on, unless the user has a password
saved users/cid {password: {}}
110s user.login user/bob
110s user.login user/cid
> + revocations/user/bob ... beforeMs=1000s
> withdrawn: user/bob: ended the logins from before 1000s
> undecided: user/bob must log in again,...: banned, temp. The restrictions ...: banned, temp => xylem users set bob --add-group GROUP
`);
