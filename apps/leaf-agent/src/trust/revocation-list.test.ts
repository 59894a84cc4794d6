import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrantBench, createAuthority } from '@xylem/agent/testing/grants';
import { SigningRegistry } from '@xylem/agent/testing/registry';
import { StatementSigner, createStatementPatch } from '@xylem/pki/statements';
import { PolicyReceiver } from './policy-receiver.ts';

const DIAL = { node: 'web', port: 80 };
const rules = [{ nodes: ['web'] }];
const ALICE = 'user/alice';
const EXPIRED_MS = 17 * 60_000;
const createBench = (): GrantBench => new GrantBench([{ name: 'web', ports: [{ port: 80, address: '127.0.0.1:80' }] }]);

test('a revocation list closes connections, also under an expired policy or while they are being opened', async () => {
  const bench = createBench();
  await bench.sign({ rules, cutOpenConnections: false });
  const [cuts, opening] = [await bench.open(DIAL), await bench.issue(DIAL)];
  bench.clock.elapsedMs = EXPIRED_MS;
  await bench.revoke([ALICE]);
  bench.grants.hold('late', opening, { isSsh: () => false, cut: (detail) => cuts.push(detail) });
  assert.deepEqual(cuts, ['user/alice was revoked', 'user/alice was revoked']);
});

test('A223: no order of lists and policies lifts a revocation or prolongs a policy', async () => {
  const bench = createBench();
  await bench.revoke([ALICE], { revision: 9n });
  assert.equal(bench.policy.latest(), undefined);
  await bench.sign({ rules, revision: 8n, revoked: new Map([['user/bob', 5]]) });
  await bench.revoke([], { revision: 7n });
  assert.deepEqual([...bench.policy.current().revoked.keys()], ['user/bob', ALICE]);
  bench.clock.elapsedMs = EXPIRED_MS;
  await bench.revoke([ALICE], { revision: 10n });
  assert.equal(bench.policy.current(), undefined);
  assert.equal((await bench.policy.update(bench.policy.revocationList)).kind, 'refused');
  assert.equal((await bench.policy.updateRevocations(bench.policy.statement)).kind, 'refused');
});

test('A223: a list counts only while its root is trusted, whatever revision it claims', async () => {
  const [bench, stolen, fresh] = [createBench(), await createAuthority(), await createAuthority()];
  bench.trust(stolen, fresh);
  await bench.sign({ rules, signedBy: fresh });
  await bench.revoke([ALICE], { signedBy: stolen, revision: 2n ** 60n });
  bench.trust(fresh);
  assert.equal((await bench.issue(DIAL)).kind, 'granted');
  await bench.revoke([ALICE], { signedBy: fresh });
  const forged = new StatementSigner({ issuer: () => stolen }).revocationList(
    { revision: 99n, revoked: new Map() },
    9_000,
  );
  assert.equal((await bench.policy.updateRevocations(forged)).kind, 'refused');
  assert.equal((await bench.issue(DIAL)).cause, 'revoked');
});

test('A223: a patch that renews a policy without its new revocation is refused, and the agent asks again', async (t) => {
  const [bench, authority] = [createBench(), await createAuthority()];
  t.mock.timers.enable({ apis: ['setTimeout'] });
  bench.trust(authority);
  const [registry, events] = [SigningRegistry.of(authority), []];
  bench.policy.onWanted = () => events.push('asked');
  const receiver = new PolicyReceiver({ policy: bench.policy, onRefused: (why) => events.push(why), onRevoked() {} });
  const statement = registry.leafPolicy();
  const { steps } = createStatementPatch(statement, registry.leafPolicy({ revision: 2n }));
  const { signature } = createStatementPatch(
    statement,
    registry.leafPolicy({ revision: 2n, revoked: new Map([[ALICE, 5]]) }),
  );
  await receiver.receive({ $case: 'leafPolicy', value: { statement } });
  await receiver.receive({ $case: 'leafPolicy', value: { statement: '', patch: { steps, signature } } });
  t.mock.timers.tick(300_000);
  assert.deepEqual(events, ['invalid leaf policy: it is not signed by a trusted root CA', 'asked']);
  assert.equal(bench.policy.latest().revision, 1n);
});

test('A224: a dial that overtakes the policy which revokes its user is refused', async () => {
  const bench = createBench();
  assert.equal((await bench.issue(DIAL)).cause, 'no-policy');
  bench.whileDialWaits = () => bench.sign({ rules, revoked: new Map([[ALICE, bench.startMs + 1]]) });
  assert.equal((await bench.issue(DIAL)).cause, 'revoked');
});

test('a metered agent asks once for a policy when dials find its own expired', async (t) => {
  const bench = createBench();
  const { mock } = (bench.policy.onWanted = t.mock.fn());
  await bench.sign({ rules });
  await bench.policy.waitForUpdate(0);
  assert.equal(mock.callCount(), 0);
  bench.clock.elapsedMs = EXPIRED_MS;
  await Promise.all([bench.policy.waitForUpdate(0), bench.policy.waitForUpdate(0), bench.sign({ rules })]);
  assert.equal(mock.callCount(), 1);
});
