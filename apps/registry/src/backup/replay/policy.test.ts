import { testRestores } from '../../testing/replay-cases.ts';

const HISTORY = Array.from(
  { length: 20 },
  (_, index) => `{version: ${20 - index}, text: ${(index === 19 ? 'f' : 'a').repeat(32)}}`,
);
const TEXT = '> + /xylem/authority/policy-texts/v1/...';
const restored = (version: number, name: string): string => `${TEXT}
> ~ policy version=${version} setBy=user/root ... yaml={"rules":[],"admins":["${name}"]}
> withdrawn: policy: restored version ${version}, which user/root set at ...`;
const sets = (time: string, version: number, name: string, signed = '', line = ''): string =>
  `${time} policy.set policy {signed: {version: ${version}, yaml: {admins: [${name}]}${signed}}${line}}`;
const restores = (time: string, version: number, name: string, signed = ''): string =>
  `${time} backup.restored file {signed: {version: ${version}, yaml: {admins: [${name}]}${signed}}}`;
const UNSIGNED = 'has no valid signature...';

testRestores(`
saved policy {version: 5, yaml: {admins: [bob]}}

# the latest signed policy is restored
${sets('110s', 6, 'eve')}
${sets('120s', 7, 'ann', '', ', instance: r2')}
${restored(7, 'ann')}

# a policy that was logged before the backup and stored after it is restored
${sets('99s', 6, 'ann')}
${restored(6, 'ann')}

# the policies that the backup has are not replayed, even if a registry's clock is ahead
${sets('80s', 4, 'eve')}
${sets('110s', 5, 'bob')}

# a signed policy settles the unsigned ones before it
110s policy.set policy {version: 6, change: {yaml: {admins: [eve]}}}
${sets('120s', 7, 'ann')}
${restored(7, 'ann')}

# a policy of release 0.8 is saved for review
110s policy.set policy {version: 6, change: {yaml: {admins: [ann]}}}
> stopped: policy version 6, which user/root set at 110s, ${UNSIGNED} => ...ann...

# a policy whose text was not logged stops the restore
110s policy.set policy
> stopped: policy version unknown, ...${UNSIGNED} => no text

# another deployment's policy is not restored
${sets('110s', 6, 'eve', ', isForeign: true')}
> stopped: ...${UNSIGNED}

${[
  'yaml: {admins: [eve]}',
  'version: 7',
  'setAtMs: 111s',
  'setBy: eve',
  'text: x',
  'restoredAtMs: 111s',
  'headers: [x]',
]
  .map(
    (field) => `# a policy is not restored with an altered ${field.split(':')[0]}
${sets('110s', 6, 'ann', `, altered: {${field}}`)}
> stopped: ...${UNSIGNED}
`,
  )
  .join('\n')}
# a forged entry cannot bring back the backup's policy
${sets('110s', 6, 'ann')}
120s policy.set policy {version: 5, sha256: 'sha({"rules":[],"admins":["bob"]})'}
${restored(6, 'ann')}

# a later copy of an older entry changes nothing
${sets('110s', 6, 'eve')}
${sets('120s', 7, 'ann')}
${sets('130s', 6, 'eve', ', setAtMs: 110s', ', instance: r2')}
${restored(7, 'ann')}

# a copy of an entry from long before the backup is not restored
${sets('110s', 6, 'eve', ', setAtMs: 20s')}
> stopped: ...${UNSIGNED}

# the versions that an earlier restore abandoned are ignored
saved recent-restore {value: '95s'}
${sets('90s', 6, 'eve')}
${restores('96s', 5, 'bob')}

# a copy of a version that an earlier restore abandoned is not restored
saved recent-restore {value: '95s'}
${sets('110s', 6, 'eve', ', setAtMs: 90s')}
> stopped: ...${UNSIGNED}

# a key that was declared compromised proves nothing
${sets('110s', 6, 'eve')}
120s authority.distrusted ca1
> stopped: ...${UNSIGNED}

# a missing version shows that a log is missing
${sets('110s', 7, 'ann')}
> stopped: no log has policy version 6, ... => ...ann...

# a policy is not the latest for certain if the backup's registry has no log
with {logs: late}
${sets('110s', 6, 'ann')}
> stopped: the audit log may lack a change of the policy (no log records this backup...

# a damaged log may hide a policy
110s log.dropped log {lines: 1}
> stopped: the audit log may lack a change of the policy (...dropped 1 events) => no text

# a failed attempt may have been stored
${sets('110s', 6, 'ann')}
${sets('111s', 6, 'ann', ', setAtMs: 110s', ', outcome: failed')}
> stopped: policy version 6, ... was reported as failed, but may have been stored => ...ann...

# an attempt that lost against another is ignored, even if its entry is repeated
${sets('110s', 6, 'ann', '', ', instance: r2')}
${sets('111s', 6, 'eve')}
${sets('112s', 6, 'eve', ', setAtMs: 111s', ', outcome: failed')}
${sets('113s', 6, 'eve', ', setAtMs: 111s')}
${restored(6, 'ann')}

# two branches are not merged
${sets('110s', 6, 'ann')}
${sets('120s', 6, 'bob')}
${sets('130s', 7, 'eve')}
> stopped: policy version 6, ... at 120s, does not build on version 6, which is older => ...

# a restore can be repeated
${sets('110s', 6, 'ann')}
${restores('200s', 6, 'ann', ', setAtMs: 110s')}
${restored(6, 'ann')}

# the policy that was given to an earlier restore is the latest, and settles earlier doubt
${sets('110s', 7, 'eve', ', isForeign: true')}
${restores('200s', 8, 'ann')}
${restored(8, 'ann')}

# an earlier restore that went back does not hide the policy that it lost
${sets('110s', 6, 'ann')}
${restores('200s', 5, 'bob', ', setAtMs: 10s')}
> stopped: the policy of an earlier restore, ... does not build on version 6, which is older => ...ann...

# a restore by release 0.8 may have set any policy
200s backup.restored file
> stopped: the policy of an earlier restore, ...${UNSIGNED} => no text

# a policy that this release cannot read is not restored
110s policy.set policy {signed: {version: 6, yaml: 'future: 1'}}
> stopped: this release cannot read policy version 6...

# a group restricts if it does so in the restored policy
saved users/ann
110s policy.set policy {signed: {version: 6, yaml: {requireMfa: [group:mfa]}}}
120s user.put user/ann {user: {groups: [mfa]}}
${TEXT}
> ~ policy version=6 ...
> ~ users/ann groups=[mfa]
> withdrawn: policy: restored version 6...
> withdrawn: user/ann: added the restricting group mfa
`);

// The store went back to version 5, and has since got a version 6 of its own.
testRestores(`
saved rollback {sinceMs: 100s, detectedAtMs: 500s}
saved users/eve
saved /xylem/authority/policy-texts/v1/${'a'.repeat(32)} {value: '{"rules":[],"admins":["bob"]}'}
saved policy {version: 6, setAtMs: 510s, yaml: {admins: [eve]}, history: [{version: 5, text: ${'a'.repeat(32)}}]}

# a rightful change after a rollback stays if no change was lost
${sets('510s', 6, 'eve')}
> undecided: access that was granted after the rollback is kept...

# a rightful change after a rollback does not hide a lost one
${sets('110s', 6, 'ann')}
${sets('510s', 6, 'eve')}
> stopped: policy version 6, ... at 510s, does not build on version 6...

# a former administrator's policy gives way to the lost one
${sets('110s', 6, 'ann')}
${sets('510s', 6, 'eve', '', ', actor: user/eve')}
${TEXT}
> ~ policy version=7 setBy=restore ... yaml={"rules":[],"admins":["ann"]}
> withdrawn: policy: restored version 6, which user/root set at 110s, as version 7

# an intruder's policy gives way to the snapshot's
110s user.removed user/eve
${sets('510s', 6, 'eve', '', ', actor: user/eve')}
${TEXT}
> ~ policy version=7 setBy=restore ... yaml={"rules":[],"admins":["bob"]}
> + revocations/user/eve ...
> - users/eve
> withdrawn: policy: went back to version 5 of the snapshot, as version 7
> withdrawn: user/eve: removed

# a rightful change does not vouch for the intruder's policy on which it builds
${sets('110s', 6, 'ann')}
${sets('510s', 6, 'eve', '', ', actor: user/eve')}
${sets('520s', 7, 'eve')}
> stopped: policy version 6, ... at 510s, may have been set with a withdrawn credential => ...
`);

const app = (settings: string, port = 80): string =>
  `{apps: {A.example: {upstream: 'web.berlin:${port}', ${settings}}}}`;
const HIDDEN = "requestHeaders: {X-Key: '(hidden from auditors)'}";
const turnedOff = (
  source: string,
): string => `${TEXT}{name=restore-1 deny=[everyone] apps=[a.example]}... requestHeaders{X-Key=}}}
> ~ policy version=... setBy=restore ...
> withdrawn: policy: ${source}
> lost: the app a.example is off, because the backup lacks the values of these requestHeaders: x-key...rule restore-1 => xylem policy set FILE`;

testRestores(`
saved policy {yaml: ${app('requestHeaders: {X-Key: secret}, signInTtl: 30d')}}

# a hidden value comes from the backup
110s policy.set policy {signed: {version: 2, yaml: ${app('requestHeaders: {X-Key: secret}', 81)}}}
${TEXT}
> ~ policy version=2 ...web.berlin:81"..."X-Key":"secret"...
> withdrawn: policy: restored version 2...

# an app whose hidden value has changed stays off
110s policy.set policy {signed: {version: 2, yaml: ${app('requestHeaders: {X-Key: other}')}}}
${turnedOff('restored version 2..., as version 3')}

# a reviewed policy gets its hidden values from the backup
with {policy: ${app(HIDDEN)}}
${TEXT}
> ~ policy version=2 ..."X-Key":"secret"...
> withdrawn: policy: replaced by new.yaml, as version 2

# a reviewed policy sends no secret to another upstream
with {policy: ${app(HIDDEN, 81)}}
${turnedOff('replaced by new.yaml, as version 2')}

# a reviewed policy does not get a value that the log shows as replaced
110s policy.set policy {signed: {version: 2, yaml: ${app('requestHeaders: {X-Key: other}')}}}
with {policy: ${app(HIDDEN)}}
${turnedOff('replaced by new.yaml, as version 3')}

# the sign-ins to an app stay ended if it lost its signInTtl in between
110s policy.set policy {signed: {version: 2, yaml: {}}}
120s policy.set policy {signed: {version: 3, yaml: ${app('signInTtl: 30d')}}}
${TEXT}
> ~ policy ... signInLimits{...host=a.example atMs=1000s ttlMs=0s}}
> withdrawn: policy: restored version 3...

# the sign-ins to an app are kept if it lost its signInTtl only before the backup
saved policy {version: 3}
80s policy.set policy {version: 2, change: {yaml: {}}}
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

# a forged version number is not followed
110s policy.set policy {version: ${Number.MAX_SAFE_INTEGER}}
> + /xylem/authority/policy-texts/v1/... value=rules: []
> ~ policy version=4 setBy=restore ... history{3{...}} yaml=rules: []
> withdrawn: policy: replaced by new.yaml, as version 4

# the supplied policy is reported if it differs from the latest one
${sets('110s', 4, 'ann')}
> + /xylem/authority/policy-texts/v1/... value=rules: []
> ~ policy version=5 setBy=restore ... history{3{...}} yaml=rules: []
> withdrawn: policy: replaced by new.yaml, as version 5
> undecided: new.yaml differs from policy version 4... omit --policy => xylem policy set FILE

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
