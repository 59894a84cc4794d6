import { isRecord, parseJson } from '@xylem/base';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import type { Labels } from '@xylem/policy/labels';
import type {
  IdentityRecord,
  IdentityRevocation,
  JoinRole,
  Lineage,
  RevocationRecord,
  RotationPhase,
  TokenRecord,
  TokenUse,
  TrustRecord,
  TrustRoot,
} from './types.ts';
import { loginRevocationName } from './store-keys.ts';

// Records are stored as JSON. Decoders validate the fields they need and ignore the rest, so that an older replica can
// read a newer one's records. They return undefined for invalid input.

export function encodeRecord(record: TokenRecord | IdentityRecord | RevocationRecord | TrustRecord): string {
  if (!('hash' in record) || (record.sources ?? record.labels ?? findBoundSite(record)) === undefined)
    return JSON.stringify(record);
  // Older registries cannot enforce source ranges, apply labels or bind a root proxy to a site, so such a token is
  // stored in a form that older registries treat as expired.
  const { sources = { ranges: [] }, labels, expiresAtMs, ...rest } = record;
  return JSON.stringify({
    ...rest,
    expiresAtMs: 0,
    restricted: { ...sources, expiresAtMs, labels: labels && formatLabels(labels) },
  });
}

/** Returns the site to which a token binds a root proxy, if it does. */
export function findBoundSite({ role, leaf }: Pick<TokenRecord, 'role' | 'leaf'>): string | undefined {
  return role === 'proxy' && leaf !== '' ? leaf : undefined;
}

export function decodeToken(text: string): TokenRecord | undefined {
  const fields = parseFields(text);
  const hash = asString(fields?.['hash']);
  const role = asRole(fields?.['role']);
  const leaf = asString(fields?.['leaf']);
  const name = asString(fields?.['name']);
  const createdBy = asString(fields?.['createdBy']);
  const restricted = asObject(fields?.['restricted']);
  const expiresAtMs = asInteger((restricted ?? fields)?.['expiresAtMs']);
  const ranges = asList(restricted === undefined ? (fields?.['sources'] ?? []) : restricted['ranges'], asString);
  const renamedFrom = asString(fields?.['renamedFrom']);
  const used = decodeTokenUse(fields?.['used']);
  if (hash === undefined || role === undefined || leaf === undefined || name === undefined) return undefined;
  if (createdBy === undefined || expiresAtMs === undefined || used === 'malformed') return undefined;
  const labels = decodeTokenLabels(restricted?.['labels']);
  if (ranges === undefined || labels === 'malformed') return undefined;
  const createdAtMs = asInteger(fields?.['createdAtMs']);
  const optional = { ...(labels && { labels }), ...(createdAtMs !== undefined && { createdAtMs }) };
  const token = {
    hash,
    role,
    leaf,
    name,
    createdBy,
    expiresAtMs,
    used,
    ...optional,
    ...(fields?.['unattendedReturn'] === true && { unattendedReturn: true as const }),
    ...(renamedFrom !== undefined && { renamedFrom }),
  };
  const matchesRelay = restricted === undefined || restricted['matchesRelay'] === true;
  return ranges.length === 0 ? token : { ...token, sources: { ranges, matchesRelay } };
}

export function decodeIdentity(text: string): IdentityRecord | undefined {
  const fields = parseFields(text);
  const identity = asString(fields?.['identity']);
  const key = asString(fields?.['key']);
  const previousKey = asString(fields?.['previousKey']);
  const root = asString(fields?.['root']);
  const generation = asInteger(fields?.['generation']);
  const issuedAtMs = asInteger(fields?.['issuedAtMs']);
  const notAfterMs = asInteger(fields?.['notAfterMs']);
  const trust = asInteger(fields?.['trust']);
  const address = asString(fields?.['address']) ?? '';
  // Records of store format 1 call this field `lock`.
  const revoked = decodeIdentityRevocation(fields?.['revoked'] ?? fields?.['lock']);
  if (identity === undefined || key === undefined || previousKey === undefined || root === undefined) return undefined;
  if (generation === undefined || issuedAtMs === undefined || notAfterMs === undefined) return undefined;
  if (trust === undefined || revoked === 'malformed') return undefined;
  const lineage = decodeLineage(fields?.['lineage']);
  const site = asString(fields?.['site']);
  const follows = fields?.['followsHandovers'] === true && { followsHandovers: true as const };
  const record = {
    identity,
    generation,
    key,
    previousKey,
    issuedAtMs,
    notAfterMs,
    root,
    trust,
    address,
    revoked,
    ...follows,
    ...(site !== undefined && { site }),
    ...(lineage && { lineage }),
    ...(fields?.['isKeyUnverified'] === true && { isKeyUnverified: true as const }),
  };
  const latestExpiryMs = asInteger(fields?.['latestExpiryMs']);
  return latestExpiryMs === undefined ? record : { ...record, latestExpiryMs };
}

export function decodeLineage(value: unknown): Lineage | undefined {
  const fields = asObject(value) ?? {};
  const [sinceMs, cutAtMs, key] = [asInteger(fields['sinceMs']), asInteger(fields['cutAtMs']), asString(fields['key'])];
  if (sinceMs === undefined || cutAtMs === undefined || key === undefined) return undefined;
  const [isComplete, isUnattended] = [fields['isComplete'] === true, fields['isUnattended'] === true];
  return { sinceMs, isComplete, key, cutAtMs, isUnattended };
}

export function decodeRevocation(text: string): RevocationRecord | undefined {
  const fields = parseFields(text);
  const identity = asString(fields?.['identity']);
  const beforeMs = asInteger(fields?.['beforeMs']);
  const reason = asString(fields?.['reason']);
  if (identity === undefined || beforeMs === undefined || reason === undefined) return undefined;
  const untilMs = asInteger(fields?.['untilMs']);
  const lastingBeforeMs = asInteger(fields?.['lastingBeforeMs']);
  const lasting = lastingBeforeMs !== undefined && { lastingBeforeMs };
  return { identity, beforeMs, reason, ...(untilMs !== undefined && { untilMs }), ...lasting };
}

export function decodeTrust(text: string): TrustRecord | undefined {
  const fields = parseFields(text);
  const phase = asPhase(fields?.['phase']);
  const generation = asInteger(fields?.['generation']);
  const roots = asList(fields?.['roots'], decodeRoot);
  if (phase === undefined || generation === undefined || roots === undefined) return undefined;
  return roots.filter(({ state }) => state === 'active').length === 1 ? { phase, generation, roots } : undefined;
}

type Fields = Readonly<Record<string, unknown>>;

function parseFields(text: string): Fields | undefined {
  return asObject(parseJson(text));
}

function asObject(value: unknown): Fields | undefined {
  return isRecord(value) ? value : undefined;
}

function asString(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined;
}

function asInteger(value: unknown): number | undefined {
  return typeof value === 'number' && Number.isSafeInteger(value) ? value : undefined;
}

function asList<T>(value: unknown, read: (item: unknown) => T | undefined): readonly T[] | undefined {
  if (!Array.isArray(value)) return undefined;
  const items: T[] = [];
  for (const item of value) {
    const each = read(item);
    if (each === undefined) return undefined;
    items.push(each);
  }
  return items;
}

function asRole(value: unknown): JoinRole | undefined {
  return value === 'agent' || value === 'proxy' ? value : undefined;
}

function asPhase(value: unknown): RotationPhase | undefined {
  return value === 'steady' || value === 'trusted' || value === 'signing' ? value : undefined;
}

function decodeRoot(value: unknown): TrustRoot | undefined {
  const fields = asObject(value);
  const fingerprint = asString(fields?.['fingerprint']);
  const pem = asString(fields?.['pem']);
  const key = asString(fields?.['key']);
  const notAfterMs = asInteger(fields?.['notAfterMs']);
  const state = fields?.['state'];
  if (fingerprint === undefined || pem === undefined || key === undefined || notAfterMs === undefined) return undefined;
  if (state !== 'next' && state !== 'active' && state !== 'previous') return undefined;
  return { fingerprint, pem, key, notAfterMs, state };
}

function decodeTokenLabels(value: unknown): Labels | undefined | 'malformed' {
  if (value === undefined) return undefined;
  const pairs = asList(value, asString);
  try {
    return pairs === undefined ? 'malformed' : parseLabels(pairs);
  } catch {
    return 'malformed';
  }
}

function decodeTokenUse(value: unknown): TokenUse | undefined | 'malformed' {
  if (value === undefined) return undefined;
  const fields = asObject(value);
  const identity = asString(fields?.['identity']);
  const key = asString(fields?.['key']);
  return identity === undefined || key === undefined ? 'malformed' : { identity, key };
}

function decodeIdentityRevocation(value: unknown): IdentityRevocation | undefined | 'malformed' {
  if (value === undefined) return undefined;
  const fields = asObject(value);
  const atMs = asInteger(fields?.['atMs']);
  const reason = asString(fields?.['reason']);
  const code = asString(fields?.['code']);
  return atMs === undefined || reason === undefined
    ? 'malformed'
    : { atMs, reason, ...(code !== undefined && { code }) };
}

/**
 * The revocation list last received from a registry. It stays in effect while no registry is reachable. A lookup
 * compares a certificate's issue time with the revocation time, so it needs no I/O or clock.
 */
export class RevocationSet {
  #revision = -1n;
  #records: ReadonlyMap<string, RevocationRecord> = new Map();

  /**
   * Replaces the list, unless `revision` is older than the current one. The list is never truncated, because dropping
   * an entry would admit a revoked identity. Its length is limited only by the maximum message size.
   *
   * @returns The new revocations, sorted by identity. The caller must close their connections.
   */
  replace(revision: bigint, records: readonly RevocationRecord[]): readonly RevocationRecord[] {
    if (revision < this.#revision) return [];
    const before = this.#records;
    this.#revision = revision;
    this.#records = new Map(records.map((record) => [record.identity, record]));
    return [...this.#records.values()]
      .filter(({ identity, beforeMs }) => beforeMs > (before.get(identity)?.beforeMs ?? -1))
      .sort((a, b) => (a.identity < b.identity ? -1 : 1));
  }

  /** Returns the revocation that covers a certificate issued to `identity` at `issuedAtMs`, if any. */
  find(identity: string, issuedAtMs: number): RevocationRecord | undefined {
    const record = this.#records.get(identity);
    if (record !== undefined && issuedAtMs < record.beforeMs) return record;
    return this.#records.get(loginRevocationName(identity, issuedAtMs));
  }

  get size(): number {
    return this.#records.size;
  }
}

/** The result of a linearizable read. An absent record has revision 0n. */
export interface VersionedRecord<Record> {
  readonly key: string;
  readonly record: Record | undefined;
  readonly modRevision: bigint;
  /** Lease ID, or 0n if the key has no lease. */
  readonly lease: bigint;
}

/** An atomic transaction whose steps apply only if every compared key still has the revision that was read. */
export interface TransactionPlan {
  readonly compares: readonly { readonly key: string; readonly modRevision: bigint }[];
  readonly steps: readonly TransactionStep[];
}

export type TransactionStep =
  /** Writes a key under its existing lease, or under none if `lease` is 0n. */
  | { readonly type: 'put'; readonly key: string; readonly value: string; readonly lease: bigint }
  /** Writes a key under a new lease that expires after `ttlMs`. */
  | { readonly type: 'putFor'; readonly key: string; readonly value: string; readonly ttlMs: number }
  | { readonly type: 'delete'; readonly key: string };

export function compareUnchanged(read: VersionedRecord<unknown>): {
  readonly key: string;
  readonly modRevision: bigint;
} {
  return { key: read.key, modRevision: read.modRevision };
}
