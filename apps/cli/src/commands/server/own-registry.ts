/** The registry process of `xylem server`. Only this process opens the store, which contains the CA key. */
import { once } from 'node:events';
import { chmodSync, rmSync } from 'node:fs';
import { Socket, createServer } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { isCredentialProblem } from '@xylem/api';
import { errorMessage, foldCase } from '@xylem/base';
import { formatHostPort } from '@xylem/net';
import { decodeIdentity, identityKey } from '@xylem/pki';
import { serviceStopSignals } from '@xylem/platform';
import { start as startRegistry, tuneHeapForStore } from '@xylem/registry';
import type { RunningRegistry } from '@xylem/registry';
import type { RegistrySettings } from '@xylem/registry/config';
import { EXIT, runService } from '@xylem/service';
import { AdminService, admin } from '@xylem/wire/admin';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { readControlMessage, writeControlMessage } from '@xylem/client/background/control';
import { readServiceSetting } from '@xylem/client/admin/admin-route';
import { disableProgress } from '@xylem/client/terminal/progress';
import { serverFiles } from '../../shared/server-files/files.ts';
import type { ServerFiles } from '../../shared/server-files/files.ts';
import { NO_TIMEOUT_MS, REGISTRY_STOP_MS, requestSchema } from './messages.ts';
import type { JoinCause, ServerRequest, ServerResponse } from './messages.ts';
import { loadOwnRegistry, localAddressOf, serverAdminFlags } from '../../shared/server-files/settings.ts';
import { rotateProxyAudit, shareProxyFiles } from './shared-files.ts';

interface OwnRegistry {
  readonly registry: RunningRegistry;
  readonly settings: RegistrySettings;
  readonly files: ServerFiles;
  /** The root proxy's name. It is read from the configuration, so that the root proxy cannot request another name. */
  readonly proxy: string;
}

const INHERITED_SOCKET = 3;
const TOKEN_TTL_S = 60;
/** Time allowed for the root proxy to start and renew its certificate before the `authority.absenceMs` period ends. */
const RENEWAL_MARGIN_MS = 60_000;
/** Pause after issuing a join token, so that a compromised root proxy cannot fill the store with tokens. */
const REQUEST_PAUSE_MS = 200;

/**
 * @param path The socket on which to wait for a root proxy that runs under another account. If omitted, the root proxy
 * is the parent process.
 */
export async function runOwnRegistry([directory = '', path]: readonly string[]): Promise<void> {
  disableProgress();
  // Ignore stop signals: Ctrl-C reaches both processes, and the root proxy needs the registry while it drains.
  for (const signal of serviceStopSignals()) process.on(signal, () => undefined);
  const files = serverFiles(directory);
  const socket = path === undefined ? new Socket({ fd: INHERITED_SOCKET }) : await acceptOne(path);
  socket
    .on('error', () => undefined)
    .on('close', () => process.exit(EXIT.operating))
    .resume();
  process.once('exit', (status) => writeControlMessage(socket, status));
  const stop = Promise.withResolvers<void>();
  await runService({
    name: 'xylem server',
    load: () => loadOwnRegistry(files),
    async start(settings) {
      for (const file of path === undefined ? [] : shareProxyFiles(files))
        process.stderr.write(
          `xylem server: warning: the root proxy can read ${file}; to prevent that, run xylem server, and then restart the service\n`,
        );
      const proxy = foldCase(readServiceSetting(files.proxy, ['id']) ?? '');
      tuneHeapForStore(settings);
      const registry = await startRegistry(settings);
      await registry.ready();
      void serve(socket, { registry, settings, files, proxy }).then(stop.resolve);
      return registry;
    },
    isConfiguration: isCredentialProblem,
    stopWanted: stop.promise,
    stopDeadlineMs: () => REGISTRY_STOP_MS,
  });
}

async function acceptOne(path: string): Promise<Socket> {
  rmSync(path, { force: true });
  const server = createServer().listen(path, () => chmodSync(path, 0o660));
  const [socket] = (await once(server, 'connection')) as [Socket];
  server.close();
  return socket;
}

/** Resolves when the root proxy asks the registry to stop. */
async function serve(socket: Socket, own: OwnRegistry): Promise<void> {
  writeControlMessage(socket, 'ready');
  for (;;) {
    const { data: request } = requestSchema.safeParse(await readControlMessage(socket, NO_TIMEOUT_MS));
    if (request === undefined) process.exit(EXIT.operating);
    if (request.kind === 'stop') return;
    const response = await respond(request, own).catch((error: unknown) => ({ error: errorMessage(error) }));
    writeControlMessage(socket, response);
    if (socket.writableNeedDrain) process.exit(EXIT.operating);
    if ('join' in response) await delay(REQUEST_PAUSE_MS);
  }
}

async function respond(request: Exclude<ServerRequest, { kind: 'stop' }>, own: OwnRegistry): Promise<ServerResponse> {
  const { settings, files, proxy: name } = own;
  if (request.kind === 'locate') return { enrol: formatHostPort(localAddressOf(settings.enrol.listen)) };
  if (request.kind === 'rotate-audit') rotateProxyAudit(files, request.suffix);
  if (request.kind === 'remove-audit') rmSync(`${files.proxyAudit}${request.suffix}`, { force: true });
  if (request.kind === 'check' && own.registry.authority.isExpired) return { isCaExpired: true };
  const cause = request.kind === 'check' ? await findJoinCause(request, own) : undefined;
  if (cause === undefined) return {};
  const { token } = await withRegistry(serverAdminFlags(settings, files), ({ channel, deadlineMs }) => {
    const wanted = { role: admin.Role.ROLE_PROXY, leaf: '', name, ttlSeconds: TOKEN_TTL_S };
    return channel.unary(AdminService.addToken, wanted, deadlineMs);
  });
  return { join: { cause, token, address: localAddressOf(settings.enrol.listen) } };
}

/** Returns why the root proxy's identity cannot be renewed without an administrator, or undefined if it can. */
async function findJoinCause(
  { certificate, isRegistered }: Extract<ServerRequest, { kind: 'check' }>,
  { registry, settings, files, proxy }: OwnRegistry,
): Promise<JoinCause | undefined> {
  if (certificate === undefined) return 'new';
  const [{ store, keyring }, { absenceMs }] = [registry.authority, settings.authority];
  // If the root proxy is registered, it has not been revoked, because revocation closes its session. However, a session
  // can stay open while the machine is suspended or a CA is distrusted, so still check an outdated certificate.
  const isOutdated =
    Date.now() > certificate.notAfterMs + absenceMs || certificate.trustGeneration < keyring.trust.generation;
  if (isRegistered && !isOutdated) return undefined;
  const name = `proxy/${proxy}`;
  // Read the record directly, because the list of identities omits removed ones.
  const { record } = await store.read(identityKey(name), decodeIdentity);
  if (record?.revoked !== undefined) return 'revoked';
  // Use the later expiry. The record is newer than the certificate on disk if the disk is full, and older after a
  // restore.
  const expiredMs = Date.now() - Math.max(certificate.notAfterMs, record?.notAfterMs ?? 0);
  // Allow no grace period without a record, because the registry may then refuse any expired certificate.
  const isRecorded = record !== undefined && record.generation > 0;
  const graceMs = isRecorded ? Math.max(0, absenceMs - RENEWAL_MARGIN_MS) : 0;
  if (expiredMs > graceMs) return 'away';
  if (!isRecorded || keyring.trust.roots.some(({ fingerprint }) => fingerprint === record.root)) return undefined;
  const { lagging } = await withRegistry(serverAdminFlags(settings, files), ({ channel, deadlineMs }) =>
    channel.unary(AdminService.getAuthority, {}, deadlineMs),
  );
  return lagging.some(({ identity, outcome }) => identity === name && outcome === 'no-handover')
    ? 'stranded'
    : undefined;
}
