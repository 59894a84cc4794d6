import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService, ResourceService, admin } from '@xylem/wire/admin';
import { listChanges, openResourceBench } from '../testing/resource-bench.ts';
import { embedded } from '../testing/world.ts';

const COMPLETE = 'kind: Deployment\ncomplete: true\n';
const users = (...names) => names.map((name) => `---\nkind: User\nname: ${name}\n`).join('');
const describeProblems = ({ problems }) => problems.map(({ path, message }) => `${path}: ${message}`).join('\n');

async function open(t) {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.putUser('alice');
  const { files } = await bench.call(ResourceService.exportResources, { owner: '', declareDeployment: true });
  return { ...bench, files };
}

test('an export is refused by another deployment, even one at the same address, unless that is intended', async (t) => {
  const [first, second] = [await open(t), await open(t)];
  await second.apply(users('bob'));
  const { plan, accepted } = await second.tryApply(first.files);
  assert.equal(accepted, false);
  assert.match(
    describeProblems(plan),
    /^deployment.yaml: these files are for the deployment sha256:.*--other-deployment/,
  );
  const byName = await second.diff(`kind: Deployment\nname: other.example:443\n${users('alice')}`);
  assert.match(describeProblems(byName), /for the deployment other.example:443, but this is xylem.example:7200/);
  assert.deepEqual(listChanges(await second.apply(first.files, { otherDeployment: true })), ['adopt User alice']);
});

test('an export stays valid through a CA rotation', async (t) => {
  const bench = await open(t);
  for (let step = 0; step < 3; step += 1) {
    await bench.call(AdminService.rotateAuthority, { step: admin.RotationStep.ROTATION_STEP_FORWARD, force: true });
    assert.deepEqual((await bench.diff(bench.files)).problems, []);
  }
  const { files } = await bench.call(ResourceService.exportResources, { owner: '', declareDeployment: true });
  assert.notDeepEqual(files, bench.files);
});

test('complete files remove a leaver without --prune, and nothing of other owners', async (t) => {
  const bench = await open(t);
  await bench.apply(users('carol'), { owner: 'hr' });
  await bench.apply(COMPLETE + users('alice', 'bob'));
  assert.deepEqual(listChanges(await bench.diff(users('alice'))), []);
  assert.deepEqual(listChanges(await bench.diff(COMPLETE + users('alice'), { release: true })), ['release User bob']);
  assert.match(describeProblems(await bench.diff(COMPLETE)), /no resources, so pruning would remove everything/);
  assert.match(describeProblems(await bench.diff(`${COMPLETE}---\n${COMPLETE}`)), /also declared at all.yaml:1/);
  const { files } = await bench.call(ResourceService.exportResources, { owner: 'hr', declareDeployment: true });
  assert.match(describeProblems(await bench.diff(files, { takeOver: true })), /add --owner hr/);
  await bench.putUser('dave');
  const plan = await bench.apply(COMPLETE + users('alice'));
  assert.deepEqual(listChanges(plan), ['remove User bob']);
  assert.match(plan.warnings.join('\n'), /does not manage them: User dave;/);
});

test('a user who was deleted from an export before its first run is not kept silently', async (t) => {
  const bench = await open(t);
  assert.match(
    describeProblems(await bench.diff(COMPLETE + users('bob'))),
    /does not manage them: User alice;.*--release/,
  );
  await bench.apply(COMPLETE + users('bob'), { release: true });
  assert.deepEqual(listChanges(await bench.apply(COMPLETE + users('bob'))), []);
});

test('a forgotten file does not remove the last administrator', async (t) => {
  const bench = await open(t);
  const partial = `${COMPLETE}---\nadmins: [alice]\nrules: []\n`;
  await bench.apply(partial + users('alice'));
  assert.match(describeProblems(await bench.diff(partial)), /no administrator would remain/);
  assert.deepEqual(listChanges(await bench.diff(partial, { prune: true })), ['remove User alice']);
});

test('an administrator who cannot sign in does not replace the last one who can', async (t) => {
  const bench = await open(t);
  const partial = `${COMPLETE}---\nadmins: [alice, bob]\nrules: []\n`;
  await bench.apply(partial + users('alice', 'bob'));
  await bench.putUser('alice');
  assert.match(describeProblems(await bench.diff(partial + users('bob'))), /no administrator would remain/);
  assert.deepEqual(listChanges(await bench.diff(partial + users('alice'))), ['remove User bob']);
});

test('a run that exceeds maxRemovals changes nothing, however it prunes', async (t) => {
  const bench = await open(t);
  await bench.apply(users('alice', 'b', 'c', 'd', 'e', 'f', 'g', 'h'));
  const before = await bench.exportFiles();
  const truncated = (limit: number): string => `maxRemovals: ${limit}\n${users('alice', 'new')}`;
  for (const [scope, options] of [
    [COMPLETE, {}],
    [COMPLETE, { prune: true, takeOver: true }],
    ['kind: Deployment\n', { prune: true }],
    [`${COMPLETE}name: other.example:443\n`, { prune: true, otherDeployment: true }],
  ] as const) {
    const { plan, accepted } = await bench.tryApply(scope + truncated(6), options);
    assert.equal(accepted, false);
    assert.match(describeProblems(plan), /^all.yaml: maxRemovals is 6, .* remove 7: User b, .* and 2 more; check/);
    assert.deepEqual(await bench.diff(scope + truncated(6), options), plan);
  }
  assert.deepEqual(await bench.exportFiles(), before);
  assert.deepEqual((await bench.diff(COMPLETE + truncated(0), { release: true })).problems, []);
  assert.equal((await bench.apply(COMPLETE + truncated(7))).changes.length, 8);
});

test('by default a run removes at most five resources', async (t) => {
  const bench = await open(t);
  await bench.apply(users('alice', 'b', 'c', 'd', 'e', 'f', 'g', 'h'));
  const { plan, accepted } = await bench.tryApply(users('alice'), { prune: true });
  assert.equal(accepted, false);
  assert.match(describeProblems(plan), /maxRemovals is 5 by default, .* remove 7: User b, .*"maxRemovals: 7"/);
  assert.match(describeProblems(await bench.diff(COMPLETE + users('alice', 'b'))), /would remove 6:/);
  assert.equal((await bench.apply(COMPLETE + users('alice', 'b', 'c'))).changes.length, 5);
});

const repeat = (count: number, line: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => `  ${line(index)}\n`).join('');

for (const [name, write] of Object.entries({
  policy: (count: number) =>
    `rules:\n${repeat(count, (n) => `- { name: r${n}, deny: [alice], sites: [berlin], nodes: [n${n}] }`)}`,
  labels: (count: number) => `kind: Labels\nname: berlin\nnodes:\n${repeat(count, (n) => `n${n}: { env: prod }`)}`,
}))
  test(`a ${name} file that has lost more than five entries is refused, unless maxRemovals allows it`, async (t) => {
    const bench = await open(t);
    const limited = (limit: number): string => `kind: Deployment\nmaxRemovals: ${limit}\n---\n`;
    await bench.apply(write(8));
    assert.match(describeProblems(await bench.diff(write(2))), /remove 6 rules, apps or labelled nodes from /);
    for (const text of [write(3), limited(0) + write(3), limited(6) + write(2)])
      assert.deepEqual((await bench.diff(text)).problems, []);
  });

test('maxRemovals counts every kind of resource, but does not stop a lockout', async (t) => {
  const bench = await open(t);
  await bench.apply(`${users('alice', 'bob')}---
- { kind: ServiceAccount, name: ci }
- { kind: WorkloadRule, name: main, issuer: 'https://ci.example', claims: { sub: main }, serviceAccount: ci }
- { kind: Labels, name: berlin, labels: { env: prod } }
- { kind: Labels, name: tokyo, labels: { env: prod } }
- { kind: Publication, name: 20000, user: bob, to: 'web.berlin:80' }`);
  await bench.apply('kind: Publication\nname: 20001\nuser: bob\nto: web.berlin:80', { owner: 'web' });
  const emptied = `${COMPLETE}maxRemovals: 0\n${users('alice')}---\nkind: Labels\nname: tokyo\n`;
  assert.match(describeProblems(await bench.diff(emptied)), /would remove 7:/);
  await bench.apply(`kind: Deployment\nmaxRemovals: 0\n${users('bob')}disabled: true\n`);
});

test('an invalid maxRemovals is refused instead of ignored', async (t) => {
  const bench = await open(t);
  for (const value of ['', '-1', '1.5', '1e3', '0x10', '10%', 'false', '.inf', '~', '[1]', '1\nmaxRemovals: 9']) {
    const { plan } = await bench.tryApply(`${COMPLETE}maxRemovals: ${value}\n${users('alice')}`);
    assert.ok(plan.problems[0]?.line >= 3, value);
  }
});
