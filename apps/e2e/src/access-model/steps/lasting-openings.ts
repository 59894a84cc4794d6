/** The openings for what is decided beside a grant and outlasts a connection: accounts, certificates, reports, restores. */
import type { Labelled, Rule } from '../oracle/state.ts';
import type { Step } from '../oracle/steps.ts';
import type { Target } from '../oracle/world.ts';
import { ALICE, BOB, DEPLOY, EVERYTHING, PHONE, SAM } from './phrases.ts';
import { echo, join, open, policy, rule, shell } from './phrases.ts';
import { OTHER_GROUPS } from './random-policy.ts';

const label = (on: Labelled, key: string, value: string): Step => ({ do: 'label', on, key, value });
const signOn = (...groups: readonly string[]): Step => ({
  do: 'logIn',
  login: SAM,
  signOnGroups: [...OTHER_GROUPS, ...groups],
});
const certificate = (target: Target = 'web:ssh', server: 'ssh' | 'ssh2' = 'ssh'): Step => ({
  ...{ check: 'certificate', login: ALICE, account: 'root' },
  ...{ target, server },
});
const restrict = (effect: Rule['effect'], keys: Partial<Rule>): Step =>
  policy([
    EVERYTHING,
    rule('restricted', effect, 'everyone', { ...keys, ...(effect === 'record' && { channels: ['command'] }) }),
  ]);

const OWN = rule('own', 'allow', 'bob', { nodes: ['web'], logins: ['app', '{user}'] });
const PRODUCTION = rule('production', 'allow', 'alice', { labels: { env: 'prod' }, logins: ['app'] });
const LAN = rule('lan', 'allow', 'bob', { networks: ['subnet'] });
const SUSPENDED = rule('suspended', 'deny', 'group:suspended', { nodes: ['web'] });
const OPS = rule('ops', 'allow', 'group:ops', { nodes: ['db'] });

/** Bob creates `app`, and leaves while another rule names that account. */
function leave(other: Rule): readonly Step[] {
  return [
    policy([OWN, other]),
    ...join(BOB),
    { do: 'createAccount', login: BOB, isOwn: false },
    { do: 'removeUser', user: 'bob' },
    { do: 'restartAgent' },
    { do: 'deleteAccounts' },
  ];
}

export const LASTING_OPENINGS = {
  'account-elsewhere': [
    label('berlin', 'env', 'test'),
    policy([OWN, PRODUCTION]),
    ...join(ALICE),
    ...join(BOB),
    { do: 'createAccount', login: BOB, isOwn: false },
    { do: 'removeUser', user: 'bob' },
  ],
  'certificate-by-network': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    certificate(),
    restrict('record', { networks: ['subnet'] }),
    certificate(),
  ],
  'report-by-address': [
    label('web', 'role', 'front'),
    policy([LAN, { ...DEPLOY, subjects: ['alice'] }]),
    ...join(ALICE),
    ...join(BOB),
    echo(ALICE),
    open('http-connect', BOB, 'address:echo'),
    { check: 'hostReport', by: 'labels' },
    { check: 'hostReport', by: 'name' },
    { check: 'sessions' },
  ],
  'withdrawn-node': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    echo(ALICE, 'web'),
    open('proxy-socks', ALICE, 'db:echo', { keep: 'db' }),
    open('http-connect', ALICE, 'address:echo', { keep: 'address' }),
    { do: 'offer', host: 'db', isOffered: false },
    open('http-connect', ALICE, 'db:echo'),
    { do: 'offer', host: 'address', isOffered: false },
  ],
  'restored-groups': [
    policy([DEPLOY, SUSPENDED, OPS]),
    ...join(ALICE, 'ops', 'readers,ops'),
    ...join(BOB, ...OTHER_GROUPS),
    signOn(),
    { do: 'backUp' },
    { do: 'setGroup', user: 'alice', group: 'ops', isMember: false },
    { do: 'setGroup', user: 'bob', group: 'suspended', isMember: true },
    signOn('suspended'),
    { do: 'restore' },
    open('http-connect', ALICE, 'db:echo'),
    ...[ALICE, BOB, SAM].map((login) => echo(login)),
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_LASTING_OPENINGS = {
  'shared-accounts': [
    ...join(ALICE),
    ...leave(rule('other-node', 'allow', 'alice', { nodes: ['db'], logins: ['app'] })),
    ...leave(rule('same-node', 'allow', 'alice', { nodes: ['web:ssh'], logins: ['app'] })),
    label('web', 'role', 'front'),
    ...leave(rule('same-label', 'allow', 'alice', { labels: { role: 'front' }, logins: ['app'] })),
    ...join(BOB),
    { do: 'createAccount', login: BOB, isOwn: true },
    { do: 'createAccount', login: BOB, isOwn: false },
    { do: 'disableUser', user: 'bob' },
    policy([OWN]),
    { do: 'handOverAgent' },
  ],
  'certificates-by-every-name': [
    label('web', 'role', 'front'),
    ...join(ALICE, 'dev'),
    ...(['record', 'deny'] as const).flatMap((effect) =>
      [{ nodes: ['web'] }, { labels: { role: 'front' } }, { networks: ['address'] }].flatMap((keys) => [
        restrict(effect, keys),
        certificate(),
        certificate('address:ssh'),
        certificate('web:ssh2', 'ssh2'),
      ]),
    ),
    restrict('record', { nodes: ['web:ssh2'] }),
    certificate('web:ssh', 'ssh2'),
    restrict('record', { networks: ['address:ssh2'] }),
    certificate('web:ssh', 'ssh2'),
    policy([EVERYTHING]),
    certificate('address:ssh'),
    { do: 'disableUser', user: 'alice' },
    certificate(),
  ],
  'restored-policy-and-labels': [
    label('web', 'role', 'front'),
    policy([rule('front', 'allow', 'group:dev', { labels: { role: 'front' } }), OPS]),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'ops'),
    { do: 'backUp' },
    label('web', 'role', 'back'),
    policy([rule('front', 'allow', 'group:dev', { labels: { role: 'front' } }), DEPLOY]),
    { do: 'restore' },
    open('http-connect', BOB, 'db:echo'),
    policy([rule('front', 'allow', 'group:dev', { labels: { role: 'front' } }), OPS]),
    echo(ALICE),
    open('http-connect', BOB, 'db:echo', { keep: 'db' }),
    { do: 'backUp' },
    label('db', 'role', 'back'),
    policy([DEPLOY, OPS, rule('back', 'deny', 'everyone', { labels: { role: 'back' }, nodes: ['db'] })]),
    { do: 'passwd', login: ALICE },
    { do: 'logIn', login: PHONE },
    { do: 'restore', withPolicy: true },
    open('http-connect', BOB, 'db:echo'),
    ...[ALICE, PHONE].map((login) => shell('terminal', login, 'deploy')),
    { do: 'logIn', login: ALICE },
    { check: 'report' },
  ],
  'node-changes-after-the-backup': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    { do: 'offer', host: 'web', isOffered: false },
    { check: 'report' },
    { do: 'backUp' },
    { do: 'offer', host: 'web', isOffered: true },
    { do: 'offer', host: 'db', isOffered: false },
    { check: 'report' },
    { do: 'restore' },
    { check: 'report' },
  ],
  'restored-ambiguous-group-and-label': [
    policy([
      EVERYTHING,
      { ...OPS, labels: { role: 'front' } },
      { ...SUSPENDED, subjects: ['group:ops'], labels: { role: 'front' } },
    ]),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    { do: 'backUp' },
    { do: 'setGroup', user: 'alice', group: 'ops', isMember: true },
    label('web', 'role', 'front'),
    { do: 'restore' },
    ...[ALICE, BOB].map((login) => echo(login, 'web')),
    { check: 'report' },
  ],
  'restored-ambiguous-group': [
    policy([DEPLOY, OPS, { ...SUSPENDED, subjects: ['group:ops'] }]),
    ...join(ALICE),
    ...join(BOB, 'ops'),
    { do: 'backUp' },
    { do: 'setGroup', user: 'alice', group: 'ops', isMember: true },
    { do: 'setGroup', user: 'bob', group: 'ops', isMember: false },
    { do: 'restore' },
    ...[ALICE, BOB].map((login) => echo(login)),
    { check: 'report' },
  ],
} satisfies Record<string, readonly Step[]>;
