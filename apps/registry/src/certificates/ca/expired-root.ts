/**
 * Reports an expired root CA, and replaces it when the local administrator asks. The replacement strands every machine,
 * so it is never automatic: the cause may be a wrong clock.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCode, errorMessage } from '@xylem/base';
import { EXPIRED_ROOT_REMEDY, REPLACE_ROOT_FILE, activeRoot, describeExpiredRoot } from '@xylem/pki';
import { EVENT, METRIC } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { getRegistryDataDir } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import type { Keyring } from './keyring.ts';
import { ADMIN_PREFIX, getAdminDirectory } from './own-identity.ts';
import type { CaRotation } from './rotation.ts';

const POLL_MS = 1_000;
const REPORT_INTERVAL_MS = 60_000;

/** Returns a function that ends the watch. */
export function watchRootExpiry(
  settings: RegistrySettings,
  { log, metrics }: Telemetry,
  keyring: Keyring,
  rotation: CaRotation,
): () => void {
  const file = join(getAdminDirectory(getRegistryDataDir(settings)), REPLACE_ROOT_FILE);
  let reportAt = 0;
  let isChecking = false;
  const check = async (): Promise<void> => {
    const root = activeRoot(keyring.trust);
    if (isChecking || Date.now() <= root.notAfterMs) return;
    if (performance.now() >= reportAt) {
      reportAt = performance.now() + REPORT_INTERVAL_MS;
      log.error(EVENT.authorityExpired, { detail: describeExpiredRoot(root), remedy: EXPIRED_ROOT_REMEDY });
    }
    isChecking = true;
    try {
      if ((await readFile(file, 'utf8')) === root.fingerprint)
        await rotation.replaceExpired(`user/${ADMIN_PREFIX}${settings.id}`);
    } catch (error) {
      if (errorCode(error) !== 'ENOENT') log.warn(EVENT.authorityFailed, { detail: errorMessage(error) });
    } finally {
      isChecking = false;
    }
  };
  metrics.observe(METRIC.caExpirySeconds, () => (activeRoot(keyring.trust).notAfterMs - Date.now()) / 1_000);
  const timer = setInterval(() => void check(), POLL_MS).unref();
  return () => clearInterval(timer);
}
