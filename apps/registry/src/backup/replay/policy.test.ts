import { hash } from 'node:crypto';
import { redactPolicyText } from '@xylem/policy';
import { testRestores } from '../../testing/replay-cases.ts';

const WITH_SECRET = 'apps: {a.example: {upstream: web.berlin:80, requestHeaders: {X-Key: secret}}}';
const REDACTED_HASH = hash('sha256', redactPolicyText(WITH_SECRET));

const HISTORY = Array.from(
  { length: 20 },
  (_, index) => `{version: ${20 - index}, text: ${(index === 19 ? 'f' : 'a').repeat(32)}}`,
);

// The report names those who may have more access than the latest policy gave them.
testRestores(`
saved policy {yaml: {admins: [ann], rules: [{allow: [group:ops]}]}}
saved users/cid {external: {groups: [ops], untilMs: 50s}}
saved users/bob {groups: [ops]}
saved users/ann
saved users/off {groups: [ops], disabled: true}

# a removed rule concerns those whom it allows
110s policy.set policy {version: 2, change: {yaml: {admins: [ann]}}}
> undecided: ... older than policy version 2... may gain access: user/bob => xylem policy set FILE

# a removed role concerns its holders
110s policy.set policy {version: 2, change: {yaml: {auditors: [ann], rules: [{allow: [group:ops]}]}}}
> undecided: ... older than policy version 2... may gain access: user/ann => xylem policy set FILE

# a new restriction also concerns those whose groups have expired
110s policy.set policy {version: 2, change: {yaml: {admins: [ann], rules: [{allow: [group:ops]}, {deny: [group:ops]}]}}}
> undecided: ... older than policy version 2... may gain access: user/bob, user/cid => xylem policy set FILE

# a new requirement of a second factor concerns those whom it names
110s policy.set policy {version: 2, change: {yaml: {admins: [ann], requireMfa: [cid], rules: [{allow: [group:ops]}]}}}
> undecided: ... older than policy version 2... may gain access: user/cid => xylem policy set FILE

# a policy that only grants more or restricts less concerns nobody
saved policy {yaml: {requireMfa: [bob], rules: [{allow: [bob]}, {deny: [cid]}], apps: {a.example: 'web.berlin:80'}}}
110s policy.set policy {version: 2, change: {yaml: {admins: [ann], rules: [{allow: [bob, cid]}], apps: {a.example: 'web.berlin:80'}}}}
> undecided: ... older than policy version 2... => xylem policy set FILE

# a removed app concerns everyone
saved policy {yaml: {apps: {a.example: 'web.berlin:80'}}}
110s policy.set policy {version: 2, change: {yaml: {}}}
> undecided: ... older than policy version 2... may gain access: user/ann, user/bob, user/cid => xylem policy set FILE

# an app whose secret header the log omits has not changed
saved policy {yaml: {apps: {a.example: {upstream: 'web.berlin:80', requestHeaders: {X-Key: secret}}}}}
110s policy.set policy {version: 2, change: {yaml: {apps: {a.example: {upstream: 'web.berlin:80', requestHeaders: {X-Key: '(hidden from auditors)'}}}}}}
> undecided: ... older than policy version 2... => xylem policy set FILE

# the sign-ins to an app stay ended if it lost its signInTtl after the backup
saved policy {yaml: {apps: {a.example: {upstream: 'web.berlin:80', signInTtl: 30d}}}}
110s policy.set policy {version: 2, change: {yaml: {apps: {a.example: 'web.berlin:80'}}}}
> ~ policy ... signInLimits{...host=a.example atMs=1000s ttlMs=0s}} ...
> undecided: ... older than policy version 2...

# the sign-ins to an app are kept if it lost its signInTtl only before the backup
saved policy {version: 3, yaml: {apps: {a.example: {upstream: 'web.berlin:80', signInTtl: 30d}}}}
80s policy.set policy {version: 2, change: {yaml: {}}}

# a policy that began to cut open connections concerns everyone
saved policy {yaml: {cutOpenConnections: false}}
110s policy.set policy {version: 2, change: {yaml: {}}}
> undecided: ... older than policy version 2... may gain access: user/ann, user/bob, user/cid => xylem policy set FILE

# a policy whose text the log lacks concerns everyone, also if it was stored after the backup
99s policy.set policy {version: 2}
> undecided: ... older than policy version 2... may gain access: user/ann, user/bob, user/cid => xylem policy set FILE

# a policy that the backup has is not reported
saved policy {version: 2}
80s policy.set policy {version: 1}
90s policy.set policy {version: 2}

# a later policy with the same text is not reported
saved policy {yaml: 'rules: []'}
110s policy.set policy {version: 2, sha256: 'sha(rules: [])'}

# a later policy that may differ only in a hidden value is reported
saved policy {yaml: '${WITH_SECRET}'}
110s policy.set policy {version: 2, sha256: '${REDACTED_HASH}'}
> undecided: ... older than policy version 2... => xylem policy set FILE

# a policy with a hidden value that was logged after the backup had stored it is not reported
saved policy {version: 2, yaml: '${WITH_SECRET}'}
110s policy.set policy {version: 2, sha256: '${REDACTED_HASH}'}

# a group restricts if it does so in the latest policy
110s policy.set policy {version: 2, change: {yaml: {admins: [ann], requireMfa: [group:mfa], rules: [{allow: [group:ops]}]}}}
120s user.put user/ann {user: {groups: [mfa]}}
> ~ users/ann groups=[mfa]
> withdrawn: user/ann: added the restricting group mfa
> undecided: ... older than policy version 2... may gain access: user/ann => xylem policy set FILE

# a restricting group is not joined if it also makes an administrator, an auditor or an approver
saved policy {yaml: {groups: {c: [bob]}, admins: [bob, group:a], auditors: [group:b], requireMfa: [group:a, group:b, group:c], rules: [{allow: [bob], requestable: {approvers: [group:c], maxDuration: 1h}}]}}
120s user.put user/ann {user: {groups: [a, b, c]}}
> undecided: user/ann joined the group a, which both grants and restricts access => xylem users set ann --add-group a
> undecided: user/ann joined the group b, which both grants and restricts access => xylem users set ann --add-group b
> undecided: user/ann joined the group c, which both grants and restricts access => xylem users set ann --add-group c

# a label concerns the members that either policy gives a group
saved policy {yaml: {groups: {temp: [ann]}, rules: [{allow: [everyone], labels: {env: lab}}, {deny: [group:temp, nobody], labels: {env: lab, team: a}}]}}
110s policy.set policy {version: 2, change: {yaml: {groups: {temp: [bob]}, rules: [{deny: [cid]}]}}}
120s labels.changed berlin {change: {labels: [env=lab]}}
> undecided: ... older than policy version 2... may gain access: user/ann, user/bob, user/cid => xylem policy set FILE
> undecided: berlin got the label env=lab, which both grants and restricts access... may gain access: user/ann, user/bob => xylem machines label berlin env=lab
`);

// The operator supplies a policy.
testRestores(`
saved policy {version: 3, yaml: {apps: {removed.example: 'web.berlin:80'}}}
with {policy: 'rules: []'}

# the supplied policy gets a version after every logged one
110s policy.set policy {version: 5, sha256: 'sha(rules: [])'}
> + /xylem/authority/policy-texts/v1/... value=rules: []
> ~ policy version=6 setBy=restore ... history{3{...}} yaml=rules: []
> withdrawn: policy: replaced by new.yaml, as version 6

# the supplied policy is trusted if the log has no hash of the latest one
110s policy.set policy
> + /xylem/authority/policy-texts/v1/... value=rules: []
> ~ policy version=4 setBy=restore ... history{3{...}} yaml=rules: []
> withdrawn: policy: replaced by new.yaml, as version 4

# the supplied policy is reported if it differs from the latest one
110s policy.set policy {version: 4, sha256: other}
> + /xylem/authority/policy-texts/v1/... value=rules: []
> ~ policy version=5 setBy=restore ... history{3{...}} yaml=rules: []
> withdrawn: policy: replaced by new.yaml, as version 5
> undecided: new.yaml differs from policy version 4... => xylem policy set FILE

# the supplied policy ends the publications at the names of added and removed apps
saved users/bob {published: [{at: added.example}, {at: removed.example}, {at: other.example}]}
with {policy: {apps: {added.example: 'web.berlin:80'}}}
> + /xylem/authority/policy-texts/v1/... rules=[] apps{added.example=web.berlin:80}
> ~ policy version=4 setBy=restore ... history{3{...}} yaml={"rules":[],"apps":{"added.example":"web.berlin:80"}}
> ~ users/bob published{-added.example -removed.example}
> withdrawn: policy: adding the app added.example permanently removes ...
> withdrawn: policy: removing the app removed.example permanently removes ...
> withdrawn: policy: replaced by new.yaml, as version 4

# the supplied policy pushes the oldest version out of the history
saved policy {version: 21, history: [${HISTORY.join()}]}
saved /xylem/authority/policy-texts/v1/${'a'.repeat(32)}
saved /xylem/authority/policy-texts/v1/${'f'.repeat(32)}
> + /xylem/authority/policy-texts/v1/... value=rules: []
> - /xylem/authority/policy-texts/v1/...
> ~ policy version=22 setBy=restore ... history{-1 21{version=21 setBy=root setAtMs=10s text=...}} yaml=rules: []
> withdrawn: policy: replaced by new.yaml, as version 22

# a blank policy is refused
with {policy: ''}
> refused: new.yaml: the policy is empty...

# an invalid policy is refused
with {policy: 'rules: 1'}
> refused: invalid policy new.yaml: line 1, column 8: rules: must be a list, such as [a, b] or one "- item" per line
`);
