/**
 * Brings etcd's claim records in line with the claims in memory, one reconciler per leaf cluster.
 *
 * Operations on one record are serialised: the next starts when the outcome of the last is known, or after a wait when
 * it is not. A write of unknown outcome is asked for again with its own nonce until it is known, even when nobody wants
 * it any more: only then is there a token to release it by. A write that was applied after all of that shows in the
 * registry's view, and is released by what the view says of it. Results of requests that were forgotten (registry lost, new
 * incarnation) are ignored.
 */
import { assert, spreadMs } from '@xylem/base';
import type { Deadlines, AgentId, FencingToken, Incarnation, LeafId, TunnelId, Instant, Random } from '@xylem/base';
import type { ClaimKey, MemberClaim } from './registry-types.ts';
import type { RecordedClaim, RootEffect } from './types.ts';
import type { RootDeadline } from './tunnels.ts';

/** Writes under way at once: enough to keep a registry busy, few enough that a thousand claims do not time out together. */
const MAX_IN_FLIGHT = 64;
/** The host answers every request; a request it forgot counts as unknown after this. */
const ANSWER_TIMEOUT_MS = 10_000;
/** A claim or release of unknown outcome is asked for again after this, doubling up to 16 times it. */
const RETRY_MS = 250;
const MAX_DOUBLINGS = 4;

/** One grant of a claim to one tunnel. */
export interface Grant {
  readonly tunnel: TunnelId;
  readonly agent: AgentId;
  readonly nonce: string;
}

/** A grant as it is or may be in etcd. */
interface Written {
  readonly agent: AgentId;
  readonly nonce: string;
}

type Operation =
  | { readonly kind: 'record'; readonly request: number; readonly written: Written }
  | { readonly kind: 'release'; readonly request: number };

interface Entry {
  readonly leaf: LeafId;
  desired: Grant | undefined;
  recorded: { readonly nonce: string; readonly token: FencingToken } | undefined;
  /** A write that may or may not be in etcd. */
  uncertain: Written | undefined;
  inFlight: Operation | undefined;
  attempts: number;
}

/** What a result means for the claims. */
export type RecordOutcome =
  | { readonly kind: 'confirmed'; readonly tunnel: TunnelId; readonly token: FencingToken }
  /** A later incarnation has recorded the claim, or the registry did not tell whose. */
  | { readonly kind: 'lost'; readonly tunnel: TunnelId; readonly holder: RecordedClaim | undefined };

export interface RecorderParts {
  readonly random: Random;
  readonly deadlines: Deadlines<RootDeadline>;
  readonly emit: (effect: RootEffect) => void;
}

export class ClaimRecorder {
  readonly #parts: RecorderParts;
  readonly #entries = new Map<LeafId, Entry>();
  readonly #requests = new Map<number, Entry>();
  /** Those with something to do, in the order in which they got it. */
  readonly #ready = new Set<Entry>();
  /** Marks the nonces of this process. */
  readonly #tag: string;
  #connected = false;
  #incarnation = 0n as Incarnation;
  #lastRequest = 0;
  #lastNonce = 0;

  constructor(parts: RecorderParts) {
    this.#parts = parts;
    const draw = (): string =>
      Math.floor(parts.random.next('grant-tag') * 2 ** 32)
        .toString(16)
        .padStart(8, '0');
    this.#tag = draw() + draw();
  }

  get connected(): boolean {
    return this.#connected;
  }

  get incarnation(): Incarnation {
    return this.#incarnation;
  }

  /** A nonce that no other grant has, in this process or another. */
  nextNonce(): string {
    this.#lastNonce += 1;
    return `${this.#tag}.${this.#lastNonce}`;
  }

  /** Says who holds the claim from now on; undefined for nobody. */
  desire(leaf: LeafId, grant: Grant | undefined): void {
    const entry = this.#entries.get(leaf) ?? (grant === undefined ? undefined : this.#add(leaf));
    if (entry === undefined) return;
    entry.desired = grant;
    if (grant === undefined && isSettled(entry)) return this.#drop(entry);
    if (entry.uncertain === undefined) entry.attempts = 0;
    this.#wake(entry);
  }

  #add(leaf: LeafId): Entry {
    const entry: Entry = {
      leaf,
      desired: undefined,
      recorded: undefined,
      uncertain: undefined,
      inFlight: undefined,
      attempts: 0,
    };
    this.#entries.set(leaf, entry);
    return entry;
  }

  /** The token by which `tunnel` holds the claim; 0n while provisional. */
  tokenOf(leaf: LeafId, tunnel: TunnelId): FencingToken {
    const entry = this.#entries.get(leaf);
    const confirmed = entry?.desired?.tunnel === tunnel && entry.recorded?.nonce === entry.desired.nonce;
    return confirmed && entry.recorded !== undefined ? entry.recorded.token : (0n as FencingToken);
  }

  /** Records that still differ from the claims. */
  get unrecorded(): number {
    let count = 0;
    for (const entry of this.#entries.values()) if (!isSettled(entry)) count += 1;
    return count;
  }

  registryConnected(incarnation: Incarnation): void {
    this.#connected = true;
    const changed = incarnation !== this.#incarnation;
    this.#incarnation = incarnation;
    for (const entry of this.#sorted()) {
      entry.attempts = 0;
      if (changed) {
        entry.recorded = undefined;
        entry.uncertain = undefined;
        this.#forgetOperation(entry);
      }
      this.#wake(entry);
    }
  }

  registryLost(): void {
    this.#connected = false;
    for (const entry of this.#sorted()) this.#outcomeUnknown(entry);
  }

  /** Starts what can start. Call at the end of every event. */
  pump(now: Instant): void {
    if (!this.#connected) return;
    for (const entry of this.#ready) {
      if (this.#requests.size >= MAX_IN_FLIGHT) return;
      this.#ready.delete(entry);
      this.#step(entry, now);
    }
  }

  #step(entry: Entry, now: Instant): void {
    if (entry.inFlight !== undefined) return;
    const { desired, recorded, uncertain } = entry;
    if (recorded !== undefined && recorded.nonce !== desired?.nonce) {
      const request = this.#begin(entry, undefined, now);
      this.#parts.emit({ type: 'releaseClaim', request, leaf: entry.leaf, token: recorded.token });
      return;
    }
    const wanted = uncertain ?? (recorded === undefined ? desired : undefined);
    if (wanted === undefined) {
      if (isSettled(entry) && desired === undefined) this.#drop(entry);
      return;
    }
    const { agent, nonce } = wanted;
    const request = this.#begin(entry, { agent, nonce }, now);
    this.#parts.emit({ type: 'recordClaim', request, leaf: entry.leaf, agent, nonce });
  }

  /** Begins to record `written`, or to release when it is undefined. */
  #begin(entry: Entry, written: Written | undefined, now: Instant): number {
    this.#lastRequest += 1;
    const request = this.#lastRequest;
    entry.inFlight = written === undefined ? { kind: 'release', request } : { kind: 'record', request, written };
    this.#requests.set(request, entry);
    this.#parts.deadlines.set(`record:${entry.leaf}`, now + ANSWER_TIMEOUT_MS);
    return request;
  }

  /** The entry whose operation `request` names; undefined for a late result that nobody waits for. */
  #entryOf(request: number, kind: Operation['kind']): Entry | undefined {
    const entry = this.#requests.get(request);
    return entry?.inFlight?.kind === kind ? entry : undefined;
  }

  #forgetOperation(entry: Entry): void {
    if (entry.inFlight !== undefined) this.#requests.delete(entry.inFlight.request);
    entry.inFlight = undefined;
    this.#parts.deadlines.set(`record:${entry.leaf}`, undefined);
  }

  recorded(request: number, token: FencingToken): RecordOutcome | undefined {
    const entry = this.#entryOf(request, 'record');
    if (entry?.inFlight?.kind !== 'record') return undefined;
    const { nonce } = entry.inFlight.written;
    this.#forgetOperation(entry);
    return this.#learn(entry, nonce, token);
  }

  #learn(entry: Entry, nonce: string, token: FencingToken): RecordOutcome | undefined {
    entry.recorded = { nonce, token };
    entry.uncertain = undefined;
    entry.attempts = 0;
    this.#wake(entry);
    if (entry.desired?.nonce !== nonce) return undefined;
    return { kind: 'confirmed', tunnel: entry.desired.tunnel, token };
  }

  refused(
    request: number,
    cause: 'held' | 'stale-incarnation',
    holder: RecordedClaim | undefined,
    now: Instant,
  ): RecordOutcome | undefined {
    const entry = this.#entryOf(request, 'record');
    if (entry?.inFlight?.kind !== 'record') return undefined;
    const { nonce } = entry.inFlight.written;
    this.#forgetOperation(entry);
    entry.uncertain = undefined;
    const lapses = holder !== undefined && holder.incarnation < this.#incarnation;
    if (cause === 'stale-incarnation' || lapses) {
      entry.attempts += 1;
      this.#retryLater(entry, now);
      return undefined;
    }
    // Only this process writes for its incarnation: an earlier grant of ours, or a hand in the store. The claim in memory decides, and
    // what it does not want is released by its token. Giving way instead would cost the agent its tunnel again and again.
    if (holder?.incarnation === this.#incarnation) return this.#learn(entry, holder.nonce, holder.token);
    this.#wake(entry);
    if (entry.desired === undefined || entry.desired.nonce !== nonce) return undefined;
    return { kind: 'lost', tunnel: entry.desired.tunnel, holder };
  }

  unknown(request: number, kind: Operation['kind'], now: Instant): void {
    const entry = this.#entryOf(request, kind);
    if (entry === undefined) return;
    this.#outcomeUnknown(entry);
    entry.attempts += 1;
    this.#retryLater(entry, now);
  }

  #outcomeUnknown(entry: Entry): void {
    const operation = entry.inFlight;
    if (operation === undefined) return;
    this.#forgetOperation(entry);
    if (operation.kind === 'record') entry.uncertain = operation.written;
  }

  released(request: number): void {
    const entry = this.#entryOf(request, 'release');
    if (entry === undefined) return;
    this.#forgetOperation(entry);
    entry.recorded = undefined;
    entry.attempts = 0;
    this.#wake(entry);
  }

  /**
   * What etcd has of our claims, exact up to the token `newest`. Those with an operation under way are left alone: its outcome
   * decides. `missing`: keys that are gone, or that every key not among `claims` is.
   */
  observed(
    claims: readonly MemberClaim[],
    missing: readonly ClaimKey[] | 'others-missing',
    newest: bigint,
  ): readonly RecordOutcome[] {
    const present = new Set(claims.map(({ leaf }) => leaf));
    const gone = missing === 'others-missing' ? [...this.#entries.keys()] : missing.map(({ leaf }) => leaf);
    for (const leaf of gone.filter((name) => !present.has(name)).sort()) this.#observeMissing(leaf, newest);
    const own = claims.filter((claim) => claim.incarnation === this.#incarnation);
    return own.flatMap((claim) => this.#observePresent(claim, newest) ?? []);
  }

  #observeMissing(leaf: LeafId, newest: bigint): void {
    const entry = this.#entries.get(leaf);
    if (entry?.recorded === undefined || entry.inFlight !== undefined || entry.recorded.token > newest) return;
    entry.recorded = undefined;
    this.#wake(entry);
  }

  #observePresent(claim: MemberClaim, newest: bigint): RecordOutcome | undefined {
    const { leaf, nonce, token } = claim;
    const entry = this.#entries.get(leaf) ?? this.#add(leaf);
    if (entry.inFlight !== undefined) return undefined;
    const known = entry.recorded?.token ?? 0n;
    if (known === token || known > newest) return undefined;
    // An older record in the place of ours came back with a backup: no grant goes by it, so it is released and ours written anew.
    return this.#learn(entry, token < known ? '' : nonce, token);
  }

  /** The deadline `record:<leaf>` passed: a wait is over, or an answer is overdue. */
  expired(leaf: LeafId, now: Instant): void {
    const entry = this.#entries.get(leaf);
    if (entry === undefined) return;
    if (entry.inFlight !== undefined) this.unknown(entry.inFlight.request, entry.inFlight.kind, now);
    else this.#wake(entry);
  }

  #retryLater(entry: Entry, now: Instant): void {
    this.#ready.delete(entry);
    const wait = RETRY_MS * 2 ** Math.min(entry.attempts - 1, MAX_DOUBLINGS);
    const at = now + spreadMs(wait / 2, wait, this.#parts.random, `record:${entry.leaf}`);
    this.#parts.deadlines.set(`record:${entry.leaf}`, at);
  }

  #wake(entry: Entry): void {
    if (entry.inFlight !== undefined) return;
    // A wait after an unknown or stale outcome is sat out; its deadline wakes the entry.
    if (entry.attempts > 0 && this.#parts.deadlines.get(`record:${entry.leaf}`) !== undefined) return;
    this.#parts.deadlines.set(`record:${entry.leaf}`, undefined);
    this.#ready.add(entry);
  }

  #drop(entry: Entry): void {
    assert(entry.inFlight === undefined, `the claim of ${entry.leaf} is dropped with an operation under way`);
    this.#ready.delete(entry);
    this.#entries.delete(entry.leaf);
    this.#parts.deadlines.set(`record:${entry.leaf}`, undefined);
  }

  #sorted(): readonly Entry[] {
    return [...this.#entries.values()].sort((a, b) => (a.leaf < b.leaf ? -1 : 1));
  }
}

function isSettled(entry: Entry): boolean {
  return (
    entry.inFlight === undefined && entry.uncertain === undefined && entry.recorded?.nonce === entry.desired?.nonce
  );
}
