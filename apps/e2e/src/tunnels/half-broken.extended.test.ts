/** Parts that are connected, but full or unable to answer. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { ECHO_PORT, Rig, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

/** Resolves with the socket and the node's greeting, which is empty if the dial failed. */
async function dial(port: number, firstBytes = '') {
  const socket = connect(port, '127.0.0.1').on('error', () => undefined);
  socket.write(firstBytes);
  const greeting = await new Promise((resolve) =>
    socket.on('data', (data) => resolve(String(data))).on('close', () => resolve('')),
  );
  return { socket, greeting };
}

test('a deployment under pressure', async (suite) => {
  const rig = await Rig.create({ proxy: { limits: { perLeaf: { connections: 12 } } } });
  suite.after(() => rig.close());
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  const [program, ...flags] = [...xylemCommand(), '--config', rig.clientConfig([root])];
  const doctor = async () => (await promisify(execFile)(program, [...flags, 'doctor'])).stdout;
  const startAgent = async (t: TestContext, site: string, name: string, config = {}) => {
    const received: string[] = [];
    const node = createServer((socket) =>
      socket
        .on('error', () => undefined)
        .on('data', (data) => received.push(String(data)))
        .write(name),
    );
    await once(node.listen(0, '127.0.0.1'), 'listening');
    t.after(() => node.close());
    const agent = await rig.startAgent(site, name, { root, echo: `127.0.0.1:${node.address().port}`, config });
    await rig.recorder.until('its tunnel', () => rig.recorder.events(EVENT.rootReached, agent.name)[0], 60_000);
    return { agent, received };
  };

  await suite.test(
    'a spare serves new dials before the silent agent times out, and gets no early data twice',
    async (t) => {
      const [active, spare] = [await startAgent(t, 'berlin', 'a1'), await startAgent(t, 'berlin', 'a2')];
      const published = await rig.publish(`echo.berlin:${ECHO_PORT}`);
      const forwarded = Number((await rig.freeAddress()).split(':')[1]);
      rig.run('forward', program, [...flags, 'forward', `${forwarded}:echo.berlin:${ECHO_PORT}`]);
      // This leaves idle lanes, on which the next dials leave at once.
      for (const port of [forwarded, published, published]) {
        const { socket } = await eventually(
          'a connection',
          () => dial(port).then((each) => each.greeting === 'a1' && each),
          LONG_WAIT,
        );
        await once(socket.end(), 'close');
      }
      // A sealed lane counts as busy until the agent has reported its connection's end, which takes 20 ms.
      await rig.recorder.until('idle lanes', () => rig.recorder.events(EVENT.connectionClosed, 'p1')[2], WAIT_MS);
      active.agent.kill('SIGSTOP');
      const stoppedAt = performance.now();
      const inDoubt = dial(published, 'once');
      const dials = await Promise.all([dial(forwarded), dial(published)]);
      t.diagnostic(`the spare answered after ${Math.round(performance.now() - stoppedAt)} ms`);
      assert.deepEqual(
        dials.map(({ greeting }) => greeting),
        ['a2', 'a2'],
      );
      assert.deepEqual(rig.recorder.events(EVENT.tunnelClosed, 'p1'), []);
      active.agent.kill('SIGCONT');
      await once((await inDoubt).socket.end(), 'close');
      assert.deepEqual([...active.received, ...spare.received], ['once']);
      assert.equal((await dial(published)).greeting, 'a1');
    },
  );

  for (const [site, limit, config] of [
    ['lima', 12, {}],
    ['oslo', 6, { maxConnectionsPerTunnel: 6 }],
  ] as const)
    await suite.test(`two publications share a limit of ${limit} connections, and doctor names it`, async (t) => {
      await startAgent(t, site, 'a1', config);
      const fill = async () => {
        const port = await rig.publish(`echo.${site}:${ECHO_PORT}`);
        const sockets = [];
        for (let count = 0; count < 2 * limit; count += 1) sockets.push((await dial(port)).socket);
        return sockets;
      };
      const crowds = [await fill(), await fill()];
      assert.deepEqual(
        crowds.map((sockets) => sockets.filter(({ destroyed }) => !destroyed).length),
        [limit / 2, limit / 2],
      );
      assert.match(await doctor(), new RegExp(`warn +capacity: .*site ${site} was refused.* ${limit} connections`));
    });

  await suite.test('doctor names a root proxy that is lost', async () => {
    (await rig.startProxy('p2')).service.kill('SIGKILL');
    await eventually(doctor, /root proxy p2 has no connection to a registry/, { ...LONG_WAIT, intervalMs: 5_000 });
  });
});
