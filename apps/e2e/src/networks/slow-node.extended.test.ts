/** A node behind a link that delays packets, and so its TCP handshake. The file runs itself again in a network namespace. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { NatSite } from '@xylem/harness';
import { requirePackages } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { DELAY_MS, startPingedRoute } from '../client/pinged-route.ts';
import { findObstacle } from '../lifecycle-model/isolation.ts';
import { IS_IN_NAMESPACE, runInNamespace } from './in-namespace.ts';

/** The port that the NAT forwards, and the NAT's address for the first site of a process. */
const [PORT, NAT] = [22, '100.64.1.2'];
const SERVER = `net.createServer((socket) => socket.on('error', () => {})).listen(${PORT}, () => console.log('listening'))`;

test('xylem ping names a slow link between the agent and its node', { skip: findObstacle() }, async (t) => {
  if (!IS_IN_NAMESPACE) {
    await requirePackages('nftables', 'iproute2');
    return runInNamespace(t, import.meta.filename);
  }
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  const { rig, findSlowest } = await startPingedRoute(t, { tunnelsPerAgent: 1, agent: { echo: `${NAT}:${PORT}` } });
  const far = await NatSite.create(rig, 'far', 600);
  assert.equal(far.forwardSsh(), NAT);
  const [program, ...args] = far.launcher;
  const node = rig.run('node', program, [...args, process.execPath, '-e', SERVER]);
  await eventually('the node listens', () => node.tail().includes('listening'));
  await far.slowDown({ kilobitsPerSecond: 10_000, roundTripMs: DELAY_MS, queueMs: 1_000 });
  assert.equal(await findSlowest([]), 'agent berlin/a1 -> node echo.berlin');
});
