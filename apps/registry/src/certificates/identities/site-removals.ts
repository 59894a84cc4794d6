/**
 * Records the end of a site, which gives its name other SSH keys. If the site ended only because its last machine was
 * removed, the next join decides: one of the site's own machines undoes the removal, and any other makes it final.
 */
import { AUTHORITY_PREFIX, IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import type { IdentityRecord, TransactionPlan } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { mergeTransactions, planDeletion, planWrite } from '../../store/transaction.ts';

export interface SiteEnd {
  readonly leaf: string;
  /** Whether a returning machine gets the site's SSH keys back. */
  readonly isReversible: boolean;
  /** Postpones the end for as long as another machine holds a token for the site. */
  readonly isAwaited?: boolean;
}

/** The value under a site's name is the identity of its last machine, whose removal has not ended the site yet. */
export const AWAITED_SITES_PREFIX = `${AUTHORITY_PREFIX}awaited-sites/`;

const reversibleRemoval = z.object({
  /** The value that this removal wrote to `removedSiteKey`. If that key has another value, the removal is final. */
  removal: z.string(),
  /** The value that it replaced. */
  before: z.string().optional(),
});

type ReversibleRemoval = z.output<typeof reversibleRemoval>;

export const decodeReversibleRemoval = jsonDecoder(reversibleRemoval);

/** Holds the time at which a site of this name was last removed, in decimal. It never expires. */
export function removedSiteKey(leaf: string): string {
  return `${AUTHORITY_PREFIX}removed-sites/${leaf}`;
}

export function reversibleRemovalKey(leaf: string): string {
  return `${AUTHORITY_PREFIX}reversible-removals/${leaf}`;
}

/** Exists from a machine's join under a new name until a token gives its old name, `identity`, to a machine again. */
export function renamedMachineKey(identity: string): string {
  return `${AUTHORITY_PREFIX}renamed-machines/${identity}`;
}

/** Plans to record that the machine that joins as `identity` has left the name `renamedFrom`, if that is given. */
export function planRename(identity: string, renamedFrom: string | undefined): TransactionPlan {
  if (renamedFrom === identity || renamedFrom === undefined) return planDeletion(renamedMachineKey(identity));
  const put = { type: 'put', key: renamedMachineKey(renamedFrom), value: identity, lease: 0n } as const;
  return mergeTransactions(planDeletion(renamedMachineKey(identity)), { compares: [], steps: [put] });
}

/** Returns the site's last removal if a returning machine can still undo it. */
export function findReversibleRemoval(
  removal: string | undefined,
  record: ReversibleRemoval | undefined,
): ReversibleRemoval | undefined {
  return record?.removal === removal ? record : undefined;
}

/** Whether a machine got a certificate after a removal of its site, or at all if there was no removal. */
export function wasActiveSince({ generation, issuedAtMs }: IdentityRecord, removal: string | undefined): boolean {
  return generation > 0 && issuedAtMs > Number(removal ?? 0);
}

/** Whether the join of `identity` undoes the removal. `machines` are the site's records, including revoked ones. */
export function isReturn(
  identity: string,
  machines: readonly IdentityRecord[],
  { removal, before }: ReversibleRemoval,
): boolean {
  // The record may still call the removal reversible although another machine has joined since.
  if (machines.some((each) => each.revoked === undefined || wasActiveSince(each, removal))) return false;
  const own = machines.find((each) => each.identity === identity);
  return own !== undefined && wasActiveSince(own, before);
}

/** Returns the time of the site's last final removal, in decimal. */
export async function readFinalRemoval(store: RegistryStore, leaf: string): Promise<string | undefined> {
  const { record: removal } = await store.read(removedSiteKey(leaf), String);
  const { record } = await store.read(reversibleRemovalKey(leaf), decodeReversibleRemoval);
  return (findReversibleRemoval(removal, record) ?? { before: removal }).before;
}

export async function planSiteEnd(
  store: RegistryStore,
  { leaf, isReversible, isAwaited }: SiteEnd,
  identity: string,
  atMs: number,
): Promise<TransactionPlan> {
  const awaited = await store.read(AWAITED_SITES_PREFIX + leaf, String);
  if (isAwaited === true) return planWrite(awaited, identity);
  const removed = await store.read(removedSiteKey(leaf), String);
  const record = isReversible ? { removal: String(atMs), before: removed.record } : undefined;
  return mergeTransactions(
    planWrite(awaited, undefined),
    planWrite(removed, String(atMs)),
    planWrite(await store.read(reversibleRemovalKey(leaf), String), record),
  );
}

/** Plans how a machine's join settles the reversible removal of its site. Resolves with undefined if there is none. */
export async function planSiteJoin(
  store: RegistryStore,
  leaf: string,
  identity: string,
): Promise<{ readonly plan: TransactionPlan; readonly undoesRemoval: boolean } | undefined> {
  const read = await store.read(reversibleRemovalKey(leaf), decodeReversibleRemoval);
  if (read.record === undefined) return undefined;
  const removed = await store.read(removedSiteKey(leaf), String);
  const reversible = findReversibleRemoval(removed.record, read.record);
  const machines = (await store.list(`${IDENTITIES_PREFIX}leaf/${leaf}/`, decodeIdentity)).flatMap(
    ({ record }) => record ?? [],
  );
  const isRenamed = (await store.read(renamedMachineKey(identity), String)).record !== undefined;
  const undoesRemoval = reversible !== undefined && !isRenamed && isReturn(identity, machines, reversible);
  const reversal = undoesRemoval ? [planWrite(removed, reversible.before)] : [];
  return { plan: mergeTransactions(planWrite(read, undefined), ...reversal), undoesRemoval };
}
