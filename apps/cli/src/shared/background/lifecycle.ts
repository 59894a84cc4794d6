/** Finds, starts and stops the background client from another process. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { parse } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  backgroundFile,
  connectToBackground,
  readControlEndpoint,
  sendControlRequest,
} from '@xylem/client/background/control';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { BackgroundMode } from '@xylem/client/background/control';
import { backgroundStatusSchema } from './status.ts';
import type { BackgroundStatus } from './status.ts';

const RESPONSE_MS = 5_000;
const START_MS = 60_000;
const POLL_MS = 50;

/** `crashed` means that the client ended without cleaning up. */
export type BackgroundState =
  | ({ readonly state: 'running' } & BackgroundStatus)
  | { readonly state: 'stopped' | 'crashed' | 'unresponsive' };

/** Makes the background client apply all changes on disk, and returns its state. */
export async function queryBackground(): Promise<BackgroundState> {
  const socket = await connectToBackground(RESPONSE_MS);
  if (socket === 'unresponsive') return { state: socket };
  if (socket === 'absent') return { state: readControlEndpoint() === undefined ? 'stopped' : 'crashed' };
  const { data } = backgroundStatusSchema.safeParse(await sendControlRequest(socket, { kind: 'status' }, RESPONSE_MS));
  return data === undefined ? { state: 'unresponsive' } : { state: 'running', ...data };
}

/** Starts a detached process, and resolves once a background client responds. Rejects with a CommandError. */
export async function startBackground([program = '', ...args]: readonly string[]): Promise<void> {
  // Run in the root directory, so that the process does not prevent a file system from being unmounted.
  const options = { cwd: parse(program).root, detached: true, windowsHide: true };
  const child = spawn(program, args, { ...options, stdio: ['ignore', 'ignore', 'pipe'] });
  let [output, hasExited] = ['', false];
  child.stderr.setEncoding('utf8').on('data', (text: string) => (output += text));
  await once(
    child.once('close', () => (hasExited = true)),
    'spawn',
  );
  for (const deadline = performance.now() + START_MS; performance.now() < deadline;) {
    // The child exits if another background client started at the same time, so query once more after it exits.
    const isLast = hasExited;
    await sleep(POLL_MS);
    if ((await queryBackground()).state === 'running') {
      child.stderr.destroy();
      return child.unref();
    }
    if (isLast) break;
  }
  child.kill();
  const cause = output.trim().replace(/^xylem: /, '') || `it did not respond; see ${backgroundFile('log')}`;
  throw new CommandError(STATUS.unavailable, `cannot start the background client: ${cause}`);
}

/** Stops both kinds of background client, which let SSH sessions finish. Resolves with whether each was running. */
export function stopBackground(): Promise<readonly [up: boolean, onDemand: boolean]> {
  return Promise.all([stop('up'), stop('on-demand')]);
}

async function stop(mode: BackgroundMode): Promise<boolean> {
  const endpoint = readControlEndpoint(mode);
  if (endpoint === undefined) return false;
  const socket = await connectToBackground(RESPONSE_MS, endpoint);
  if (socket === 'unresponsive') process.kill(endpoint.pid, 'SIGKILL');
  if (typeof socket === 'string') rmSync(backgroundFile('endpoint.json', mode), { force: true });
  else await sendControlRequest(socket, { kind: 'stop' }, RESPONSE_MS);
  return socket !== 'absent';
}
