/** Counts the round trips of cold connections, from the time that their packets spend on a link with a long delay. */
import { execFile } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { childEnvironment, USER } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { measureBurst } from './burst.ts';
import { DISTANT_HOST, startDelayedLink } from './distance.ts';
import { timeDial } from './load.ts';
import { READY_MS, freePort, retryUntilReady, startNode, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';

/** Long enough to hide CPU time, and short enough that no handshake is raced by a second one after 1 s. */
const ROUND_TRIP_MS = 400;
const TABLE = 'Round trips of a cold connection';
const POLICY = `rules: [{ name: all, allow: [${USER}], sites: ['*'], nodes: ['*'], logins: [${userInfo().username}] }]`;

interface Period {
  readonly from: number;
  readonly to: number;
}

interface Deployment {
  readonly rig: Rig;
  readonly root: string;
  readonly sshd: SshdProcess;
  readonly nodePort: number;
}

export async function benchRoundTrips(run: BenchRun): Promise<void> {
  const { rig: linkRig, createRig, report } = run;
  report.version('xylem', xylemVersion());
  const link = await startDelayedLink(linkRig, ROUND_TRIP_MS, 'report');
  const rig = await createRig({ policy: POLICY });
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  const deployment = { rig, root, nodePort: await startNode(rig), sshd: await startSshd() };
  try {
    const near = await timeConnections(deployment, 'neither');
    for (const [row, { from, to }] of near) report.record(TABLE, row, 'ms on loopback', to - from);
    for (const distant of ['agent', 'user'] as const) {
      for (const [row, period] of await timeConnections(deployment, distant))
        report.record(TABLE, row, `${distant}'s link`, countRoundTrips(linkRig, period));
    }
  } finally {
    await deployment.sshd.dispose();
  }
  report.about(
    `The time for which data or a SYN was in flight on a link with a round trip of ${ROUND_TRIP_MS} ms, divided by that round trip. On a busy machine, heartbeats and acknowledgements add to it.`,
  );
  await rig.close();
  await measureBurst(run, link);
}

/** Starts a site that is named after the distant party, and times its first connections. A distant user stays distant. */
async function timeConnections(
  { rig, root, sshd, nodePort }: Deployment,
  distant: 'neither' | 'agent' | 'user',
): Promise<ReadonlyMap<string, Period>> {
  const move = (text: string): string => text.replaceAll('127.0.0.1', DISTANT_HOST);
  const command = (...words: string[]) => userCommand(rig, distant === 'user' ? move(root) : root, ...words);
  const xylem = async (...words: string[]): Promise<string> => {
    const [program, ...args] = command(...words);
    return (await promisify(execFile)(program, args, { env: childEnvironment() })).stdout;
  };
  const ports = [
    { port: 22, address: sshd.address },
    { port: 80, address: `127.0.0.1:${nodePort}` },
  ];
  const config = { nodes: [{ name: 'node', ports }] };
  const agent = await rig.startAgent(distant, 'a1', { root: distant === 'agent' ? move(root) : root, config });
  await rig.recorder.until('a claim', () => rig.recorder.events(EVENT.claimRecorded, agent.name)[0], READY_MS);
  const host = `node.${distant}`;
  appendFileSync(join(sshd.directory, 'authorities'), await xylem('ssh-authority', host));
  // SSH certificates come from the address that is stored with the login.
  const metadata = join(rig.user.path, 'current', 'identity.json');
  if (distant === 'user') writeFileSync(metadata, move(readFileSync(metadata, 'utf8')));
  const port = await freePort(rig);
  const [program, ...args] = command('forward', `${port}:${host}:80`);
  const forward = rig.run(`forward-${distant}`, program, args);
  await retryUntilReady([forward], () =>
    forward.tail().includes(`:${port}`) ? Promise.resolve() : Promise.reject(new Error('not listening')),
  );
  const sealed = await measure(() => timeDial({ port }));
  // On the user's link its heartbeats would count. Otherwise it keeps the agent's lane busy, so that SSH finds no idle one.
  if (distant === 'user') forward.kill('SIGKILL');
  return new Map([
    ['first request through xylem forward', sealed],
    ['xylem ssh node true, cold', await measure(() => xylem('ssh', host, 'true'))],
    ['xylem ssh node true, again', await measure(() => xylem('ssh', host, 'true'))],
  ]);
}

async function measure(work: () => Promise<unknown>): Promise<Period> {
  // Let the previous connection finish closing.
  await delay(3 * ROUND_TRIP_MS);
  const from = Date.now();
  await work();
  return { from, to: Date.now() };
}

/** Leaves out the time in which the link is empty because a process is starting or computing. */
function countRoundTrips({ recorder }: Rig, { from, to }: Period): number {
  const sent = recorder
    .events('link.sent')
    .map(({ fields }) => Number(fields['atMs']))
    .filter((atMs) => from <= atMs && atMs < to);
  const busyMs = sent.reduce(
    (sum, atMs, index) => sum + Math.min(ROUND_TRIP_MS / 2, (sent[index + 1] ?? to) - atMs),
    0,
  );
  return busyMs / ROUND_TRIP_MS;
}
