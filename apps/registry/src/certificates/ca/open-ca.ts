import { join } from 'node:path';
import type { AuditLog } from '@xylem/audit';
import { localHostFor, readHostPort } from '@xylem/net';
import { EVENT, METRIC } from '@xylem/service';
import type { Counter, Log, Telemetry } from '@xylem/service';
import type { RecordStore } from '@xylem/store';
import { findRestoreAdvice } from '../../backup/restore-advice.ts';
import { getRegistryDataDir } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import { migrateStore } from '../../store/migration/migrate.ts';
import { writeStamp } from '../../store/migration/stamp.ts';
import { awaitStore } from '../../store/await-store.ts';
import { getAdminDirectory } from './own-identity.ts';
import { CaService } from './ca-service.ts';
import type { CaEvent, CaServiceOptions } from './ca-service.ts';
import { storeRemedy } from '../../store/store-remedy.ts';

const MS_PER_SECOND = 1_000;
const DUPLICATE_IDENTITY_REMEDY =
  "if the machine was replaced, stop the old one; otherwise the identity's private key was copied: run xylem identities revoke, then join again";

/** Migrates the store if necessary and opens the CA service. See `CaService.open`. */
export async function openCaService(
  settings: RegistrySettings,
  recordStore: RecordStore,
  store: CaServiceOptions['store'],
  audit: AuditLog,
  telemetry: Telemetry,
): Promise<CaService> {
  const duplicates = telemetry.metrics.counter(METRIC.rivalIdentities);
  const onAwaited = (detail: string): void => logCaEvent(telemetry.log, duplicates, { kind: 'store-awaited', detail });
  const dataDir = getRegistryDataDir(settings);
  const authorityDir = settings.authority.dir ?? join(dataDir, 'authority');
  const migration = { store: recordStore, records: store, dataDir, authorityDir, log: telemetry.log };
  await awaitStore(() => migrateStore(migration), onAwaited);
  const caService = await CaService.open({
    findBackup: () => findRestoreAdvice(settings),
    domain: settings.domain,
    registry: settings.id,
    adminDirectory: getAdminDirectory(dataDir),
    enrolHost: localHostFor(readHostPort(settings.enrol.listen).host),
    hasExternalCa: settings.tls !== undefined,
    certificateTtlMs: settings.authority.certificateTtlMs,
    userTtlMs: settings.authority.userTtlMs,
    absenceMs: settings.authority.absenceMs,
    store,
    audit,
    onEvent: (event) => logCaEvent(telemetry.log, duplicates, event),
  });
  await awaitStore(() => writeStamp(store, recordStore.name), onAwaited);
  if (settings.tls !== undefined) return caService;
  telemetry.metrics.observe(METRIC.certificateExpirySeconds, () => (caService.notAfterMs - Date.now()) / MS_PER_SECOND);
  return caService;
}

function logCaEvent(log: Log, duplicates: Counter, event: CaEvent): void {
  switch (event.kind) {
    case 'store-awaited':
      return log.error(EVENT.storeUnreachable, { detail: event.detail, remedy: storeRemedy(event.detail) });
    case 'renewed':
      return log.info(EVENT.authorityRenewed, { notAfter: new Date(event.notAfterMs).toISOString() });
    case 'trust-changed':
      return log.info(EVENT.authorityTrustChanged, { phase: event.phase, generation: event.generation });
    case 'rivals':
      duplicates.add();
      return log.error(EVENT.identityRivals, { ...event.duplicates, remedy: DUPLICATE_IDENTITY_REMEDY });
    case 'tending-failed':
      return log.warn(EVENT.authorityFailed, { detail: event.detail });
  }
}
