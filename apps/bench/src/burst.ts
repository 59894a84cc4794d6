/** Opens many sealed connections at once to an agent on a slow link, as a browser or a connection pool does. */
import type { Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { DISTANT_HOST, narrowLink } from './distance.ts';
import { LoadConnection } from './load.ts';
import { quantile } from './report.ts';
import { READY_MS, portOfAddress, startNode } from './run.ts';
import type { BenchRun } from './run.ts';
import { startForward } from './storm.ts';

const CONNECTIONS = 60;
const KBITS = 256;
const ROUND_TRIP_MS = 300;
const TABLE = `${CONNECTIONS} sealed connections at once, at ${KBITS} kbit/s and ${ROUND_TRIP_MS} ms`;

export async function measureBurst({ rig: linkRig, createRig, report }: BenchRun, link: Service): Promise<void> {
  const rig = await createRig();
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  narrowLink(link, ROUND_TRIP_MS, KBITS, portOfAddress(root));
  const echo = `127.0.0.1:${await startNode(rig)}`;
  const agent = await rig.startAgent('berlin', 'a1', { root: `${DISTANT_HOST}:${portOfAddress(root)}`, echo });
  await rig.recorder.until('a claim', () => rig.recorder.events(EVENT.claimRecorded, agent.name)[0], READY_MS);
  const { port } = await startForward(rig, root);
  const startedAt = performance.now();
  const connections = await Promise.all(Array.from({ length: CONNECTIONS }, () => LoadConnection.open({ port })));
  const echoes = await Promise.allSettled(
    connections.map(async (connection) => {
      connection.startEcho();
      await connection.echo(Buffer.from('x'));
      return performance.now() - startedAt;
    }),
  );
  const timesMs = echoes.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const packets = linkRig.recorder.events('link.upload', link.name, startedAt);
  const bytes = packets.reduce((sum, { fields }) => sum + Number(fields['bytes']), 0);
  for (const connection of connections) connection.close();
  for (const [row, value] of Object.entries({
    'ms until the first has echoed a byte': Math.min(...timesMs),
    'ms until half have': quantile(timesMs, 0.5),
    'ms until all have': Math.max(...timesMs),
    'failed, or slower than 20 s': CONNECTIONS - timesMs.length,
    'bytes of upload for each, with IP headers and retransmissions': bytes / CONNECTIONS,
  }))
    report.record(TABLE, row, "agent's link", value);
  report.about(
    `The ${CONNECTIONS} connections are the first of a new xylem forward, and all stay open. Their link has an MTU of 1,500 and an unlimited queue.`,
  );
}
