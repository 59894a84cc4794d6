/**
 * The protocol between a command and the background client of `xylem up`. Each message is one line of JSON on a Unix
 * socket or a named pipe:
 *
 * 1. The command sends `commandSecret`.
 * 2. The background client sends `clientSecret`.
 * 3. The command sends a ControlRequest.
 * 4. The background client sends the response.
 *
 * Both secrets are in a file that only this account can read. Authentication is mutual because another account could
 * create the pipe while no background client is running.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { parseJson } from '@xylem/base';
import { clientTransport } from '@xylem/net';
import { VERSION } from '@xylem/service/version';
import { httpProxyUrlFor } from '@xylem/service';
import type { ClientConfig } from '../profiles/config.ts';
import { configDirectory } from '../profiles/profiles.ts';
import type { ControlRequest } from './control-request.ts';

/** How long a command waits for a suspended or busy background client before continuing without it. */
const GREETING_MS = 1_000;
/** How long a command waits for the background client to ask a root proxy on its behalf. */
const ANSWER_MS = 3_000;
/** Fits the largest answer of a root proxy in base64. */
const MAX_MESSAGE_BYTES = 6 * 1_048_576;
/** The longest that a connection may wait for a login or a second factor. */
export const MAX_WAIT_MS = 600_000;

export interface ControlEndpoint {
  readonly path: string;
  readonly pid: number;
  readonly commandSecret: string;
  readonly clientSecret: string;
}

/** `xylem up` runs every service. A client that ssh has started on demand only serves SSH and lists nodes. */
export type BackgroundMode = 'up' | 'on-demand';

/** Returns the path of one of the background client's own files. */
export function backgroundFile(name: string, mode: BackgroundMode = 'up'): string {
  return join(configDirectory(), 'background', mode === 'up' ? name : `on-demand-${name}`);
}

/** Returns where the background client listens. The result may be stale if that process was killed. */
export function readControlEndpoint(mode?: BackgroundMode): ControlEndpoint | undefined {
  try {
    // Check by hand, because loading a schema library would take longer than the request.
    const stored = JSON.parse(readFileSync(backgroundFile('endpoint.json', mode), 'utf8')) as Partial<ControlEndpoint>;
    const { path, pid = 0, commandSecret, clientSecret } = stored;
    const hasTexts = typeof path === 'string' && typeof commandSecret === 'string' && typeof clientSecret === 'string';
    return hasTexts && Number.isInteger(pid) && pid > 0 ? { path, pid, commandSecret, clientSecret } : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the settings that a command must have in common with the background client to use its connections. */
export function describeSettings({ root, isRootGiven, domain }: ClientConfig): string {
  const [address = ''] = root;
  const route = [clientTransport()?.modeFor(address), httpProxyUrlFor(address)];
  return JSON.stringify([VERSION, domain, root, isRootGiven, ...route]);
}

export function writeControlMessage(socket: Socket, message: unknown): void {
  socket.write(`${JSON.stringify(message)}\n`);
}

/** Resolves with the next message, or with undefined if none arrives in time. The two ends take turns to send. */
export function readControlMessage(socket: Socket, timeoutMs: number): Promise<unknown> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = [];
    let [bytes, isComplete] = [0, false];
    const finish = (): void => {
      clearTimeout(timer);
      socket.pause().off('data', read).off('end', finish).off('close', finish);
      resolve(isComplete ? parseJson(Buffer.concat(chunks).toString()) : undefined);
    };
    const read = (chunk: Buffer): void => {
      chunks.push(chunk);
      bytes += chunk.length;
      isComplete = chunk.at(-1) === 0x0a;
      if (isComplete || bytes > MAX_MESSAGE_BYTES) finish();
    };
    const timer = setTimeout(finish, socket.destroyed ? 0 : timeoutMs);
    socket.on('data', read).on('end', finish).on('close', finish).resume();
  });
}

export function isSameSecret(presented: unknown, secret: string): boolean {
  const hash = (text: string): Buffer => createHash('sha256').update(text).digest();
  return typeof presented === 'string' && timingSafeEqual(hash(presented), hash(secret));
}

/**
 * Connects to the background client. `unresponsive` means that it accepted the connection but did not reply in time.
 */
export async function connectToBackground(
  timeoutMs = GREETING_MS,
  endpoint = readControlEndpoint(),
): Promise<Socket | 'absent' | 'unresponsive'> {
  if (endpoint === undefined) return 'absent';
  const socket = connect({ path: endpoint.path }).on('error', () => undefined);
  writeControlMessage(socket, endpoint.commandSecret);
  const greeting = await readControlMessage(socket, timeoutMs);
  if (isSameSecret(greeting, endpoint.clientSecret)) return socket;
  const isSilent = greeting === undefined && socket.readable;
  socket.destroy();
  return isSilent ? 'unresponsive' : 'absent';
}

/** Sends a request, and closes the socket after the response. Resolves with undefined if there is none in time. */
export function sendControlRequest(socket: Socket, request: ControlRequest, timeoutMs: number): Promise<unknown> {
  writeControlMessage(socket, request);
  return readControlMessage(socket, timeoutMs).finally(() => socket.destroy());
}

/** When a background client last made this process wait in vain. A command that falls back does not wait twice. */
let stalledAt = -Infinity;

/**
 * Sends a request that the command can also handle itself, to either kind of background client. Resolves with undefined
 * or null if none has an answer. One of another version may not know the request, and then closes the connection.
 */
export async function askBackground(request: ControlRequest, timeoutMs = ANSWER_MS): Promise<unknown> {
  const startedAt = performance.now();
  if (startedAt - stalledAt < ANSWER_MS) return undefined;
  let answer: unknown;
  for (const mode of ['on-demand', 'up'] as const) {
    const endpoint = readControlEndpoint(mode);
    if (endpoint?.pid === process.pid) break;
    const socket = endpoint === undefined ? 'absent' : await connectToBackground(GREETING_MS, endpoint);
    if (socket === 'absent') continue;
    if (socket !== 'unresponsive') answer = await sendControlRequest(socket, request, Math.min(ANSWER_MS, timeoutMs));
    break;
  }
  if (answer === undefined && performance.now() - startedAt > GREETING_MS / 2) stalledAt = performance.now();
  return answer;
}

/**
 * Has the background client ask the user for a login or a second factor. Resolves with whether the user gave it, or
 * with undefined if no background client serves the directory.
 */
export async function promptInBackground(
  request: Extract<ControlRequest, { kind: 'login' | 'factor' }>,
  onWaiting: () => void,
): Promise<boolean | undefined> {
  const socket = await connectToBackground();
  if (typeof socket === 'string') return undefined;
  const timer = setTimeout(onWaiting, GREETING_MS);
  const answer = await sendControlRequest(socket, request, MAX_WAIT_MS + GREETING_MS);
  clearTimeout(timer);
  return typeof answer === 'boolean' ? answer : undefined;
}
