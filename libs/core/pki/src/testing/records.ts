import { decodeIdentity, decodeRevocation, decodeToken } from '../authority/records.ts';
import { identityKey, revocationKey, tokenKey } from '../authority/store-keys.ts';
import type { TransactionPlan, VersionedRecord } from '../authority/records.ts';
import type { IdentityRecord, RevocationRecord, TokenRecord } from '../authority/types.ts';

/** A minimal in-memory store with revisions and atomic transactions. */
export class FakeRecordStore {
  readonly #kvs = new Map<string, { readonly value: string; readonly modRevision: bigint; readonly lease: bigint }>();
  #revision = 1n;

  token(hash: string): VersionedRecord<TokenRecord> {
    return this.#read(tokenKey(hash), decodeToken);
  }

  identity(name: string): VersionedRecord<IdentityRecord> {
    return this.#read(identityKey(name), decodeIdentity);
  }

  revocation(name: string): RevocationRecord | undefined {
    return this.#read(revocationKey(name), decodeRevocation).record;
  }

  /** Applies a transaction. Returns whether its comparisons held. */
  commit(plan: TransactionPlan): boolean {
    const holds = plan.compares.every(
      ({ key, modRevision }) => (this.#kvs.get(key)?.modRevision ?? 0n) === modRevision,
    );
    if (!holds) return false;
    this.#revision += 1n;
    for (const step of plan.steps) {
      if (step.type === 'delete') this.#kvs.delete(step.key);
      else {
        const lease = step.type === 'put' ? step.lease : 7n;
        this.#kvs.set(step.key, { value: step.value, modRevision: this.#revision, lease });
      }
    }
    return true;
  }

  put(key: string, value: string): void {
    this.commit({ compares: [], steps: [{ type: 'putFor', key, value, ttlMs: 1 }] });
  }

  /** Takes a snapshot and returns a function that restores it. */
  backup(): () => void {
    const snapshot = new Map(this.#kvs);
    return () => {
      this.#kvs.clear();
      for (const [key, kv] of snapshot) this.#kvs.set(key, kv);
    };
  }

  #read<R>(key: string, decode: (text: string) => R | undefined): VersionedRecord<R> {
    const kv = this.#kvs.get(key);
    if (kv === undefined) return { key, record: undefined, modRevision: 0n, lease: 0n };
    return { key, record: decode(kv.value), modRevision: kv.modRevision, lease: kv.lease };
  }
}
