/**
 * Deletes records by their own end time. Their leases are not enough, because both stores give every lease its full TTL
 * again at a restart, and etcd also does so when it elects a leader. Records that last minutes are left to their leases.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import {
  LOGINS_PREFIX,
  MAX_CREDENTIAL_LIFETIME_MS,
  REVOCATIONS_PREFIX,
  TOKENS_PREFIX,
  decodeRevocation,
  decodeToken,
} from '@xylem/pki';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { RecordStore } from '@xylem/store';
import { findTokenEndMs } from '../../access/openid/tokens.ts';
import { DELEGATIONS_PREFIX, decodeDelegationRecord } from '../../accounts/login/delegation-operations.ts';
import { decodeLogin, findLoginEndMs } from '../../accounts/login/login-records.ts';
import { MFA_SESSIONS_PREFIX } from '../../accounts/mfa/mfa-sessions.ts';
import { findRetentionEndMs } from '../../accounts/workloads/service-accounts.ts';
import { MAX_SWEEP_STEP_MS, chooseSweepTime } from '../../certificates/identities/prune-identities.ts';
import { RETURNS_PREFIX, decodeReturn } from '../../certificates/identities/return-records.ts';
import { OPENID_TOKENS_PREFIX } from '../../store/records/openid-records.ts';
import { API_KEYS_PREFIX, decodeApiKey } from '../../store/records/workload-records.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import type { RecordDecoder, RegistryStore } from '../../store/registry-store.ts';

interface ExpiringKind {
  readonly prefix: string;
  /** Returns when a record ends, or undefined if it does not say. */
  readonly findEndMs: (text: string) => number | undefined;
  /** Set if an early deletion would return access or lose data, so that a clock that jumps ahead must not cause it. */
  readonly isGuarded?: true;
}

interface ExpirySweepDeps {
  readonly backend: RecordStore;
  readonly store: RegistryStore;
  readonly absenceMs: number;
}

const INTERVAL_MS = 3_600_000;
const RETRY_MS = 60_000;
const REVOKE_TIMEOUT_MS = 10_000;

function endOf<Record>(
  decode: RecordDecoder<Record>,
  find: (record: Record) => number | undefined,
): ExpiringKind['findEndMs'] {
  return (text) => {
    const record = decode(text);
    return record === undefined ? undefined : find(record);
  };
}

const KINDS: readonly ExpiringKind[] = [
  { prefix: OPENID_TOKENS_PREFIX, findEndMs: findTokenEndMs },
  { prefix: LOGINS_PREFIX, findEndMs: endOf(decodeLogin, findLoginEndMs) },
  { prefix: DELEGATIONS_PREFIX, findEndMs: endOf(decodeDelegationRecord, ({ delegation }) => delegation.untilMs) },
  {
    prefix: MFA_SESSIONS_PREFIX,
    findEndMs: endOf(Number, (verifiedAtMs) =>
      verifiedAtMs > 0 ? verifiedAtMs + MAX_CREDENTIAL_LIFETIME_MS : undefined,
    ),
  },
  { prefix: TOKENS_PREFIX, findEndMs: endOf(decodeToken, ({ expiresAtMs }) => expiresAtMs) },
  {
    prefix: RETURNS_PREFIX,
    findEndMs: endOf(decodeReturn, ({ requests }) => Math.max(...requests.map(({ expiresAtMs }) => expiresAtMs))),
    isGuarded: true,
  },
  { prefix: API_KEYS_PREFIX, findEndMs: endOf(decodeApiKey, findRetentionEndMs), isGuarded: true },
  { prefix: REVOCATIONS_PREFIX, findEndMs: endOf(decodeRevocation, ({ untilMs }) => untilMs), isGuarded: true },
];

/**
 * Revokes the lease of each record that has ended. No two records share a lease, and a record that is extended gets a
 * new one, so every registry may sweep at any time. This also works while the store is full. Rejects with a StoreDownError.
 */
export async function deleteExpiredRecords(
  { backend, store, absenceMs }: ExpirySweepDeps,
  nowMs: number,
): Promise<void> {
  const guardedNowMs = (await chooseSweepTime(store, nowMs, absenceMs)) - MAX_SWEEP_STEP_MS;
  const client = backend.connect({
    watched: { start: '', end: '' },
    now: () => performance.now(),
    onNotification: () => undefined,
  });
  try {
    for (const { prefix, findEndMs, isGuarded } of KINDS) {
      const ended: bigint[] = [];
      for await (const { value, lease } of store.scan(prefix, ''))
        if (lease !== 0n && (findEndMs(value) ?? Infinity) < (isGuarded ? guardedNowMs : nowMs)) ended.push(lease);
      for (const lease of ended) {
        const outcome = await client.run({ type: 'leaseRevoke', lease }, REVOKE_TIMEOUT_MS);
        if (outcome.status === 'done' || (outcome.status === 'failed' && outcome.cause === 'lease-not-found')) continue;
        throw new StoreDownError(outcome.detail);
      }
    }
  } finally {
    client.close();
  }
}

/** Sweeps now and then every hour, until `signal` aborts. Never rejects. */
export async function sweepExpiredRecords(
  deps: ExpirySweepDeps,
  { log }: Telemetry,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const waitMs = await deleteExpiredRecords(deps, Date.now()).then(
      () => INTERVAL_MS,
      (error: unknown) => {
        const detail = `cannot delete expired records: ${errorMessage(error)}`;
        if (!signal.aborted) log.warn(EVENT.storeMaintenanceFailed, { detail });
        return RETRY_MS;
      },
    );
    await sleep(waitMs, undefined, { signal, ref: false }).catch(() => undefined);
  }
}
