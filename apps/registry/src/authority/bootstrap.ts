import { setTimeout as sleep } from 'node:timers/promises';
import { TRUST_KEY, decodeTrust, encodeRecord, firstTrust, unchanged, makeRoot } from '@xylem/trust';
import type { TrustRecord } from '@xylem/trust';
import { OperatingError } from '@xylem/service';
import { StoreDownError } from './store.ts';
import type { AuthorityStore } from './store.ts';

/** How long a start waits for a store that says who the authority is. */
const STORE_WAIT_MS = 60_000;
const STORE_RETRY_MS = 500;

/**
 * The trust of the domain, as soon as the store answers. Rejects with an OperatingError when it does not for a minute.
 *
 * @param onAwaited Told once, when the store does not answer at first.
 */
export async function awaitTrust(
  store: AuthorityStore,
  domain: string,
  onAwaited: (detail: string) => void,
): Promise<TrustRecord> {
  const deadline = performance.now() + STORE_WAIT_MS;
  for (let told = false; ; told = true) {
    try {
      return await settleTrust(store, domain);
    } catch (error) {
      if (!(error instanceof StoreDownError)) throw error;
      if (performance.now() > deadline) {
        const remedy = 'start the store or correct store.endpoints';
        throw new OperatingError(`${error.message}; it has the key of the certificate authority; ${remedy}`);
      }
      if (!told) onAwaited(error.message);
    }
    await sleep(STORE_RETRY_MS);
  }
}

/** What the store says, or, in a store without any, a new root. Of registries that start at once, one makes it. */
async function settleTrust(store: AuthorityStore, domain: string): Promise<TrustRecord> {
  const read = await store.read(TRUST_KEY, decodeTrust);
  if (read.record !== undefined) return read.record;
  const trust = firstTrust(await makeRoot(domain));
  const put = { type: 'put' as const, key: TRUST_KEY, value: encodeRecord(trust), lease: 0n };
  return (await store.commit({ compares: [unchanged(read)], steps: [put] })) ? trust : settleTrust(store, domain);
}
