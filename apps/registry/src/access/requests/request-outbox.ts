/**
 * Keeps the notifications about access requests in the store until they have been sent, so that none is lost when a
 * registry stops. An entry is written in the same transaction as the change that it announces. Whichever registry finds
 * an entry without a current claim sends it, so a receiver may get a message twice.
 */
import { randomUUID } from 'node:crypto';
import type { AccessRequestView } from '@xylem/api';
import type { TransactionPlan } from '@xylem/pki';
import * as z from 'zod';
import { EVENT_KINDS } from './request-events.ts';
import type { AccessEventKind } from './request-events.ts';
import { jsonDecoder } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planDeletion, planWrite } from '../../store/transaction.ts';
import { OUTBOX_PREFIX } from '../../store/records/receiver-record.ts';

/** A notification whose `plan` must be committed before `send` is called. `send` does not block. */
export interface Announcement {
  readonly plan: TransactionPlan;
  send(): void;
}

interface RequestOutboxDeps {
  readonly store: RegistryStore;
  /** Returns the IDs of the receivers of access requests. */
  readonly listReceivers: () => readonly string[];
  /** Resolves once the message has been delivered or given up. It must not reject. */
  readonly deliver: (receiver: string, kind: AccessEventKind, request: AccessRequestView) => Promise<unknown>;
}

const SWEEP_INTERVAL_MS = 10_000;
/** A registry extends its claim on an unsent entry at every sweep. */
const CLAIM_MS = 3 * SWEEP_INTERVAL_MS;
const MAX_AGE_MS = 24 * 3_600_000;

const entrySchema = z.object({
  kind: z.enum(EVENT_KINDS),
  request: z.custom<AccessRequestView>((value) => typeof value === 'object' && value !== null),
  /** The receivers to which the message is still due. */
  receivers: z.array(z.string()),
  claimedUntilMs: z.number(),
});
type Entry = z.output<typeof entrySchema>;
const decodeEntry = jsonDecoder(entrySchema);

export class RequestOutbox {
  readonly #deps: RequestOutboxDeps;
  /** The receivers to which this registry is still sending, by the key of the entry. */
  readonly #sending = new Map<string, Set<string>>();
  #timer: NodeJS.Timeout | undefined;
  #lastKeyMs = 0;

  constructor(deps: RequestOutboxDeps) {
    this.#deps = deps;
    const run = async (): Promise<void> => {
      // A sweep that fails is repeated at the next interval.
      await this.sweep().catch(() => undefined);
      this.#timer?.refresh();
    };
    this.#timer = setTimeout(() => void run(), SWEEP_INTERVAL_MS).unref();
  }

  /** @param describe Called only if there is a receiver. */
  prepare(kind: AccessEventKind, describe: () => AccessRequestView): Announcement {
    const receivers = [...this.#deps.listReceivers()];
    if (receivers.length === 0) return { plan: { compares: [], steps: [] }, send: () => undefined };
    // Keys sort by time, so that a sweep sends a request before the decision on it.
    this.#lastKeyMs = Math.max(Date.now(), this.#lastKeyMs + 1);
    const key = `${OUTBOX_PREFIX}${this.#lastKeyMs}-${randomUUID()}`;
    const entry = { kind, request: describe(), receivers, claimedUntilMs: Date.now() + CLAIM_MS };
    return {
      plan: { compares: [], steps: [{ type: 'putFor', key, value: JSON.stringify(entry), ttlMs: MAX_AGE_MS }] },
      send: () => void this.#send(key, entry),
    };
  }

  /** Extends this registry's claims, and takes over the entries of registries that have stopped. */
  async sweep(nowMs = Date.now()): Promise<void> {
    const { store, listReceivers } = this.#deps;
    if (listReceivers().length === 0) return;
    for (const read of await store.list(OUTBOX_PREFIX, decodeEntry)) {
      const [{ key, record }, due] = [read, this.#sending.get(read.key)];
      if (record === undefined || (due === undefined && record.claimedUntilMs > nowMs)) continue;
      const entry = { ...record, receivers: [...(due ?? record.receivers)], claimedUntilMs: nowMs + CLAIM_MS };
      if ((await store.commit(planWrite(read, entry))) && due === undefined) void this.#send(key, entry);
    }
  }

  /** Call this before the deliveries are aborted. Their entries then stay in the store. */
  close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  async #send(key: string, { kind, request, receivers }: Entry): Promise<void> {
    const { store, deliver } = this.#deps;
    const due = new Set(receivers);
    this.#sending.set(key, due);
    await Promise.all(receivers.map((receiver) => deliver(receiver, kind, request).then(() => due.delete(receiver))));
    if (this.#timer === undefined) return;
    // If the deletion fails, a later sweep sends the message again.
    await store.commit(planDeletion(key)).catch(() => undefined);
    this.#sending.delete(key);
  }
}
