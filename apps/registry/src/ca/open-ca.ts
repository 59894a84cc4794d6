import { join } from 'node:path';
import type { AuditLog } from '@xylem/trust/audit';
import type { EnrolmentAddress } from '@xylem/trust/pki';
import { parseHostPort } from '@xylem/net';
import { reachableHost, EVENT, METRIC } from '@xylem/service';
import type { Counter, Log, Telemetry } from '@xylem/service';
import type { RecordStore } from '@xylem/store';
import { dataDirOf } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import { migrateStore } from '../migration/migrate.ts';
import { writeStamp } from '../migration/stamp.ts';
import { awaitStore } from '../state/await-store.ts';
import { adminDirectoryOf } from './own-identity.ts';
import { AuthorityPlane } from './ca-service.ts';
import type { PlaneNews, PlaneOptions } from './ca-service.ts';

const MS_PER_SECOND = 1_000;
const RIVALS_REMEDY =
  'if the machine was replaced, stop the old one; otherwise its key was copied: run xylem identities revoke, then join again';

/** Migrates the store if necessary and opens the CA service. See `AuthorityPlane.open`. */
export async function openPlane(
  settings: RegistrySettings,
  recordStore: RecordStore,
  store: PlaneOptions['store'],
  audit: AuditLog,
  telemetry: Telemetry,
): Promise<AuthorityPlane> {
  const rivals = [METRIC.rivalIdentities, METRIC.clonedIdentities].map((name) => telemetry.metrics.counter(name));
  const onAwaited = (detail: string): void => logNews(telemetry.log, rivals, { kind: 'store-awaited', detail });
  const dataDir = dataDirOf(settings);
  const authorityDir = settings.authority.dir ?? join(dataDir, 'authority');
  const migration = { store: recordStore, records: store, dataDir, authorityDir, log: telemetry.log };
  await awaitStore(() => migrateStore(migration), onAwaited);
  const plane = await AuthorityPlane.open({
    domain: settings.domain,
    registry: settings.id,
    adminDirectory: adminDirectoryOf(dataDir),
    hasExternalCa: settings.tls !== undefined,
    certificateTtlMs: settings.authority.certificateTtlMs,
    userTtlMs: settings.authority.userTtlMs,
    absenceMs: settings.authority.absenceMs,
    store,
    audit,
    addressFor: (role, enrolPort) => (role === 'agent' ? rootOf(settings) : enrolmentOf(settings, enrolPort)),
    onNews: (news) => logNews(telemetry.log, rivals, news),
  });
  await awaitStore(() => writeStamp(store, recordStore.name), onAwaited);
  if (settings.tls !== undefined) return plane;
  telemetry.metrics.observe(METRIC.certificateExpirySeconds, () => (plane.notAfterMs - Date.now()) / MS_PER_SECOND);
  return plane;
}

/** Returns the address that agents and users connect to, if it is configured. */
function rootOf({ root }: RegistrySettings): EnrolmentAddress | undefined {
  return root === undefined ? undefined : parseHostPort(root);
}

/** Returns the address at which root proxies reach the enrolment listener. */
function enrolmentOf({ enrol: { listen, advertise } }: RegistrySettings, port: number): EnrolmentAddress | undefined {
  return advertise === undefined ? { host: reachableHost(listen), port } : parseHostPort(advertise);
}

function logNews(log: Log, rivals: readonly Counter[], news: PlaneNews): void {
  switch (news.kind) {
    case 'store-awaited':
      return log.error(EVENT.storeUnreachable, { detail: news.detail, remedy: 'start the store' });
    case 'renewed':
      return log.info(EVENT.authorityRenewed, { notAfter: new Date(news.notAfterMs).toISOString() });
    case 'trust-changed':
      return log.info(EVENT.authorityTrustChanged, { phase: news.phase, generation: news.generation });
    case 'rivals':
      for (const counter of rivals) counter.add();
      log.error(EVENT.identityLocked, { ...news.rivals, locked: false, remedy: RIVALS_REMEDY });
      return log.error(EVENT.identityRivals, { ...news.rivals, remedy: RIVALS_REMEDY });
    case 'tending-failed':
      return log.warn(EVENT.authorityFailed, { detail: news.detail });
  }
}
