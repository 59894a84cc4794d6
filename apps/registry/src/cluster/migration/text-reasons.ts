/** Adds a code to the records that have their reason only as text. Never change the texts here. */
import { IDENTITIES_PREFIX, INVENTORY_PREFIX, decodeIdentity, encodeRecord } from '@xylem/pki';
import type { TransactionPlan } from '@xylem/pki';
import { ACME_KEYS, decodeAcmeFailures } from '../../certificates/web/acme/records.ts';
import type { AcmeFailure } from '../../certificates/web/acme/records.ts';
import { EPHEMERAL_REMOVAL_CODE } from '../../machines/fleet/sweeper.ts';
import { decodeInventoryEntry } from '../../machines/inventory/inventory.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite } from '../../store/transaction.ts';

const EPHEMERAL_REMOVAL = 'the ephemeral device was offline';
const AGENT_STOP = 'the agent was stopped';

export async function planReasonCodes(store: RegistryStore): Promise<readonly TransactionPlan[]> {
  const backoff = await store.read(ACME_KEYS.backoff, String);
  const reads = [
    ...(await store.list(IDENTITIES_PREFIX, convertIdentity)),
    ...(await store.list(INVENTORY_PREFIX, convertInventoryEntry)),
    { ...backoff, record: convertAcmeFailures(backoff.record ?? '') },
  ];
  return reads.filter(({ record }) => record !== undefined).map((read) => planWrite(read, read.record));
}

function convertIdentity(text: string): string | undefined {
  const record = text.includes(EPHEMERAL_REMOVAL) ? decodeIdentity(text) : undefined;
  if (record?.revoked?.reason !== EPHEMERAL_REMOVAL || record.revoked.code !== undefined) return undefined;
  return encodeRecord({ ...record, revoked: { ...record.revoked, code: EPHEMERAL_REMOVAL_CODE } });
}

function convertInventoryEntry(text: string): string | undefined {
  const entry = text.includes(AGENT_STOP) ? decodeInventoryEntry(text) : undefined;
  if (entry?.detail !== AGENT_STOP || entry.presence !== undefined) return undefined;
  return JSON.stringify({ ...entry, presence: { distance: 0, isMetered: false, wasStopped: true } });
}

/** Other failures stay without `isRateLimited`, because they may have had a Retry-After that was not stored. */
function convertAcmeFailures(text: string): string | undefined {
  const failures = decodeAcmeFailures(text) ?? [];
  const lacksCode = ({ detail, isRateLimited }: AcmeFailure): boolean =>
    isRateLimited === undefined &&
    (detail.endsWith('(rateLimited)') || detail.endsWith('deferred to stay within the ACME rate limit'));
  if (!failures.some(lacksCode)) return undefined;
  return JSON.stringify({
    failures: failures.map((each) => (lacksCode(each) ? { ...each, isRateLimited: true } : each)),
  });
}
