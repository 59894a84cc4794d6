import {
  TRUST_KEY,
  compareUnchanged,
  decodeTrust,
  planNewDeployment,
  createInitialTrust,
  createRootCa,
} from '@xylem/pki';
import type { TrustRecord } from '@xylem/pki';
import { awaitStore } from '../../store/await-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { assertNoEarlierCa } from '../../store/ca-marker.ts';
import type { CaTraces } from '../../store/ca-marker.ts';

/**
 * Loads or creates the CA record. Rejects with an OperatingError if the store is unreachable for a minute.
 *
 * @param traces Where to search for traces of an earlier CA.
 * @param onAwaited Called once if the first attempt to reach the store fails.
 */
export async function awaitTrust(
  store: RegistryStore,
  domain: string,
  traces: CaTraces,
  onAwaited: (detail: string) => void,
): Promise<TrustRecord> {
  return awaitStore(() => loadOrCreateTrust(store, domain, traces), onAwaited);
}

/** Reads the CA record, creating it if it is missing. If registries start concurrently, only one creates it. */
async function loadOrCreateTrust(store: RegistryStore, domain: string, traces: CaTraces): Promise<TrustRecord> {
  const read = await store.read(TRUST_KEY, decodeTrust);
  if (read.record !== undefined) return read.record;
  await assertNoEarlierCa(store, traces);
  const trust = createInitialTrust(await createRootCa(domain));
  return (await store.commit({ compares: [compareUnchanged(read)], steps: planNewDeployment(trust) }))
    ? trust
    : loadOrCreateTrust(store, domain, traces);
}
