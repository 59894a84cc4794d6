import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { start as startProxy } from '@xylem/root-proxy';
import type { ProxyConfig } from '@xylem/root-proxy/config';
import type { RunningService } from '@xylem/service';

export type RenewalObstacle = 'revoked' | 'away' | 'stranded';

export interface OwnProxyDeps {
  readonly config: ProxyConfig;
  /** Asks the registry whether the root proxy's identity can no longer be renewed without an administrator, and why. */
  readonly findObstacle: () => Promise<RenewalObstacle | undefined>;
  /** Reports whether the certificate on disk expired too long ago to be renewed, or predates a change of the CA. */
  readonly isOutdated: () => boolean;
  /** Enrols the root proxy with a new key. */
  readonly enrol: () => Promise<void>;
  readonly note: (text: string) => void;
}

const OUTCOMES: Readonly<Record<RenewalObstacle, string>> = {
  revoked: 'was revoked and has joined again with a new key; the old key stays revoked',
  away: 'was off for too long to renew its certificate, and has joined again with a new key',
  stranded: 'had a certificate from a distrusted root, and has joined again with a new key',
};

const POLL_MS = 1_000;
/** Delay before querying the registry again if the root proxy has not recovered. */
const RETRY_MS = 5_000;

/**
 * Runs the root proxy of `xylem server`, and enrols it again whenever it cannot renew. The old key stays invalid.
 * Enrolling again grants no additional privileges, because this process already holds the CA key.
 */
export async function runOwnProxy(deps: OwnProxyDeps): Promise<RunningService> {
  const { config, findObstacle, isOutdated, enrol, note } = deps;
  const enrolIfNeeded = async (): Promise<RenewalObstacle | undefined> => {
    const obstacle = await findObstacle();
    if (obstacle === undefined) return undefined;
    await enrol();
    note(`root proxy ${config.id} ${OUTCOMES[obstacle]}\n`);
    return obstacle;
  };
  await enrolIfNeeded();
  let proxy: Awaited<ReturnType<typeof startProxy>> | undefined = await startProxy(config);

  const recover = async (): Promise<boolean> => {
    if (proxy !== undefined) {
      const obstacle = await enrolIfNeeded();
      // The running root proxy finds the new certificate in its directory.
      if (obstacle !== 'revoked') return obstacle !== undefined;
      // A restart drops the user sessions that were issued to the revoked identity.
      const revoked = proxy;
      proxy = undefined;
      await revoked.stop();
    }
    proxy = await startProxy(config);
    return true;
  };
  const stopping = new AbortController();
  const pause = (ms: number): Promise<boolean> => sleep(ms, true, { signal: stopping.signal }).catch(() => false);
  const watch = async (): Promise<void> => {
    while (await pause(POLL_MS)) {
      // The registry closes the session of a revoked root proxy, but a session outlasts a suspension or a distrust.
      if (proxy?.status().registry.state === 'connected' && !isOutdated()) continue;
      const isRecovered = await recover().catch((error: unknown) => {
        note(`root proxy ${config.id} is not registered and could not be restored: ${errorMessage(error)}; retrying\n`);
        return false;
      });
      if (!isRecovered) await pause(RETRY_MS);
    }
  };
  const watching = watch();
  return {
    async stop() {
      stopping.abort();
      await watching;
      await proxy?.stop();
    },
  };
}
