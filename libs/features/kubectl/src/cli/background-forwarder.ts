/**
 * The helper is the background process through which kubectl reaches a site. It accepts mutual TLS on loopback and
 * forwards each connection, unparsed, to the site's agent. kubectl's credential plugin starts the helper, which exits
 * when idle.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { createServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { errorMessage } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { Dialler } from '@xylem/client/dial/dialler';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import { identityFiles } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { LOOPBACK } from '@xylem/client/local/local-port';
import {
  helperEndpointFile,
  isForOtherDeployment,
  probeHelper,
  PROBE_PROTOCOL,
  readHelperEndpoint,
} from './loopback-endpoint.ts';
import type { HelperEndpoint } from './loopback-endpoint.ts';

/** How long the helper keeps running without a connection. */
export const HELPER_IDLE_MS = 10 * 60_000;
const CHECK_INTERVAL_MS = 1_000;
const START_TIMEOUT_MS = 60_000;
const START_POLL_MS = 50;
const HANDSHAKE_TIMEOUT_MS = 10_000;
const ERROR_REPLY_TIMEOUT_MS = 10_000;

/** Returns the site's endpoint. Throws a CommandError if `xylem kubeconfig` has not created one for this deployment. */
export function requireHelperEndpoint({ identityDir }: ClientConfig, site: string): HelperEndpoint {
  const file = helperEndpointFile(identityDir, site);
  const endpoint = readHelperEndpoint(file);
  if (endpoint === undefined)
    throw new CommandError(STATUS.usage, `${file} is missing or damaged; run: xylem kubeconfig ${site}`);
  assertSameDeployment(endpoint, identityDir, site);
  return endpoint;
}

function assertSameDeployment(endpoint: HelperEndpoint, identityDir: string, site: string): void {
  if (!isForOtherDeployment(endpoint, identityDir)) return;
  const problem = `this context was added for another deployment, not for the deployment of the login in ${identityDir}`;
  throw new CommandError(STATUS.denied, `${problem}; to use the current deployment, run: xylem kubeconfig ${site}`);
}

/** Starts the helper with `command` unless it is running, and resolves once it accepts connections. */
export async function ensureHelper(
  endpoint: HelperEndpoint,
  [program = '', ...args]: readonly string[],
  logFile: string,
): Promise<void> {
  if (await probeHelper(endpoint)) return;
  const log = openSync(logFile, 'w', 0o600);
  const child = spawn(program, args, { detached: true, windowsHide: true, stdio: ['ignore', 'ignore', log] });
  closeSync(log);
  await once(child, 'spawn');
  child.unref();
  for (const deadline = performance.now() + START_TIMEOUT_MS; performance.now() < deadline;) {
    await delay(START_POLL_MS);
    // Probe once more after the child exits, because it also exits if another kubectl has just started a helper.
    const hasExited = (child.exitCode ?? child.signalCode) !== null;
    if (await probeHelper(endpoint)) return;
    if (hasExited) break;
  }
  child.kill();
  const cause =
    readFileSync(logFile, 'utf8')
      .trim()
      .replace(/^xylem: /, '') || 'it did not respond';
  throw new CommandError(STATUS.unavailable, `cannot start the helper for kubectl: ${cause}`);
}

/**
 * Runs the helper until it is idle, the user logs out, or the endpoint is replaced or removed.
 *
 * @param loadConfig Reads the client's settings. They are read for each connection, as a new login may change them.
 */
export async function runHelper(loadConfig: () => ClientConfig, target: Target): Promise<void> {
  const config = loadConfig();
  const endpoint = requireHelperEndpoint(config, target.leaf);
  const { port, cert, key } = endpoint;
  const diallers = new Map<string, Dialler>();
  const currentDialler = (): Dialler => {
    const current = loadConfig();
    assertSameDeployment(endpoint, current.identityDir, target.leaf);
    return diallers.getOrInsertComputed(JSON.stringify(current), () => new Dialler(current, () => undefined));
  };
  const sockets = new Set<TLSSocket>();
  let lastUsedAt = performance.now();
  const tls = { cert, key, ca: cert, requestCert: true, rejectUnauthorized: true, minVersion: 'TLSv1.3' } as const;
  const options = { ALPNProtocols: ['http/1.1', PROBE_PROTOCOL], handshakeTimeout: HANDSHAKE_TIMEOUT_MS };
  const server = createServer({ ...tls, ...options, allowHalfOpen: true, noDelay: true }, (socket) => {
    lastUsedAt = performance.now();
    sockets.add(socket);
    socket.on('error', () => undefined).once('close', () => sockets.delete(socket));
    if (socket.alpnProtocol === PROBE_PROTOCOL) socket.end().resume();
    else
      forwardConnection(currentDialler, target, socket).catch((error: unknown) =>
        respondWithError(socket, error, config),
      );
  });
  server.on('tlsClientError', (_, socket) => socket.destroy());
  await once(server.listen(port, LOOPBACK), 'listening').catch((error: unknown) => {
    const remedy = `to choose another port, run: xylem kubeconfig ${target.leaf}`;
    throw new CommandError(STATUS.unavailable, `cannot listen on port ${port} (${errorMessage(error)}); ${remedy}`);
  });
  const isWanted = (): boolean =>
    existsSync(identityFiles(config.identityDir).cert) &&
    readHelperEndpoint(helperEndpointFile(config.identityDir, target.leaf))?.cert === cert;
  while (performance.now() - lastUsedAt < HELPER_IDLE_MS && isWanted()) {
    await delay(CHECK_INTERVAL_MS);
    if (sockets.size > 0) lastUsedAt = performance.now();
  }
  server.close();
  for (const socket of sockets) socket.destroy();
  // Give the connections time to send their resets. Otherwise the agents would wait for the connections to resume.
  await delay(CHECK_INTERVAL_MS);
  for (const dialler of diallers.values()) dialler.close();
}

async function forwardConnection(currentDialler: () => Dialler, target: Target, socket: TLSSocket): Promise<void> {
  const dialler = currentDialler();
  dialler.carry(await dialler.dial(target), socket);
}

/** Answers the first request with a Kubernetes Status object, whose message kubectl prints. */
function respondWithError(socket: TLSSocket, error: unknown, { identityDir }: ClientConfig): void {
  const isDenied = error instanceof CommandError && error.status === STATUS.denied;
  const [code, reason] = isDenied ? [403, 'Forbidden'] : [503, 'ServiceUnavailable'];
  const message = `xylem: ${nameProfileInRemedies(errorMessage(error), identityDir)}`;
  const body = JSON.stringify({ kind: 'Status', apiVersion: 'v1', status: 'Failure', message, reason, code });
  // Also send the message as a Warning header, which kubectl always prints, even when it replaces the Status message.
  const warning = `299 - ${JSON.stringify(message.replaceAll(/[^\x20-\x7e]/g, '?'))}`;
  const headers = { 'Content-Type': 'application/json', Connection: 'close', Warning: warning };
  setTimeout(() => socket.destroy(), ERROR_REPLY_TIMEOUT_MS).unref();
  createHttpServer((_, response) => response.writeHead(code, headers).end(body)).emit('connection', socket);
}
