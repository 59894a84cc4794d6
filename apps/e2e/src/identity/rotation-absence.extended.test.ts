/** Tests machines that are away during a CA rotation. The registry's test of the same name is the quick version. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EchoConnection, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { startBerlinCluster } from '@xylem/e2e-kit/berlin-cluster';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const HOUR_MS = 3_600_000;

/** Repeats an administrative command until it succeeds with matching output, and returns that. */
async function waitForOutput(deployment: JoinedDeployment, args: readonly string[], expected: RegExp): Promise<string> {
  const run = () => deployment.xylem([...args, ...deployment.adminFlags]);
  return (await eventually(run, ({ status, out }) => status === 0 && expected.test(out), LONG_WAIT)).out;
}

function waitForEvent({ recorder }: JoinedDeployment, event: string, service: string, since: number): Promise<unknown> {
  return recorder.until(`${event} of ${service}`, () => recorder.events(event, service, since)[0], LONG_WAIT_MS);
}

test('agents return through the load balancer after 2 hours, 31 days and a year, across a CA rotation', async (t) => {
  const { deployment, root, proxies, proxyAddresses, close } = await startBerlinCluster(HOUR_MS);
  t.after(close);
  const restartAt = async (clockOffset: string): Promise<number> => {
    await deployment.powerOff();
    const since = performance.now();
    await deployment.powerOn(clockOffset);
    return since;
  };
  const reach = async (leaf: string, since: number): Promise<void> => {
    await waitForEvent(deployment, EVENT.claimRecorded, `${leaf}/a1`, since);
    await deployment.logInAgain(proxyAddresses);
    await waitForOutput(deployment, ['ca', 'status'], new RegExp(`^(?![^]*leaf/${leaf}/)`));
    const claims = () => deployment.recorder.events(EVENT.claimRecorded, `${leaf}/a1`, since)[proxies.length - 1];
    await deployment.recorder.until(`${leaf} holds both root proxies`, claims, LONG_WAIT_MS);
    const connection = await EchoConnection.open(proxyAddresses[0] ?? '', `echo.${leaf}:7`);
    await connection.exchange();
    await connection.end();
  };
  for (const leaf of ['hours', 'month', 'year']) await deployment.joinAgent(leaf, 'a1', root);

  let since = await restartAt('+120m');
  await waitForEvent(deployment, EVENT.identityRenewed, 'p2', since);
  await waitForEvent(deployment, EVENT.claimRecorded, 'berlin/a1', since);
  // This agent and p2 miss the rotation too, but return while their certificates are valid.
  await deployment.joinAgent('minutes', 'a1', root);
  deployment.services.findLast(({ name }) => name === 'p2')?.kill('SIGKILL');
  await deployment.administer('ca', 'rotate');
  for (const phase of ['trusted', 'signing']) {
    const status = await waitForOutput(deployment, ['ca', 'status'], new RegExp(`^(?![^]*(?:berlin|p1)).*: ${phase}`));
    assert.match(status, /^leaf\/hours\/agent\/a1 +2 h.* ago +follows the rotation$/m);
    const refused = await deployment.xylem(['ca', 'rotate', ...deployment.adminFlags]);
    assert.notEqual(refused.status, 0);
    assert.match(refused.err, /leaf\/year\/agent\/a1 \(last seen \S+Z, follows when it returns\).*--force/);
    const { out } = await deployment.administer('ca', 'rotate', '--force');
    assert.match(out, /left behind:[^]*proxy\/p2/);
    t.diagnostic(`${status}\n${refused.err}\n${out}`);
  }

  since = await restartAt('+125m');
  for (const leaf of ['minutes', 'hours']) await deployment.startAgent(leaf, 'a1', root);
  for (const leaf of ['minutes', 'hours']) await reach(leaf, since);

  for (const [leaf, clockOffset] of [
    ['month', '+31d'],
    ['year', '+365d'],
  ] as const) {
    since = await restartAt(clockOffset);
    const approve = ['machines', 'approve', '--all', '--returning', '--yes'];
    // The root proxies were off for as long, and agents reach the registry only through them.
    for (const { id } of proxies) await waitForEvent(deployment, EVENT.identityApprovalPending, id, since);
    await deployment.administer(...approve);
    await deployment.startAgent(leaf, 'a1', root);
    await waitForEvent(deployment, EVENT.identityApprovalPending, `${leaf}/a1`, since);
    await waitForOutput(deployment, ['machines', 'ls', '--pending'], new RegExp(leaf));
    assert.deepEqual(deployment.recorder.events(EVENT.identityRenewed, `${leaf}/a1`), []);
    await deployment.administer(...approve);
    await reach(leaf, since);
  }
});

test('an agent of 0.3 is named as stranded', async (t) => {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: HOUR_MS });
  t.after(() => deployment.close());
  await deployment.startRegistry();
  deployment.program = await shippedReleaseCommand(findRelease('0.3'));
  await deployment.joinAgent('old', 'a1', deployment.enrol);
  deployment.program = xylemCommand();
  for (const phase of ['trusted', 'signing', 'steady']) {
    await deployment.administer('ca', 'rotate', '--force');
    await waitForOutput(deployment, ['ca', 'status'], new RegExp(`: ${phase}`));
  }
  const status = await waitForOutput(deployment, ['ca', 'status'], /^leaf\/old\/agent\/a1 .* stranded: its release/m);
  t.diagnostic(status);

  const [, retired = ''] = /^([0-9a-f]{16}) +retired/m.exec(status) ?? [];
  assert.match((await deployment.administer('ca', 'distrust', retired)).out, /is distrusted/);
  await waitForOutput(deployment, ['ca', 'status'], /compromised[^]*leaf\/old\/agent\/a1 .* stranded: no hand-over/);
});
