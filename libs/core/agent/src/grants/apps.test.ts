import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseTarget } from '@xylem/base';
import { networksSchema } from '../networks/schema.ts';
import { GrantBench } from '../testing/grants.ts';

const node = (name, ports) => ({
  name,
  ports: Object.entries(ports).map(([port, address]) => ({ port: Number(port), address })),
});
const NODES = [
  node('web', { 80: '10.9.0.5:3000', 81: '10.9.0.5:3000', 82: '10.9.0.5:3001' }),
  node('twin', { 8080: '10.9.0.5:3000' }),
  node('named', { 80: 'web.lan:3000' }),
  node('other', { 80: '10.9.0.6:3000' }),
  node('local', { 80: '127.0.0.1:4000', 81: '127.0.0.2:4000', 82: '[::1]:4000' }),
  node('socket', { 80: 'unix:/run/app.sock', 81: 'unix:/run/app.sock', 82: 'unix:/run/other.sock' }),
];
const [GIT, WIKI] = ['git.example.com', 'wiki.example.com'];
const EVERYTHING = { nodes: ['*'], networks: ['10.9.0.0/24'] };

function createBench() {
  const networks = networksSchema.parse([{ subnets: ['10.9.0.0/24'], ports: [3000] }]);
  return new GrantBench(NODES, { networks, resolve: async () => ['10.9.0.5'] });
}

function dial(target, app, credential = 'session', more = {}) {
  const { node: name, port } = parseTarget(target.replace(':', '.berlin:')).target;
  return { node: name, port, userRequest: { app, who: { $case: credential }, ...more } };
}

test('an app rule admits only the dial of a root proxy for that app', async () => {
  const bench = createBench();
  await bench.sign({ rules: [{ apps: [GIT] }], apps: { [GIT]: 'web.berlin:80', [WIKI]: 'web.berlin:80' } });
  assert.equal((await bench.issue(dial('web:80', GIT))).kind, 'granted');
  for (const refused of [
    dial('web:80'),
    dial('web:80', WIKI),
    dial('web:82', GIT),
    dial('other:80', GIT),
    dial('web:80', GIT, 'certificate'),
    dial('web:80', GIT, 'session', { wantsHostKey: true }),
  ])
    assert.notEqual((await bench.issue(refused)).kind, 'granted', JSON.stringify(refused));
});

const UPSTREAMS = [
  ['web:80', ['web:80', 'web:81', 'twin:8080', 'named:80', '10-9-0-5:3000'], ['web:82', 'other:80', '10-9-0-6:3000']],
  ['10-9-0-5:3000', ['10-9-0-5:3000', 'web:80', 'named:80'], ['other:80']],
  ['local:80', ['local:81', 'local:82'], ['web:80']],
  ['socket:80', ['socket:81'], ['socket:82']],
] as const;
const CLOSERS = [
  ['exclusive', true, []],
  ['a deny rule', false, [{ deny: ['alice'], apps: [GIT] }]],
  ['an mfa rule', false, [{ mfa: '5m', apps: [GIT] }]],
] as const;

for (const [upstream, closed, open, what, exclusive, rules] of UPSTREAMS.flatMap((each) =>
  CLOSERS.map((closer) => [...each, ...closer] as const),
)) {
  test(`${what} closes the upstream ${upstream} under every name`, async () => {
    const bench = createBench();
    const everything = { ...EVERYTHING, allow: ['alice', 'bob'] };
    await bench.sign({ rules: [everything] });
    const connections = await Promise.all([...closed, ...open].map((target) => bench.open(dial(target), false)));
    const address = upstream.replace(':', '.berlin:');
    await bench.sign({
      rules: [everything, ...rules],
      apps: { [GIT]: { upstream: address, exclusive }, [WIKI]: address },
    });
    const isGranted = async (asked, requester) => (await bench.issue({ ...asked, requester })).kind === 'granted';
    assert.equal(await isGranted(dial(upstream, GIT), { mfaAtMs: bench.startMs }), what !== 'a deny rule');
    for (const target of closed) {
      assert.equal(await isGranted(dial(target), { user: 'bob' }), !exclusive, target);
      assert.equal(await isGranted(dial(target), { mfaAtMs: bench.startMs }), false, target);
    }
    assert.equal((await bench.issue(dial(upstream, WIKI))).kind, 'granted');
    for (const target of [...closed, ...open])
      assert.equal(
        (await bench.issue(dial(target, GIT, 'certificate'))).kind === 'granted',
        open.includes(target),
        target,
      );
    for (let turn = 0; turn < 500 && connections.flat().length < closed.length; turn += 1) await sleep(10);
    assert.deepEqual(
      connections.map((cuts) => cuts.length),
      [...closed.map(() => 1), ...open.map(() => 0)],
    );
  });
}
