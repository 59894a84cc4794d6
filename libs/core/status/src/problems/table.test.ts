import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { admin, workload } from '@xylem/wire/admin';
import { runChecks } from './run-checks.ts';
import { PROBLEMS } from './table.ts';

const SURFACES = ['doctor', 'production', 'overview', 'notifications'];
const inDays = (days: number): bigint => BigInt(Date.now() + days * 86_400_000);
const reports = (...components: string[]) => components.map((component) => ({ component, detail: 'cause; remedy' }));
const appKey = (name: string, ...days: number[]) => {
  const [createdAt, expiresAt] = days.map((each) => new Date(Number(inDays(each))).toISOString());
  return { name, createdAt, expiresAt };
};
const APP_KEYS = [appKey('guest', -29, 1), appKey('fresh', -1, 89), appKey('ci', -87, 3), appKey('old', -91, -1)];
const POLICY = `rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }
  - { name: root, allow: [everyone], sites: [a], nodes: [web], requestable: { approvers: [ann], maxDuration: 1h } }`;

function createSources(status: object, responses: object) {
  return {
    status: access.GetStatusResponse.fromPartial({ answeredBy: 'p1', clockMs: inDays(0), ...status }),
    describeAgents: async () => ({
      agents: [
        { agent: 'a/a1', version: '2.0.0', status: { phase: 'failed' } },
        { agent: 'a/a2', version: '1.0.0' },
      ],
    }),
    searchAudit: async () => access.SearchAuditResponse.fromPartial({}),
    async registry({ path }) {
      const name = path.split('/').at(-1);
      return { ...admin, ...workload }[`${name}Response`].fromPartial((await responses[name]?.()) ?? {});
    },
  };
}

const listAdministrator = (details: object) => () => ({
  users: [{ name: 'ann', hasPassword: true, details: { isAdmin: true, ...details } }],
});
const tunnel = (agent: string, port: number) => ({
  leaf: 'a',
  agent,
  state: 'claimed',
  contested: true,
  clockAheadMs: 900_000n,
  notBeforeMs: inDays(-1),
  notAfterMs: inDays(0),
  nodes: [{ name: 'db', ports: [port], hasUnconfirmedRevocation: true }],
});

/** Between them, these two deployments have every problem. */
const DEPLOYMENTS = [
  createSources(
    {
      registryConnected: true,
      control: {
        registry: 'r1',
        storeSilentMs: 1n,
        problems: reports('audit', 'backup', 'confirmation', 'membership', 'notifications'),
        warnings: { runtime: 'cause; remedy', audit: 'cause; remedy' },
        webCertificate: { notAfterMs: inDays(3), failures: [{ name: 'a.example' }] },
      },
      proxies: [
        {
          proxy: { id: 'p1' },
          answered: true,
          clockMs: inDays(0),
          retention: {},
          tunnels: [tunnel('a1', 1), tunnel('a2', 2)],
        },
        {
          proxy: { id: 'p2' },
          answered: true,
          problems: reports('audit', 'capacity'),
          warnings: { runtime: 'cause; remedy' },
          webCertificate: { notAfterMs: 1n },
        },
        { proxy: { id: 'p3' } },
      ],
      absent: [{ leaf: 'b', agent: 'a1', version: '0.6.0' }],
    },
    {
      GetPolicy: () => ({ yaml: POLICY }),
      ListUsers: listAdministrator({ isMfaRequired: true, warnings: ['cause; remedy'] }),
      GetAuthority: () => ({ phase: 'trusted', roots: [{ state: 'active', notAfterMs: inDays(30) }] }),
      ListIdentities: () => ({ identities: [{ identity: 'proxy/p9', state: 'revoked' }] }),
      ListDevices: () => ({ devices: [{ id: '1', leaf: 'c', agent: 'a1' }] }),
      ListTokens: () => ({ tokens: [{ fleet: { uses: 9, maxUses: 10 } }] }),
      ListApps: () => ({
        apps: [
          { host: 'wiki.example', keys: APP_KEYS, isDown: true, upstreamProblem: 'cause; remedy' },
          { host: '*.preview.example', certificateProblem: 'cause; remedy' },
        ],
      }),
      ListApiKeys: () => ({
        keys: [
          { account: 'rotated', expiresAtMs: inDays(90) },
          { account: 'rotated', expiresAtMs: inDays(1) },
          { account: 'short-lived', createdAtMs: inDays(-1), expiresAtMs: inDays(6) },
          { account: 'ci', id: 'k1', expiresAtMs: inDays(3) },
        ],
      }),
    },
  ),
  createSources(
    { control: { registry: 'r1', clockAheadMs: 20_000n } },
    {
      GetPolicy: () => ({ yaml: 'future: 1' }),
      GetAuthority: () => ({
        phase: 'steady',
        lagging: [{ identity: 'proxy/p9', outcome: 'no-handover' }],
        newSshKeys: { servers: ['web.a'], serverCount: 1 },
      }),
      ListUsers: listAdministrator({}),
      ListDevices: () => Promise.reject(new Error('no store; start it')),
    },
  ),
];

const findAll = async (surface: string) =>
  (await Promise.all(DEPLOYMENTS.map((sources) => runChecks(surface, sources))))
    .flat()
    .filter(({ problem }) => problem);

test('every problem has a remedy', async () => {
  for (const [id, { remedy }] of Object.entries(PROBLEMS)) assert.match(remedy, /\w \w/, id);
  for (const surface of SURFACES) for (const { text } of await findAll(surface)) assert.match(text, /; \w/);
});

test('a command in a remedy has the arguments that it needs', async () => {
  for (const { remedy } of Object.values(PROBLEMS))
    assert.doesNotMatch(remedy, /xylem (machines \w+|api-keys rotate|tokens add)$/);
  const texts = new Map((await findAll('doctor')).map(({ problem, text }) => [problem, text]));
  assert.match(texts.get('upgrade-failed'), /xylem machines upgrade a\/a1$/);
  assert.match(texts.get('name-contested'), /xylem machines replace a\/a2$/);
});

for (const surface of SURFACES)
  test(`every problem reaches ${surface}, unless the table says why not`, async () => {
    const expected = Object.keys(PROBLEMS).filter(
      (id) => !/\w+ \w+ \w+/.test(PROBLEMS[id].omittedFrom?.[surface] ?? ''),
    );
    const shown = new Set((await findAll(surface)).map(({ problem }) => problem));
    assert.deepEqual(shown, new Set(expected));
  });

test('only the production checks fail doctor --production', async () => {
  const failed = (await findAll('production')).filter(({ state }) => state === 'fail').map(({ what }) => what);
  assert.deepEqual(new Set(failed), new Set(['administrators', 'wildcards', 'retention at p1', 'backup', 'policy']));
});

test('an API key is not reported if it has been rotated, or is short-lived and still fresh', async () => {
  const keys = (await findAll('overview')).filter(({ problem }) => problem === 'api-key-expiring');
  assert.deepEqual(
    keys.map(({ text }) => text),
    ['its last API key expires in 3 d; run: xylem api-keys rotate k1'],
  );
});

test("only an app's long-lived keys are reported, and expiring does not resolve the problem", async () => {
  const keys = (await findAll('notifications')).filter(({ problem }) => problem === 'app-key-expiring');
  assert.deepEqual(
    keys.map(({ text }) => text.split(';')[0]),
    ['its key ci expires in 3 d', 'its key old has expired'],
  );
});

test('a vulnerable Node.js is a warning that names each service', async () => {
  const findings = (await findAll('doctor')).filter(({ problem }) => problem === 'runtime-vulnerable');
  assert.deepEqual(
    findings.map(({ state, text }) => `${state} ${text}`),
    ['warn registry r1: cause; remedy', 'warn root proxy p2: cause; remedy'],
  );
});
