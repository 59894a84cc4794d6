import assert from 'node:assert/strict';
import { test } from 'node:test';
import { REVOCATIONS_PREFIX, USERS_PREFIX } from '@xylem/pki';
import {
  createSshKey,
  declareUsers,
  interceptProgress,
  listChanges,
  listStoredValues,
  openResourceBench,
} from '../testing/resource-bench.ts';
import { STORES, embedded } from '../testing/world.ts';

const USERS = 10_000;
const POLICY = `# ${'padding '.repeat(120_000)}\nrules:\n  - { name: r, allow: ['group:team0'], sites: [berlin], nodes: [web] }\n`;

for (const { name, open } of STORES) {
  test(`${name}: 10,000 users survive export, a crash during apply, and pruning`, async (t) => {
    const timed = async <Result>(what: string, run: () => Promise<Result>): Promise<Result> => {
      const start = performance.now();
      return run().finally(() => t.diagnostic(`${what}: ${Math.round(performance.now() - start)} ms`));
    };
    const source = await openResourceBench(t, await embedded(t));
    const users = declareUsers(USERS, (index) => `groups: [team${index % 100}]\nsshKeys: [${createSshKey()}]`);
    await timed('apply to the embedded store', () => source.apply(POLICY + users));
    const files = await timed('export', () => source.exportFiles());
    await source.registry.kill();

    const store = await open(t);
    const halfway = Promise.withResolvers<void>();
    const hang = (index: number) => (index === 250 ? new Promise<void>(() => halfway.resolve()) : undefined);
    const crashing = await openResourceBench(t, interceptProgress(store, hang));
    const applying = assert.rejects(crashing.tryApply(files));
    await timed('first half', () => halfway.promise);
    await crashing.registry.kill();
    await applying;
    assert.ok((await listStoredValues(store, USERS_PREFIX)).length < USERS);

    const target = await timed('second half', () => openResourceBench(t, store));
    assert.deepEqual(listChanges(await timed('diff', () => target.diff(files, { prune: true }))), []);
    assert.deepEqual(await target.exportFiles(), files);
    await timed('prune', () => target.apply(`kind: Deployment\nmaxRemovals: 100000\n---\n${POLICY}`, { prune: true }));
    assert.equal((await listStoredValues(store, USERS_PREFIX)).length, 0);
    assert.equal((await listStoredValues(store, REVOCATIONS_PREFIX)).length, USERS);
  });
}
