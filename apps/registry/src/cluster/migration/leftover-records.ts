import { INVENTORY_PREFIX, decodeIdentity, identityKey } from '@xylem/pki';
import type { TransactionPlan } from '@xylem/pki';
import { RETURNS_PREFIX } from '../../certificates/identities/return-records.ts';
import { createPacer } from '../../store/pacer.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

/** Deletes the records that describe a machine whose identity is gone or revoked. The fleet's sweeper deletes devices. */
export async function planLeftoverDeletions(store: RegistryStore): Promise<readonly TransactionPlan[]> {
  const [plans, pace]: [TransactionPlan[], () => Promise<void>] = [[], createPacer()];
  for (const prefix of [INVENTORY_PREFIX, RETURNS_PREFIX]) {
    for await (const { key } of store.scan(prefix, '')) {
      await pace();
      const ownerKey = identityKey(key.slice(prefix.length));
      // The mirror spares a read for each active machine. It may lag, so only the store proves that one is gone.
      if (isActive(store.mirror.get(ownerKey))) continue;
      const { record, modRevision } = await store.read(ownerKey, String);
      if (!isActive(record))
        plans.push({ compares: [{ key: ownerKey, modRevision }], steps: [{ type: 'delete', key }] });
    }
  }
  return plans;
}

/** An unreadable identity counts as active. */
function isActive(identity: string | undefined): boolean {
  return identity !== undefined && decodeIdentity(identity)?.revoked === undefined;
}
