/** Sends what kubectl would send to the helper that `xylem kubeconfig` sets up. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { eventually } from '@xylem/testkit/eventually';
import { WebSocket } from 'ws';
import * as z from 'zod';
import type { Attempt } from '../../oracle/steps.ts';
import { channelOf } from '../../oracle/world.ts';
import { Transcript, awaitGreeting, greetOverHttp, refused } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { LOOPBACK } from '../nodes.ts';
import { recordingMark } from '../recordings.ts';

const helperEndpoint = z.object({ port: z.int(), cert: z.string(), key: z.string() });
/** What a recording lists as the account. */
export const CONTAINER = 'shop/web/app';
const POD = '/api/v1/namespaces/shop/pods/web';
const EXEC = `${POD}/exec?command=sh&container=app&stdin=true&stdout=true`;
const STDIN = Buffer.of(0);

async function throughHelper(
  { programs, people }: ModelDeployment,
  { as = '' }: Attempt,
  greet: (socket: TLSSocket) => Promise<Observation>,
): Promise<Observation> {
  const { directory, flags, listeners } = people.session(as);
  const isRunning = listeners.has('kubernetes') && listeners.get('kubernetes')?.program.transcript.ending === undefined;
  if (!isRunning) {
    const file = join(directory, 'kubeconfig');
    const { transcript, exited } = programs.start(programs.xylem, [
      'kubeconfig',
      'berlin',
      '--kubeconfig',
      file,
      ...flags,
    ]);
    if ((await exited) !== 0) return refused(transcript.ending ?? '');
  }
  const saved = readFileSync(join(directory, 'kubernetes', 'berlin.json'), 'utf8');
  const { port, cert, key } = helperEndpoint.parse(JSON.parse(saved));
  // The credential plugin would start the helper in the background, where this run could not end it.
  if (!isRunning)
    listeners.set('kubernetes', {
      port,
      program: programs.start(programs.xylem, ['kubernetes-helper', 'berlin', ...flags]),
    });
  const greetHelper = async (): Promise<Observation | undefined> => {
    const socket = connectTls({ host: LOOPBACK, port, ca: cert, cert, key });
    const seen = await greet(socket);
    return seen.kind === 'refused' && !socket.authorized ? undefined : seen;
  };
  return eventually('the helper for kubectl', greetHelper, { retryErrors: true });
}

export function callKubernetes(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const request = { url: '/api', host: LOOPBACK, isKept: attempt.keep !== undefined };
  return throughHelper(deployment, attempt, (socket) => greetOverHttp(socket, request));
}

/** The first byte of each message names a stream, such as standard input. */
export function execInPod(deployment: ModelDeployment, attempt: Attempt, userId: number): Promise<Observation> {
  const channel = channelOf(attempt);
  const path = channel === 'forward' ? `${POD}/portforward?ports=80` : `${EXEC}&tty=${channel === 'terminal'}`;
  return throughHelper(deployment, attempt, (socket) => {
    const session = new WebSocket(`ws://${LOOPBACK}${path}`, 'v5.channel.k8s.io', { createConnection: () => socket });
    const transcript = new Transcript();
    const write = (data: string | Buffer): void => session.send(Buffer.concat([STDIN, Buffer.from(data)]));
    session
      .on('open', () => channel === 'terminal' && write(recordingMark(userId)))
      .on('message', (message: Buffer) => transcript.add(message.subarray(1)))
      .on('error', (error) => transcript.end(error.message))
      .on('close', () => transcript.end('the session was closed'));
    return awaitGreeting({ transcript, write, close: () => session.terminate() });
  });
}
