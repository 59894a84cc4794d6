import type { LeaseId, StoreEvent } from '../types.ts';
import { keyOf } from '../mvcc/store.ts';
import type { MvccChange } from '../mvcc/store.ts';

/** What the file lacks. Only the latest change of each key and lease is kept, however long the file is unwritable. */
export class UnsavedChanges {
  readonly #events = new Map<string, StoreEvent>();
  readonly #leases = new Map<LeaseId, MvccChange>();

  add(change: MvccChange): void {
    if (change.type === 'committed') for (const event of change.events) this.#events.set(keyOf(event), event);
    else if (change.type === 'leaseGranted') this.#leases.set(change.lease.id, change);
    else if (!this.#leases.delete(change.lease)) this.#leases.set(change.lease, change);
  }

  /** Returns the changes that bring the file to `revision`. */
  list(revision: bigint): readonly MvccChange[] {
    return [...this.#leases.values(), { type: 'committed', revision, events: [...this.#events.values()] }];
  }
}
