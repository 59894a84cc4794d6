import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '@xylem/policy';
import { VERSION } from '@xylem/service/version';
import { access } from '@xylem/wire/access';
import { admin } from '@xylem/wire/admin';
import { checkDeployment } from './deployment-checks.ts';

const P1 = { proxy: { id: 'p1' }, answered: true };
const WIKI = 'apps: { wiki.example: web.a:80 }';
const CLOSED_WIKI = "apps: { wiki.example: { upstream: 'web.a:80', exclusive: true } }";
const DENY_WIKI = 'rules: [{ name: r, deny: [user:bob], apps: [wiki.example] }]';
const DENY_GROUP = 'rules: [{ name: r, deny: [group:temps], sites: [a], nodes: [web] }]';
const agent = (version, more = {}) => ({ agents: [{ name: 'a/a1', version, ...more }] });
const withEmail = (name, email) => ({ name, details: { email } });

/** Returns each finding's state, subject and names, without the lines that every deployment gets. */
function check({ status = {}, policy = 'rules: []', users = [], ...facts }) {
  const read = readPolicy(policy);
  assert.ok(read.ok, JSON.stringify(read));
  return checkDeployment({
    status: access.GetStatusResponse.fromPartial({ answeredBy: 'p1', changes: {}, proxies: [P1], ...status }),
    policy: read.policy,
    users: users.map((user) => admin.User.fromPartial(user)),
    agents: [],
    usersWithoutScim: [],
    receivers: [],
    openIdAppsAfterMove: [],
    auditGaps: [],
    ...facts,
  })
    .filter(({ state, what }) => state !== 'ok' && what !== 'not checked')
    .map(({ state, what, text }) => `${state} ${what}: ${/: (.*?); /.exec(text)[1]}`);
}

for (const [name, facts, ...expected] of [
  ['nothing', {}],
  ['a reserved name', { policy: CLOSED_WIKI.replace('wiki', 'xylem-any.a') }, 'fail app names: xylem-any.a.example'],
  ['an agent at the floor', agent('0.7.0')],
  ['an old agent', agent('0.6.0'), 'fail agents: a/a1'],
  ['an old agent that has opted in', agent('0.6.0', { acceptsUpgrades: true }), 'fail agents: a/a1'],
  ['an agent of unknown version', agent(undefined), 'fail agents: a/a1'],
  ['an old installed executable', agent('0.8.0', { installedVersion: '0.6.0' }), 'warn agents: a/a1'],
  ['a remote upgrade on Linux', agent('0.8.0', { platform: 'linux-x64' }), 'warn libatomic: a/a1'],
  ['a remote upgrade on macOS', agent('0.8.0', { platform: 'darwin-arm64' })],
  [
    'an old server',
    { status: { changes: undefined, control: { registry: 'r1' } } },
    'fail servers: root proxy p1 or registry r1',
  ],
  ['a second root proxy', { status: { proxies: [P1, { proxy: { id: 'p2' } }] } }, 'warn servers: p2'],
  ['an app on an open port', { policy: `rules: []\n${WIKI}` }, 'fail apps: wiki.example'],
  ['an upgraded server', { policy: `rules: []\n${WIKI}`, status: { proxies: [{ ...P1, version: VERSION }] } }],
  ['an app rule', { policy: `${DENY_WIKI}\n${WIKI}` }, 'fail apps: wiki.example', 'fail app rules: web.a:80 (rule r)'],
  ['an app rule on a closed port', { policy: `${DENY_WIKI}\n${CLOSED_WIKI}` }],
  [
    'a record rule for kubectl',
    { policy: 'rules: [{ name: r, record: [everyone], sites: [a], nodes: [xylem-kubernetes] }]' },
    'warn record rules: r',
  ],
  ['single sign-on without SCIM', { usersWithoutScim: ['ann'] }, 'fail single sign-on: ann'],
  ['a restricted group of a provider', { policy: DENY_GROUP, users: [{ issuer: 'idp' }] }, 'warn single sign-on: r'],
  ['a restricted group of local users', { policy: DENY_GROUP, users: [{ name: 'ann' }] }],
  [
    'a shared email address',
    { users: [withEmail('ann', 'a@x'), withEmail('bob', 'A@x'), withEmail('cy', 'c@x'), {}, {}] },
    'fail users: ann, bob',
  ],
  [
    'the receiver of a former administrator',
    {
      users: [{ name: 'ann', details: { isAdmin: true } }, { name: 'bob' }],
      receivers: ['ann', 'bob', 'admin@r1'].map((each) => ({ name: `of-${each}`, createdBy: `user/${each}` })),
    },
    'fail notifications: of-bob',
  ],
  [
    'a site proxy',
    { status: { siteProxies: { entries: [{ name: 's1', address: '10.0.0.2:443' }] } } },
    'warn site proxies: s1',
    'warn site proxies: s1 (now 10.0.0.2:443)',
  ],
  ['an OpenID client after a move', { openIdAppsAfterMove: ['git.example'] }, 'warn openid: git.example'],
  ['a rollback', { status: { control: { registry: 'r1', problems: [{ component: 'rollback' }] } } }, 'fail store: r1'],
  ['a lost service', { auditGaps: ['root proxy p2 is stopped'] }, 'fail services: root proxy p2 is stopped'],
  [
    'the default size of recordings',
    { status: { proxies: [{ ...P1, retention: { recordingsMaxBytes: 2n ** 30n } }] } },
    'warn retention: p1',
  ],
])
  test(`the check before an upgrade, with ${name as string}`, () => assert.deepEqual(check(facts), expected));
