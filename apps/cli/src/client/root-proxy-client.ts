import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '@xylem/base';
import { StatusError, GrpcChannel } from '@xylem/grpc';
import { ConnectError } from '@xylem/net';
import type { HttpProxy } from '@xylem/net';
import { httpProxyFor } from '@xylem/service';
import { duration } from '@xylem/status';
import { KeyFileError, fileTlsSource, isFormat1Certificate } from '@xylem/trust/pki';
import type { FileTlsSource, TlsFiles } from '@xylem/trust/pki';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import type { ClientConfig } from './config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { keepNames, knownNames } from './name-cache.ts';
import type { Names } from './name-cache.ts';
import { withProgress } from '../terminal/progress.ts';
import { refusal } from './status-error.ts';

/** gRPC's codes. Whoever dials the port of another plane finds no method of ours there. */
const PERMISSION_DENIED = 7;
const UNIMPLEMENTED = 12;

/** The three files of an identity folder. */
export function identityFiles(directory: string): TlsFiles {
  return { ca: join(directory, 'ca.pem'), cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
}

/** Opens the user's login. Throws a CommandError when there is none, or it has ended. */
export function openIdentity(config: ClientConfig): FileTlsSource {
  const tls = readLogin(config.identityDir);
  try {
    assertLoggedIn(tls);
    return tls;
  } catch (error) {
    tls.close();
    throw error;
  }
}

function readLogin(directory: string): FileTlsSource {
  const files = identityFiles(directory);
  if (!existsSync(files.cert)) {
    throw new CommandError(STATUS.denied, `you are not logged in: ${directory} holds no certificate; run: xylem login`);
  }
  try {
    return fileTlsSource(files);
  } catch (error) {
    if (!(error instanceof KeyFileError)) throw error;
    throw new CommandError(STATUS.usage, `your login cannot be used: ${error.message}; run: xylem login`, {
      cause: error,
    });
  }
}

/** Throws a CommandError when the login has ended. */
export function assertLoggedIn(tls: FileTlsSource): void {
  const overMs = Date.now() - tls.notAfterMs();
  if (isFormat1Certificate(tls.current().cert)) {
    throw new CommandError(STATUS.denied, 'your login predates the upgrade from format 1; run: xylem login');
  }
  if (overMs < 0) return;
  throw new CommandError(STATUS.denied, `your login ended ${duration(overMs)} ago; run: xylem login`);
}

const LOOPBACK = /^(?:127\.|localhost:|\[::1\])/;

/** Where to look for a root proxy, in turn: those of `--root` alone; else the configured ones, then those that the root cluster told last. */
export function rootProxies({ root, isRootGiven, identityDir }: ClientConfig): readonly string[] {
  // A root proxy on its own has a loopback address for others, which means another machine here.
  const isBeside = root.some((address) => LOOPBACK.test(address));
  const known = isRootGiven ? [] : knownNames(identityDir).rootProxies;
  const others = known.filter((address) => !root.includes(address) && (isBeside || !LOOPBACK.test(address)));
  // Behind a load balancer a second attempt reaches another root proxy.
  return [...root, ...root, ...others];
}

/** A company's HTTP proxy on the way there. Throws a CommandError when it cannot be read. */
export function proxyTo(address: string): HttpProxy | undefined {
  try {
    return httpProxyFor(address);
  } catch (error) {
    throw new CommandError(STATUS.usage, `HTTPS_PROXY: ${messageOf(error)}`);
  }
}

/** Connects to the first root proxy that answers, runs with the channel, and closes. */
export async function withRootProxy<T>(config: ClientConfig, run: (channel: GrpcChannel) => Promise<T>): Promise<T> {
  const tls = openIdentity(config);
  const channel = new GrpcChannel({
    address: rootProxies(config),
    proxy: proxyTo(config.root[0] ?? ''),
    tls,
    serverName: config.domain,
    timeoutMs: config.timeoutMs,
    maxMessageBytes: MAX_ANSWER_BYTES,
  });
  try {
    await withProgress('connecting to a root proxy', channel.connect());
    return await withProgress('waiting for a root proxy', run(channel));
  } catch (error) {
    throw explained(error);
  } finally {
    channel.close();
    tls.close();
  }
}

/** Asks for the names of nodes and root proxies, and keeps them. Rejects with a CommandError. */
export async function learnNames(config: ClientConfig): Promise<Names> {
  return withRootProxy(config, async (root) =>
    keepNames(config.identityDir, await root.unary(AccessService.listNodes, { leaf: '' }, config.timeoutMs)),
  );
}

/** What to do where the port or the certificate is the wrong one; empty for other answers. */
export function remedyOf({ code }: StatusError): string {
  if (code === UNIMPLEMENTED) return 'is this the public port of a root proxy (listen, 7200)?';
  return code === PERMISSION_DENIED ? 'log in again: xylem login' : '';
}

export function explained(error: unknown): unknown {
  if (error instanceof ConnectError) {
    return new CommandError(STATUS.unavailable, `${error.message}; try: xylem doctor`, { cause: error });
  }
  return error instanceof StatusError ? refusal('the root proxy', error, remedyOf(error)) : error;
}
