import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { mergeAuditResults, searchAudit } from '@xylem/audit';
import { parseAuditLine } from '@xylem/audit/view';
import type { AuditLine } from '@xylem/audit/view';
import { TunnelService } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import { ScriptedAgent } from '../testing/scripted-agent.ts';
import { World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';
import { createAgentEventQuota } from './agent-events.ts';

let world: World;
let [p1, p2]: WorldProxy[] = [];
const fileOf = (proxy: string): string => join(world.tempDir, `${proxy}.audit`);

before(async () => {
  world = await World.create();
  p1 = await world.proxy('p1', { auditFile: fileOf('p1') });
  p2 = await world.proxy('p2', { auditFile: fileOf('p2') });
});
after(() => world.close());

async function connect(t: TestContext, proxy: WorldProxy, leaf: string, agent = 'a1') {
  const { channel } = await ScriptedAgent.open(world, proxy, leaf, agent);
  t.after(() => channel.close());
  const base = { id: 'e1', atMs: 1_000n, kind: 'account.created', actor: 'user/alice', outcome: 'done', details: '{}' };
  return (...changes: Partial<tunnel.AgentAuditEvent>[]) => {
    const events = changes.map((change) => ({ ...base, subject: `alice@web.${leaf}`, ...change }));
    return channel.unary(TunnelService.storeAuditEvents, { events }, 30_000);
  };
}

async function reportedBy(agent: string): Promise<AuditLine[]> {
  const request = { words: [`"reportedBy":"${agent}"`], enough: 100, afterMs: 0n, beforeMs: 0n, user: '' };
  const results = await Promise.all(['p1', 'p2'].map((proxy) => searchAudit(proxy, fileOf(proxy), request)));
  return mergeAuditResults(results, 100).lines.map(parseAuditLine);
}

test('A193: an agent cannot report events of another site, of another kind or as another agent', async (t) => {
  const report = await connect(t, p1, 'berlin');
  const forged = [
    { subject: 'alice@web.paris' },
    { subject: 'root@db.paris and alice@web.berlin' },
    { kind: 'access.approved' },
    { kind: 'dial.closed', subject: 'web.berlin:22' },
    { kind: 'constructor' },
    { details: '{"nested":{}}' },
    { details: '{' },
    { outcome: 'fine' },
  ];
  const details = JSON.stringify({ reportedBy: 'paris/a1', labels: 'env=dev', cause: 'x' });
  const events = [...forged, { actor: 'registry/r1', details }].map((event, index) => ({ ...event, id: `e${index}` }));
  assert.equal((await report(...events)).accepted, events.length);
  const byKind = Map.groupBy(await reportedBy('berlin/a1'), ({ kind }) => kind);
  assert.deepEqual([...byKind.keys()].sort(), ['account.created', 'agent.events-lost']);
  assert.equal(byKind.get('agent.events-lost')?.length, forged.length);
  const [created, ...others] = byKind.get('account.created') ?? [];
  assert.deepEqual(others, []);
  assert.equal(created?.actor, 'leaf/berlin/agent/a1');
  assert.notEqual(created.details['labels'], 'env=dev');
  assert.equal(created.details['occurredAt'], '1970-01-01T00:00:01.000Z');
});

test('A194: a repeated event is shown once, and a reused ID hides nothing', async (t) => {
  const [first, second] = [await connect(t, p1, 'oslo'), await connect(t, p2, 'oslo')];
  await first({});
  await second({}, { subject: 'bob@web.oslo' });
  const subjects = (await reportedBy('oslo/a1')).map(({ subject }) => subject);
  assert.deepEqual(subjects.sort(), ['alice@web.oslo', 'bob@web.oslo']);
});

test('A195: a site that floods the audit log is slowed down, and other sites are not', async (t) => {
  const flood = await connect(t, p1, 'rome');
  const large = Object.fromEntries(Array.from({ length: 24 }, (_, index) => [`k${index}`, 'é'.repeat(256)]));
  const batch = Array.from({ length: 8 }, () => ({ details: JSON.stringify(large) }));
  let response = await flood(...batch);
  assert.equal(response.accepted, batch.length);
  for (let call = 0; call < 20 && response.accepted === batch.length; call += 1) response = await flood(...batch);
  assert.ok(response.accepted < batch.length && response.retryAfterMs > 0);
  assert.equal((await (await connect(t, p1, 'lima'))({})).accepted, 1);
});

test('each connection makes room for its events, at its own site only', () => {
  const quota = createAgentEventQuota();
  for (const leaf of ['berlin', 'paris']) for (let index = 0; index < 10_000; index += 1) quota.take(leaf, Infinity);
  quota.noteConnection('berlin');
  const results = ['paris', 'berlin', 'berlin', 'berlin', 'berlin'].map((leaf) => quota.take(leaf).kind);
  assert.deepEqual(results, ['refused', 'granted', 'granted', 'granted', 'refused']);
});
