import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeSiteLabels, encodeSiteLabels } from '@xylem/policy/labels';
import { parseJoinToken } from '@xylem/pki';
import type { JoinToken } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService } from '@xylem/wire/admin';
import { adminChannel, enrol, makeToken } from '../../testing/enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

test('tokens and administrators label a site, and removing the site removes its labels', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const channel = adminChannel(t, registry, dataDir);
  const list = async () =>
    (await channel.unary(AdminService.listLabels, { pageSize: 0, pageToken: '' }, WAIT_MS)).sites.map((site) =>
      encodeSiteLabels(decodeSiteLabels(site)),
    );
  const update = (node: string, set: string[], remove: string[] = []) =>
    channel.unary(AdminService.updateLabels, { leaf: 'berlin', node, set, remove }, WAIT_MS);

  const first = await makeToken(registry, { labels: ['env=prod'] });
  const second = await makeToken(registry, { labels: ['env=prod', 'ring=canary'] });
  assert.deepEqual(await list(), []);
  await enrol(t, registry, first);
  assert.deepEqual(await list(), [{ leaf: 'berlin', labels: ['env=prod'], nodes: [] }]);

  assert.equal((await update('', ['env=quarantine'])).changed, true);
  assert.equal((await update('', ['env=quarantine'])).changed, false);
  assert.match((await update('db', ['role=db'])).warnings.join(), /not known to have a node db/);
  // A later join adds missing labels, but does not undo the administrator's change.
  await enrol(t, registry, second, { role: 'agent', name: 'a2' });
  const nodes = [{ node: 'db', labels: ['role=db'] }];
  assert.deepEqual(await list(), [{ leaf: 'berlin', labels: ['env=quarantine', 'ring=canary'], nodes }]);

  await assert.rejects(makeToken(registry, { labels: ['env=prod'] }), /already has the label env=quarantine/);
  await assert.rejects(makeToken(registry, { labels: ['role=web'] }), /its node db has role=db/);
  await assert.rejects(makeToken(registry, { role: 'proxy', leaf: '', labels: ['a=b'] }), /only agent join tokens/);
  await assert.rejects(update('', ['env']), /invalid label "env"/);
  await assert.rejects(update('../x', ['a=b']), /invalid site or node name "\.\.\/x"/);

  await Promise.all(['a', 'b', 'c', 'd'].map((key) => update('', [`${key}=1`], ['env', 'ring'])));
  assert.deepEqual((await list())[0]?.labels, ['a=1', 'b=1', 'c=1', 'd=1']);
  await channel.unary(AdminService.removeSite, { leaf: 'berlin', agent: '', checkOnly: false }, WAIT_MS);
  assert.deepEqual(await list(), []);
});

test('A116: a join token or fleet token adds a removed label again only if it was created after the removal', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const channel = adminChannel(t, registry, dataDir);
  const list = async () =>
    (await channel.unary(AdminService.listLabels, { pageSize: 0, pageToken: '' }, WAIT_MS)).sites.flatMap(
      (site) => site.labels,
    );
  const labels = ['env=prod'];
  const fleet = { leaf: 'berlin', shared: true, maxUses: 5, ttlSeconds: 3_600, sources: [], labels };
  const makeFleetToken = async () => {
    const request = { ...fleet, requireApproval: false, ephemeralSeconds: 0 };
    const token = parseJoinToken((await channel.unary(AdminService.addFleetToken, request, WAIT_MS)).token);
    assert.ok(token !== undefined);
    return token;
  };
  let agents = 0;
  const join = (token: JoinToken) => enrol(t, registry, token, { role: 'agent', name: `a${(agents += 1)}` });
  for (const make of [() => makeToken(registry, { labels }), makeFleetToken]) {
    const [first, second] = [await make(), await make()];
    await join(first);
    assert.deepEqual(await list(), labels);
    await channel.unary(AdminService.updateLabels, { leaf: 'berlin', node: '', set: [], remove: ['env'] }, WAIT_MS);
    await join(second);
    assert.deepEqual(await list(), []);
  }
  await join(await makeToken(registry, { labels }));
  assert.deepEqual(await list(), labels);
});
