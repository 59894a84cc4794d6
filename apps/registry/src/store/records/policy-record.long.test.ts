/** A registry denies everyone if it cannot read the stored policy, so each earlier release is given every key. */
import assert from 'node:assert/strict';
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { APP_KEYS, policySchema, readPolicy, ruleSchema } from '@xylem/policy';
import { readReleases, releaseCommand } from '@xylem/testkit';
import { stringify } from 'yaml';
import { decodePolicyRecord, encodePolicyRecord } from './policy-record.ts';

const WEB = { sites: ['home'], nodes: ['web'] };
const FORM_POSTS = { formPostOrigins: ['https://id.example'], formPostPaths: ['/acs'] };

const createPolicy = (formPosts) => ({
  groups: { family: ['carol'] },
  admins: ['alice'],
  auditors: ['bob'],
  requireMfa: ['alice'],
  cutOpenConnections: false,
  recordings: { recipients: ['age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p'] },
  apps: {
    'a.example': {
      upstream: 'https://web.home:443',
      ca: 'system',
      serverName: 'web.lan',
      protocol: 'http2',
      corsOrigins: 'moz-extension://a',
      exclusive: true,
    },
    'b.example': {
      upstream: 'https://web.home:444',
      pin: `sha256:${'1'.repeat(64)}`,
      hostHeader: 'web.lan',
      ...formPosts,
    },
    'c.example': {
      upstream: 'web.home:80',
      title: 'Family photos',
      signInTtl: '30d',
      requestHeaders: { A: '1' },
      responseHeaders: { B: '2' },
      plainIdentityHeaders: true,
      webdav: true,
      missingKeyStatus: 400,
      corsOrigins: ['https://a.example', 'capacitor://localhost'],
      embedOrigins: ['https://a.example'],
      cookieDomain: 'c.example',
      rewriteHosts: ['web.lan'],
    },
    'd.example': 'web.home:80',
  },
  rules: [
    {
      name: 'shell',
      allow: ['alice'],
      ...WEB,
      logins: ['root'],
      publish: ['20000'],
      delegate: false,
      until: '2099-01-01',
      mfa: '1h',
    },
    { name: 'subnet', deny: ['bob'], leaves: ['home'], networks: ['10.0.0.0/8'] },
    {
      name: 'cluster',
      allow: ['bob'],
      sites: ['home'],
      kubernetesGroups: ['view'],
      requestable: { approvers: ['alice'], maxDuration: '1h' },
    },
    { name: 'database', allow: ['bob'], ...WEB, databaseRoles: ['r'], databaseSessionRole: 'r', databases: ['shop'] },
    { name: 'recorded', record: ['bob'], ...WEB, channels: ['terminal'], parameters: true },
    { name: 'sealed', seal: ['bob'], labels: { env: 'prod' } },
    { name: 'app', allow: ['carol'], apps: ['a.example'] },
    { name: 'no-app', deny: ['bob'], apps: ['d.example'] },
  ],
});

test('the policy of this test has every key', () => {
  const policy = createPolicy(FORM_POSTS);
  assert.deepEqual(readPolicy(stringify(policy, { aliasDuplicateObjects: false })).problems, undefined);
  for (const [keys, written] of [
    [Object.keys(policySchema.in.shape), [policy]],
    [Object.keys(ruleSchema.in.shape), policy.rules],
    [APP_KEYS, Object.values(policy.apps)],
  ])
    assert.deepEqual(
      keys.filter((key) => written.every((each) => each[key] === undefined)),
      [],
    );
});

// docs/reference/compatibility.md lists the keys that 0.2 and 0.5 cannot read.
for (const release of readReleases().filter(({ format, name }) => format > 1 && name !== '0.2')) {
  test(`release ${release.name} reads the stored policy`, async () => {
    const checkout = join((await releaseCommand(release))[1], '../../../..');
    const load = (pattern) => import(join(checkout, globSync(pattern, { cwd: checkout })[0]));
    const old = { ...(await load('apps/registry/src/**/policy-record.ts')), ...(await load('libs/**/read-policy.ts')) };
    const policy = createPolicy(release.name === '0.5' ? {} : FORM_POSTS);
    for (const yaml of [
      stringify(policy, { aliasDuplicateObjects: false, indentSeq: false }),
      stringify(policy, { aliasDuplicateObjects: false }),
      JSON.stringify(policy),
    ]) {
      const stored = encodePolicyRecord({ version: 1, yaml, setBy: '', setAtMs: 0, text: '0'.repeat(32), history: [] });
      assert.equal(decodePolicyRecord(stored).yaml, yaml);
      const read = old.readPolicy(old.decodePolicyRecord(stored).yaml);
      assert.deepEqual(read.problems, undefined);
      const portRules = read.policy.rules.filter(({ effect, targets }) => effect === 'allow' && targets.length > 0);
      assert.deepEqual(
        portRules.map(({ name }) => name).filter((name) => name === 'shell' || name === 'app'),
        ['shell'],
      );
    }
  });
}
