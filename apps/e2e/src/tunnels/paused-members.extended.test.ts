import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ECHO_PORT, EchoConnection, Rig } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startEtcd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

async function pause(service, ms) {
  service.kill('SIGSTOP');
  await delay(ms);
  service.kill('SIGCONT');
}

test('a process that pauses for a few seconds is not taken for dead', async (t) => {
  const etcd = await startEtcd();
  const rig = await Rig.create({ etcd: [etcd.endpoint], registry: { tunnelsPerAgent: 1 }, leaseTtlMs: 60_000 });
  t.after(() => rig.close().then(() => etcd.dispose()));
  const registry = await rig.startRegistry();
  const proxies = [await rig.startProxy('p1'), await rig.startProxy('p2')];
  const count = (event, name) => rig.recorder.events(event, name).length;
  const dial = async ({ addresses }) => (await EchoConnection.open(addresses.public, `echo.berlin:${ECHO_PORT}`)).end();
  // The placement of sites depends only on the names.
  const [other, holder] = proxies;
  await rig.startAgent('berlin', 'a1', { root: holder.addresses.public });
  await eventually('the claim', () => count(EVENT.claimRecorded, 'berlin/a1') > 0);
  await dial(holder);

  for (const lanes of ['no lane', 'an idle lane']) {
    await t.test(`a dial waits for the only root proxy of its site, to which it has ${lanes}`, async () => {
      await Promise.all([pause(holder.service, 3_500), dial(other)]);
      assert.equal(count(EVENT.tunnelAttached, other.id), 0);
      // Let the regular health check succeed.
      await delay(4_000);
    });
  }

  await t.test('a registry keeps its watch', async () => {
    const before = count(EVENT.watchRestarted, 'registry');
    await pause(registry, 4_000);
    await delay(1_500);
    assert.equal(count(EVENT.watchRestarted, 'registry'), before);
  });
});
