import { join } from 'node:path';
import { SUPPORT_WINDOW, errorCode, errorMessage } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import type { GrpcChannel } from '@xylem/grpc';
import { clientTransport, ConnectError } from '@xylem/net';
import type { HttpProxy, TransportSelector } from '@xylem/net';
import { httpProxyFor } from '@xylem/service';
import { formatApproximateDuration } from '@xylem/status';
import { KeyFileError, describeExpiredRoot, fileTlsSource, findExpiredRoot, isFormat1Certificate } from '@xylem/pki';
import type { FileTlsSource, TlsFiles, TlsMaterial } from '@xylem/pki';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import { readDelegation } from '@xylem/api';
import type { ClientConfig } from '../profiles/config.ts';
import { CommandError, OverloadError, STATUS } from '../terminal/exit.ts';
import { CommandChannel } from './command-channel.ts';
import { cacheNames, readCachedNames } from './name-cache.ts';
import type { CachedNames } from './name-cache.ts';
import { commandFor } from '../profiles/profiles.ts';
import { withProgress } from '../terminal/progress.ts';
import { fromGrpcError } from './status-error.ts';
import { assertMayOpen } from '../profiles/delegated-login.ts';
import { loginFileExists } from '../profiles/client-file.ts';

/** gRPC status codes. UNIMPLEMENTED usually means that the address belongs to a different service. */
const PERMISSION_DENIED = 7;
const UNIMPLEMENTED = 12;
/** Node's code for the TLS alert with which an overloaded root proxy refuses a connection. */
const OVERLOAD_ALERT = 'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR';

/** The login in `directory` is missing or has expired. */
export class LoginRequiredError extends CommandError {
  readonly directory: string;

  constructor(directory: string, cause: string) {
    super(STATUS.denied, `${cause}; run: ${commandFor(directory, 'login')}`);
    this.directory = directory;
  }
}

export function identityFiles(directory: string): TlsFiles {
  return { ca: join(directory, 'ca.pem'), cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
}

/** Loads the user's credentials. Throws a CommandError if they are missing or expired. */
export function openIdentity(config: ClientConfig): FileTlsSource {
  const tls = readLogin(config);
  try {
    assertLoggedIn(tls, config.identityDir);
    return tls;
  } catch (error) {
    tls.close();
    throw error;
  }
}

function readLogin(config: ClientConfig): FileTlsSource {
  const directory = config.identityDir;
  assertMayOpen(directory);
  // Use getters, because the profile's directory can move between reloads.
  const files: TlsFiles = {
    get ca() {
      return identityFiles(config.identityDir).ca;
    },
    get cert() {
      return identityFiles(config.identityDir).cert;
    },
    get key() {
      return identityFiles(config.identityDir).key;
    },
  };
  if (!loginFileExists(files.cert)) {
    throw new LoginRequiredError(directory, `you are not logged in: no certificate in ${directory}`);
  }
  try {
    return fileTlsSource(files);
  } catch (error) {
    if (!(error instanceof KeyFileError)) throw error;
    throw new CommandError(
      STATUS.usage,
      `your login cannot be used: ${error.message}; run: ${commandFor(directory, 'login')}`,
      {
        cause: error,
      },
    );
  }
}

/** Logins whose certificate format has been checked. Parsing a certificate costs more than the rest of a warm dial. */
const currentFormatLogins = new WeakSet<TlsMaterial>();

/** Throws a LoginRequiredError if the login has expired or has a certificate of format 1. */
export function assertLoggedIn(tls: FileTlsSource, directory: string): void {
  const overMs = Date.now() - tls.notAfterMs();
  const material = tls.current();
  if (!currentFormatLogins.has(material) && isFormat1Certificate(material.cert)) {
    throw new LoginRequiredError(directory, 'your login was saved by an older version of xylem');
  }
  currentFormatLogins.add(material);
  if (overMs < 0) return;
  const { user } = readDelegation(directory) ?? {};
  if (user !== undefined)
    throw new CommandError(STATUS.denied, `this delegated login has expired; ask ${user} for another`);
  const root = findExpiredRoot(material.ca, Date.now());
  const cause =
    root === undefined
      ? ''
      : `, and ${describeExpiredRoot(root)} (to replace it, run on the server: xylem ca rotate --replace-expired)`;
  throw new LoginRequiredError(directory, `your login expired ${formatApproximateDuration(overMs)} ago${cause}`);
}

const LOOPBACK = /^(?:127\.|localhost:|\[::1\])/;

/**
 * Returns the root proxy addresses to try, in order: the configured ones, then the cached ones unless `--root` was
 * given.
 */
export function rootProxies({ root, isRootGiven, identityDir }: ClientConfig): readonly string[] {
  // `xylem server` advertises a loopback address, which is usable only if this client is on the same machine.
  const isBeside = root.some((address) => LOOPBACK.test(address));
  const known = isRootGiven ? [] : readCachedNames(identityDir).rootProxies;
  const others = known.filter((address) => !root.includes(address) && (isBeside || !LOOPBACK.test(address)));
  // Try each address twice, because a load balancer may route the second attempt to another root proxy.
  return [...root, ...root, ...others];
}

/** Returns the HTTP proxy to use for an address, if any. Throws a CommandError if HTTPS_PROXY is invalid. */
export function proxyTo(address: string): HttpProxy | undefined {
  try {
    return httpProxyFor(address);
  } catch (error) {
    throw new CommandError(STATUS.usage, `HTTPS_PROXY: ${errorMessage(error)}`);
  }
}

export function createChannel(
  config: ClientConfig,
  tls: FileTlsSource,
  transport: TransportSelector | undefined,
): GrpcChannel {
  return new CommandChannel({
    address: rootProxies(config),
    proxy: proxyTo(config.root[0] ?? ''),
    transport,
    tls,
    serverName: config.domain,
    timeoutMs: config.timeoutMs,
    maxMessageBytes: MAX_ANSWER_BYTES,
  });
}

/** Connects to the first reachable root proxy, calls `run` with the channel, and then closes it. */
export async function withRootProxy<T>(config: ClientConfig, run: (channel: GrpcChannel) => Promise<T>): Promise<T> {
  const tls = openIdentity(config);
  const channel = createChannel(config, tls, clientTransport());
  try {
    await withProgress('connecting to a root proxy', channel.connect());
    return await withProgress('waiting for a root proxy', run(channel));
  } catch (error) {
    throw toRootProxyError(error);
  } finally {
    channel.close();
    tls.close();
  }
}

/** Fetches the node names and root proxy addresses, and updates the cache. Rejects with a CommandError. */
export async function fetchNames(config: ClientConfig): Promise<CachedNames> {
  return withRootProxy(config, async (root) =>
    cacheNames(config, await root.unary(AccessService.listNodes, { leaf: '' }, config.timeoutMs)),
  );
}

/** Returns a remedy for errors caused by a wrong port or certificate, and an empty string for other errors. */
export function rootProxyRemedy({ code, reason = 'revoked' }: StatusError): string {
  if (code === UNIMPLEMENTED)
    return `check that the address is a root proxy's public port (listen, default 7200), and that its release is ${SUPPORT_WINDOW.servers} or later`;
  if (code !== PERMISSION_DENIED) return '';
  return reason === 'role' ? 'xylem whoami shows your login' : refusedLoginRemedy(reason);
}

/** Reports whether a root proxy refuses the login within `waitMs`. Rejects with a CommandError if there is no usable login. */
export async function isLoginRefused(
  config: ClientConfig,
  transport: TransportSelector,
  waitMs: number,
): Promise<boolean> {
  const tls = openIdentity(config);
  let channel: GrpcChannel | undefined;
  const timer = setTimeout(() => channel?.close(), waitMs);
  try {
    channel = createChannel(config, tls, transport);
    // Every release has this method. Naming any one site keeps the response small.
    await channel.unary(AccessService.listNodes, { leaf: 'none' }, waitMs);
    return false;
  } catch (error) {
    if (!(error instanceof StatusError)) throw error;
    return error.code === PERMISSION_DENIED && error.reason !== 'role';
  } finally {
    clearTimeout(timer);
    channel?.close();
    tls.close();
  }
}

/** Returns the remedy for a login that was refused with this code. */
export function refusedLoginRemedy(code: string | undefined): string {
  return code === 'deactivated'
    ? 'your account is disabled or was removed, so ask an administrator'
    : 'log in again: xylem login';
}

export function toRootProxyError(error: unknown): unknown {
  if (error instanceof ConnectError) {
    const { reason, address, cause } = error;
    if (reason === 'no-descriptors') return new OverloadError(error.message, { cause: error });
    if (errorCode(cause) === OVERLOAD_ALERT) {
      const text = `${address} refused the TLS handshake with an internal error, as a root proxy does when it is overloaded; try again later, or see its log for the cause`;
      return new OverloadError(text, { cause: error });
    }
    const remedy = reason === 'untrusted-ca' ? 'if the CA was rotated, run xylem login; otherwise try' : 'try';
    return new CommandError(STATUS.unavailable, `${error.message}; ${remedy}: xylem doctor`, { cause: error });
  }
  return error instanceof StatusError ? fromGrpcError('the root proxy', error, rootProxyRemedy(error)) : error;
}
