/** The main process of `xylem server`. It runs the root proxy, and keeps a registry running beside it. */
import { extname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { joinByToken } from '@xylem/api';
import type { AuditDirectoryOwner } from '@xylem/audit';
import { errorMessage } from '@xylem/base';
import { setMemoryAside } from '@xylem/connection';
import { parseFullJoinToken, readIdentityMetadata } from '@xylem/pki';
import type { IdentityMetadata } from '@xylem/pki';
import { start as startProxy } from '@xylem/root-proxy';
import type { RunningProxy } from '@xylem/root-proxy';
import type { ProxyConfig } from '@xylem/root-proxy/config';
import type { RunningService } from '@xylem/service';
import type { Note } from '@xylem/client/terminal/terminal';
import type { ServerFiles } from '../../shared/server-files/files.ts';
import type { JoinCause } from './messages.ts';
import type { RegistryLink } from './registry-link.ts';

export interface OwnProxyDeps {
  readonly config: ProxyConfig;
  readonly files: ServerFiles;
  /** The link to the registry, which must already be running. */
  readonly registry: RegistryLink;
  readonly hasOwnAccount: boolean;
  readonly note: Note;
}

const OUTCOMES: Readonly<Record<Exclude<JoinCause, 'new'>, string>> = {
  revoked: 'was revoked and has joined again with a new key; the old key stays revoked',
  away: 'was off for too long to renew its certificate, and has joined again with a new key',
  stranded: 'had a certificate from a distrusted or expired root, and has joined again with a new key',
};

/** Memory reserved for the registry, which shares the machine or container with the root proxy. */
const REGISTRY_MIB = 128;
const POLL_MS = 1_000;
/** Delay before the next attempt if the registry or the root proxy has not recovered. */
const RETRY_MS = 5_000;

/**
 * Runs the root proxy, and re-enrols it with a new key whenever its certificate cannot be renewed. The old key stays
 * invalid.
 */
export async function runOwnProxy(deps: OwnProxyDeps): Promise<RunningService> {
  const { config, registry, note } = deps;
  if (config.memoryLimitMb === undefined) setMemoryAside(REGISTRY_MIB);
  const start = async (): Promise<RunningProxy> => {
    const { enrol } = config.registries.length === 1 ? await registry.ask({ kind: 'locate' }) : {};
    const identity = { ...config.identity, ...(enrol !== undefined && { enrol: config.identity.enrol ?? [enrol] }) };
    return startProxy({ ...config, identity }, { auditOwner: delegateAuditFiles(deps) });
  };
  // Keep the registry running, because only it can replace an expired CA. It logs the remedy.
  while ((await registry.supervise(() => enrolIfNeeded(deps, false))) === 'ca-expired') await sleep(POLL_MS);
  let proxy: RunningProxy | undefined = await registry.supervise(start);

  const stopping = new AbortController();
  let restarted: Promise<void> | undefined;
  const restart = async (): Promise<void> => {
    const previous = proxy;
    proxy = undefined;
    await previous?.stop();
    proxy = await start();
  };
  let wasOnHold = false;
  const recover = async (): Promise<void> => {
    // After a hold, register again: agents refuse a registration that is older than the last one of the original.
    const isOnHold = proxy?.status().isOnHold === true;
    if (wasOnHold && !isOnHold && proxy !== undefined) await (restarted = restart());
    wasOnHold = isOnHold;
    const cause = await enrolIfNeeded(deps, proxy?.status().registry.state === 'connected');
    // A running root proxy loads its new certificate automatically, but only a restart drops the sessions of a revoked
    // identity.
    if ((cause === 'revoked' || proxy === undefined) && !stopping.signal.aborted) await (restarted = restart());
  };
  const pause = (ms: number): Promise<boolean> => sleep(ms, true, { signal: stopping.signal }).catch(() => false);
  const retry = (what: string, error: unknown): Promise<boolean> => {
    if (!stopping.signal.aborted) note(`${what}: ${errorMessage(error)}; retrying\n`);
    return pause(RETRY_MS);
  };
  const watch = async (): Promise<void> => {
    while (await pause(POLL_MS)) {
      const what = `root proxy ${config.id} is not registered and could not be restored`;
      await recover().catch((error: unknown) => registry.isReady && retry(what, error));
      if (!stopping.signal.aborted) await registry.start().catch((error: unknown) => retry('xylem server', error));
    }
  };
  void watch();
  return {
    async stop() {
      stopping.abort();
      await restarted?.catch(() => undefined);
      await proxy?.stop();
      await registry.stop();
    },
  };
}

async function enrolIfNeeded(deps: OwnProxyDeps, isRegistered: boolean): Promise<JoinCause | 'ca-expired' | undefined> {
  const { config, files, registry, note } = deps;
  const { join, isCaExpired } = await registry.ask({
    kind: 'check',
    isRegistered,
    certificate: readCertificate(files),
  });
  if (isCaExpired === true) return 'ca-expired';
  if (join === undefined) return undefined;
  const line = parseFullJoinToken(join.token);
  if (line === undefined) throw new Error('the registry returned no valid join token for the built-in root proxy');
  const { token, domain } = line;
  const as = { role: 'proxy', name: config.id } as const;
  await joinByToken({ directory: files.proxyIdentity, addresses: [join.address], domain, token, as });
  if (join.cause !== 'new') note(`root proxy ${config.id} ${OUTCOMES[join.cause]}\n`);
  return join.cause;
}

/** If the identity is unreadable, returns values that prevent a new join. The root proxy reports the error itself. */
function readCertificate(files: ServerFiles): Pick<IdentityMetadata, 'notAfterMs' | 'trustGeneration'> | undefined {
  try {
    return readIdentityMetadata(files.proxyIdentity);
  } catch {
    return { notAfterMs: Number.MAX_SAFE_INTEGER, trustGeneration: Number.MAX_SAFE_INTEGER };
  }
}

function delegateAuditFiles({ config, files, registry, hasOwnAccount }: OwnProxyDeps): AuditDirectoryOwner | undefined {
  if (!hasOwnAccount || config.audit.file !== files.proxyAudit) return undefined;
  return {
    rotate: (rotated) => registry.ask({ kind: 'rotate-audit', suffix: extname(rotated) }),
    remove: (rotated) => registry.ask({ kind: 'remove-audit', suffix: extname(rotated) }),
  };
}
