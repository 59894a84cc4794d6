import { TRUST_KEY, decodeTrust, encodeRecord, firstTrust, unchanged, makeRoot } from '@xylem/trust/pki';
import type { TrustRecord } from '@xylem/trust/pki';
import { awaitStore } from '../state/await-store.ts';
import type { AuthorityStore } from '../state/registry-store.ts';
import { assertNoEarlierAuthority } from '../state/ca-marker.ts';

/**
 * The trust of the domain, as soon as the store answers. Rejects with an OperatingError when it does not for a minute.
 *
 * @param dataDir Searched for traces of an earlier CA. undefined with an external CA, whose store has records but no CA.
 * @param onAwaited Told once, when the store does not answer at first.
 */
export async function awaitTrust(
  store: AuthorityStore,
  domain: string,
  dataDir: string | undefined,
  onAwaited: (detail: string) => void,
): Promise<TrustRecord> {
  return awaitStore(() => settleTrust(store, domain, dataDir), onAwaited);
}

/** What the store says, or, in a store without any, a new root. Of registries that start at once, one makes it. */
async function settleTrust(store: AuthorityStore, domain: string, dataDir: string | undefined): Promise<TrustRecord> {
  const read = await store.read(TRUST_KEY, decodeTrust);
  if (read.record !== undefined) return read.record;
  if (dataDir !== undefined) await assertNoEarlierAuthority(store, dataDir);
  const trust = firstTrust(await makeRoot(domain));
  const put = { type: 'put' as const, key: TRUST_KEY, value: encodeRecord(trust), lease: 0n };
  return (await store.commit({ compares: [unchanged(read)], steps: [put] }))
    ? trust
    : settleTrust(store, domain, dataDir);
}
