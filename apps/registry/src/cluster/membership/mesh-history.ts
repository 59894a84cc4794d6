import type { ViewTransition } from '@xylem/discovery';
import { isShareSite } from '@xylem/policy';
import type { access } from '@xylem/wire/access';

/** The limit applies separately to entries about root proxies and to entries about claims. */
const MAX_ENTRIES = 50;
const MAX_NAMES = 3;
/** A released claim waits this long for its next holder, because a swap or a takeover is a release and then a claim. */
const HANDOVER_MS = 5_000;
/** Claims that change in the same way within this time share an entry. */
const GROUP_MS = 10_000;
/** For this long after a root proxy joins or leaves, its entry counts the claims that follow from that. */
const AFTERMATH_MS = 60_000;
/** A replica that sees a change this long after another one was paused or cut off. Clocks differ by less. */
const LATE_MS = 15_000;
const MAX_MOMENTS = 1_000;
const CLAIM_KINDS = new Set(['claimed', 'released', 'taken-over']);

/** When a change was seen. Unlike the time, the store's revision is the same at every replica. */
interface Moment {
  readonly timeMs: number;
  readonly revision: number;
}

interface Claim extends Moment {
  readonly proxy: string;
  readonly machine: string;
}

export interface MeshEntry extends access.MeshChange {
  revision: number;
}

/** An entry that still accepts claims. */
interface Group {
  readonly entry: MeshEntry;
  untilMs: number;
  readonly proxiesByMachine: Map<string, string[]>;
  readonly proxies: Set<string>;
}

/** Summarizes the latest changes of root proxies and claims. Every replica sees all of them in the store. */
export class MeshHistory {
  readonly #proxyEntries: MeshEntry[] = [];
  readonly #claimEntries: MeshEntry[] = [];
  readonly #groupsByProxy = new Map<string, Group>();
  readonly #groupsByKind = new Map<string, Group>();
  /** The claims that wait for their next holder, by leaf cluster and root proxy, oldest first. */
  readonly #released = new Map<string, Claim>();
  /** When this replica reached each revision, oldest first. Revisions that arrive together share a moment. */
  readonly #moments: { readonly timeMs: number; revision: number }[] = [];
  #firstRevision = Infinity;

  /** The revision of the latest change, even of one that no entry shows. */
  get revision(): number {
    return this.#moments.at(-1)?.revision ?? 0;
  }

  record(transitions: readonly ViewTransition[], moment: Moment): void {
    this.#firstRevision = Math.min(this.#firstRevision, moment.revision);
    const last = this.#moments.at(-1);
    if (last !== undefined && moment.timeMs < last.timeMs + HANDOVER_MS) last.revision = moment.revision;
    else if (this.#moments.push({ ...moment }) > MAX_MOMENTS) this.#moments.shift();
    this.#settle(moment.timeMs);
    for (const transition of transitions) {
      const { kind, proxy } = transition;
      if (!('leaf' in transition)) {
        this.#proxyChanged(kind, proxy, moment);
        continue;
      }
      if (isShareSite(transition.leaf)) continue;
      const key = `${transition.leaf}/${proxy}`;
      const claim = { proxy, machine: `${transition.leaf}/${transition.agent}`, ...moment };
      if (kind === 'claimed') this.#claimed(key, claim);
      else this.#release(key, claim);
    }
  }

  /**
   * Returns the entries, newest first.
   *
   * @param stored The result of any replica's `list`. It supplies the changes that precede the first one seen here.
   */
  list(nowMs: number, stored: readonly MeshEntry[] = []): MeshEntry[] {
    this.#settle(nowMs);
    const own = [...this.#proxyEntries, ...this.#claimEntries]
      .reverse()
      .sort((a, b) => b.revision - a.revision || Number(b.timeMs - a.timeMs));
    const all = [...own, ...stored.filter(({ revision }) => revision < this.#firstRevision)];
    const counts = { claims: 0, proxies: 0 };
    return all.filter(({ kind }) => ++counts[CLAIM_KINDS.has(kind) ? 'claims' : 'proxies'] <= MAX_ENTRIES);
  }

  /**
   * Leaves the changes that this replica saw late, and all earlier ones, to the stored list. Changes that arrive all at
   * once have wrong times, and an outage among them looks like a handover. Returns whether there were any.
   */
  forgetLateChanges(stored: readonly MeshEntry[]): boolean {
    const late = stored.flatMap(({ revision, timeMs }) => {
      const seen = this.#moments.find((moment) => moment.revision >= revision);
      return revision >= this.#firstRevision && seen && seen.timeMs > Number(timeMs) + LATE_MS ? seen.revision : [];
    });
    if (late.length === 0) return false;
    const first = (this.#firstRevision = Math.max(...late) + 1);
    for (const entries of [this.#proxyEntries, this.#claimEntries])
      entries.splice(0, Infinity, ...entries.filter(({ revision }) => revision >= first));
    for (const groups of [this.#groupsByProxy, this.#groupsByKind])
      for (const [key, { entry }] of groups) if (entry.revision < first) groups.delete(key);
    for (const [key, { revision }] of this.#released) if (revision < first) this.#released.delete(key);
    return true;
  }

  #proxyChanged(kind: string, proxy: string, moment: Moment): void {
    const earlier = this.#groupsByProxy.get(proxy);
    const isDrained =
      kind === 'left' && earlier?.entry.kind === 'draining' && this.#proxyEntries.includes(earlier.entry);
    const group = isDrained ? earlier : openGroup(this.#proxyEntries, kind, moment);
    Object.assign(group.entry, { kind, timeMs: BigInt(moment.timeMs), revision: moment.revision });
    group.untilMs = kind === 'draining' ? Infinity : moment.timeMs + AFTERMATH_MS;
    addProxy(group, proxy);
    this.#groupsByProxy.set(proxy, group);
    if (kind === 'joined') return;
    // The store may delete a lease's claims before it deletes the member.
    for (const [key, claim] of this.#released) {
      if (claim.proxy !== proxy) continue;
      this.#released.delete(key);
      addClaim(group, claim);
    }
  }

  #release(key: string, claim: Claim): void {
    const group = this.#groupsByProxy.get(claim.proxy);
    if (group === undefined || group.entry.kind === 'joined') this.#released.set(key, claim);
    else addClaim(group, claim);
  }

  #claimed(key: string, claim: Claim): void {
    const previous = this.#released.get(key)?.machine;
    this.#released.delete(key);
    if (previous === claim.machine) return;
    if (previous !== undefined) return this.#addByKind('taken-over', claim, previous);
    const group = this.#groupsByProxy.get(claim.proxy);
    if (group?.entry.kind !== 'joined' || !addClaim(group, claim)) this.#addByKind('claimed', claim);
  }

  #addByKind(kind: string, claim: Claim, replaced = ''): void {
    const open = this.#groupsByKind.get(kind);
    // A takeover that reverses one in the open entry must be listed after it.
    const isOpen = open !== undefined && claim.timeMs < open.untilMs && !open.proxiesByMachine.has(replaced);
    if (isOpen && addClaim(open, claim)) return;
    const group = openGroup(this.#claimEntries, kind, claim);
    group.entry.replaced = replaced;
    addClaim(group, claim);
    this.#groupsByKind.set(kind, group);
  }

  #settle(nowMs: number): void {
    for (const [key, claim] of this.#released) {
      if (nowMs < claim.timeMs + HANDOVER_MS) break;
      this.#released.delete(key);
      this.#addByKind('released', claim);
    }
    for (const [proxy, { untilMs }] of this.#groupsByProxy) if (nowMs >= untilMs) this.#groupsByProxy.delete(proxy);
  }
}

function openGroup(entries: MeshEntry[], kind: string, { timeMs, revision }: Moment): Group {
  const entry = {
    kind,
    timeMs: BigInt(timeMs),
    revision,
    proxies: [],
    proxyCount: 0,
    machines: [],
    machineCount: 0,
    replaced: '',
  };
  if (entries.push(entry) > MAX_ENTRIES) entries.shift();
  return { entry, untilMs: timeMs + GROUP_MS, proxiesByMachine: new Map(), proxies: new Set() };
}

/** Returns false if the group has this claim already. The claim has changed in between, so it needs a later entry. */
function addClaim(group: Group, { proxy, machine }: Claim): boolean {
  const { entry, proxiesByMachine } = group;
  const proxies = proxiesByMachine.get(machine) ?? [];
  if (proxies.includes(proxy)) return false;
  if (proxies.length === 0 && entry.machines.length < MAX_NAMES) entry.machines.push(machine);
  entry.machineCount = proxiesByMachine.set(machine, [...proxies, proxy]).size;
  addProxy(group, proxy);
  return true;
}

function addProxy({ entry, proxies }: Group, proxy: string): void {
  if (!proxies.has(proxy) && entry.proxies.length < MAX_NAMES) entry.proxies.push(proxy);
  entry.proxyCount = proxies.add(proxy).size;
}
