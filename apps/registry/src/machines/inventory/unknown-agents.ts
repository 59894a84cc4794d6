/**
 * Lists the agents that joined after the restored backup was taken. Their certificates are valid, so root proxies serve
 * them, and an administrator must be able to see and revoke them.
 */
import { MEMBERSHIP_PREFIX, decodeClaim, parseKey } from '@xylem/discovery';
import {
  AUTHORITY_PREFIX,
  IDENTITIES_PREFIX,
  MAX_CREDENTIAL_LIFETIME_MS,
  createUnknownIdentity,
  encodeRecord,
  identityKey,
} from '@xylem/pki';
import { isShareSite } from '@xylem/policy';
import type { RegistryStore } from '../../store/registry-store.ts';

/** A marker key that exists for as long as a certificate from before the last restore can be valid. */
export const RECENT_RESTORE_KEY = `${AUTHORITY_PREFIX}recent-restore`;
/**
 * The lifetime assumed for a certificate of which the store has no record. It equals the default `certificateTtlMs`.
 */
export const ASSUMED_CERTIFICATE_TTL_MS = 3_600_000;
/** Limit on the records that rest only on a root proxy's word. An agent's renewal turns its record into a normal one. */
const MAX_UNKNOWN_AGENTS = 20_000;

const FIRST_SCAN_MS = 250;
const LAST_SCAN_MS = 600_000;

/**
 * Creates records for the unknown ones among agents that a root proxy has seen, if the store was recently restored.
 * Returns their identities. A record does not make any additional certificate valid. Rejects with a StoreDownError.
 */
export async function recordUnknownAgents(store: RegistryStore, seen: readonly string[]): Promise<ReadonlySet<string>> {
  const { mirror } = store;
  const recorded = new Set<string>();
  if (mirror.get(RECENT_RESTORE_KEY) === undefined) return recorded;
  const unknown = [...new Set(seen)].filter((identity) => mirror.get(identityKey(identity)) === undefined);
  if (unknown.length === 0) return recorded;
  const { length } = mirror.range(`${IDENTITIES_PREFIX}leaf/`).filter(({ value }) => value.includes('"issuedAtMs":0,'));
  for (const identity of unknown.slice(0, Math.max(0, MAX_UNKNOWN_AGENTS - length))) {
    const [key, nowMs] = [identityKey(identity), Date.now()];
    const times = {
      notAfterMs: nowMs + ASSUMED_CERTIFICATE_TTL_MS,
      latestExpiryMs: nowMs + MAX_CREDENTIAL_LIFETIME_MS,
    };
    const value = encodeRecord({ ...createUnknownIdentity(identity, 0), ...times });
    if (await store.commit({ compares: [{ key, modRevision: 0n }], steps: [{ type: 'put', key, value, lease: 0n }] }))
      recorded.add(identity);
  }
  return recorded;
}

/**
 * Scans the claims for unknown agents and records those agents. The scan repeats at growing intervals while root
 * proxies reconnect. Their own reports take minutes for a large fleet, and in release 0.8 omit the agents that stayed
 * connected during the restore. Returns a function that stops the scans.
 */
export function scanClaimsAfterRestore(store: RegistryStore): () => void {
  let timer: NodeJS.Timeout | undefined;
  let isStopped = false;
  const scan = async (): Promise<void> => {
    if (store.mirror.get(RECENT_RESTORE_KEY) === undefined) return;
    const seen = (await store.list(`${MEMBERSHIP_PREFIX}claims/`, decodeClaim)).flatMap(({ key, record }) => {
      const parsed = parseKey(key);
      if (parsed.kind !== 'claim' || record === undefined || isShareSite(parsed.claim.leaf)) return [];
      return `leaf/${parsed.claim.leaf}/agent/${record.agent}`;
    });
    await recordUnknownAgents(store, seen);
  };
  const schedule = (waitMs: number): void => {
    if (isStopped || waitMs > LAST_SCAN_MS) return;
    // If a scan fails, the next one or the agent's renewal creates the record.
    const run = (): Promise<void> => scan().catch(() => undefined);
    timer = setTimeout(() => void run().finally(() => schedule(waitMs * 1.5)), waitMs);
  };
  schedule(FIRST_SCAN_MS);
  return () => {
    isStopped = true;
    clearTimeout(timer);
  };
}
