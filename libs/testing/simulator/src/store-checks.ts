import { MEMBERSHIP_PREFIX, MEMBERSHIP_PREFIX_END, decodeClaim, parseKey } from '@xylem/discovery';
import type { KeyValue } from '@xylem/store/types';
import type { ProxyProcess } from './proxy-process.ts';
import type { SimulatedDeployment } from './world.ts';

/** A root proxy's member record in the store. */
export interface RegisteredProxy {
  readonly createRevision: bigint;
}

/** Checks guarantees by reading the store directly and keeping a history of its tokens. */
export class StoreChecks {
  readonly #world: SimulatedDeployment;
  readonly #lastToken = new Map<string, bigint>();
  /** All tokens ever recorded, by claim key. */
  readonly #written = new Map<string, Set<bigint>>();
  /** Last token that each root proxy process used, by instance nonce and claim key. */
  readonly #used = new Map<string, bigint>();
  /** Highest token that any process has used, by claim key. */
  readonly #greatest = new Map<string, bigint>();
  #claims = new Map<string, KeyValue>();
  #members: ReadonlyMap<string, RegisteredProxy> = new Map();
  #revision = 0n;
  #restores = 0;

  constructor(world: SimulatedDeployment) {
    this.#world = world;
  }

  /** The currently registered root proxies. */
  get members(): ReadonlyMap<string, RegisteredProxy> {
    return this.#members;
  }

  /** The current claim records. */
  get claims(): readonly KeyValue[] {
    return [...this.#claims.values()];
  }

  /** Checks S2 and S3: tokens increase, claims belong to the current incarnation, and held claims are never deleted. */
  afterStep(): void {
    const { store, restores } = this.#world.store;
    if (store.revision === this.#revision && restores === this.#restores) return;
    const restored = restores !== this.#restores;
    // A restore legitimately brings back older tokens.
    if (restored) this.#lastToken.clear();
    this.#restores = restores;
    this.#revision = store.revision;
    const before = { members: this.#members, claims: this.#claims };
    this.#read();
    for (const kv of this.#claims.values()) this.#checkClaim(kv);
    if (!restored) this.#checkVanished(before.members, before.claims);
  }

  #read(): void {
    const members = new Map<string, RegisteredProxy>();
    const claims = new Map<string, KeyValue>();
    for (const kv of this.#world.store.list(MEMBERSHIP_PREFIX, MEMBERSHIP_PREFIX_END)) {
      const parsed = parseKey(kv.key);
      if (parsed.kind === 'member') members.set(parsed.proxy, kv);
      if (parsed.kind === 'claim') claims.set(kv.key, kv);
    }
    this.#members = members;
    this.#claims = claims;
  }

  #checkClaim(kv: KeyValue): void {
    const parsed = parseKey(kv.key);
    if (parsed.kind !== 'claim') return;
    const record = decodeClaim(kv.value);
    if (record === undefined) return this.#world.fail('S2', `claim ${kv.key} cannot be read`);
    const token = kv.createRevision;
    const last = this.#lastToken.get(kv.key) ?? 0n;
    if (token < last) this.#world.fail('S2', `token of ${kv.key} fell from ${String(last)} to ${String(token)}`);
    this.#lastToken.set(kv.key, token);
    this.#remember(kv.key, token);
    const member = this.#members.get(parsed.claim.proxy)?.createRevision ?? 'gone';
    const incarnation = record.incarnation;
    if (member !== incarnation) {
      this.#world.fail(
        'S3',
        `${kv.key} belongs to incarnation ${String(incarnation)}, but ${parsed.claim.proxy} is at ${String(member)}`,
      );
    }
  }

  #remember(key: string, token: bigint): void {
    const tokens = this.#written.get(key) ?? new Set();
    tokens.add(token);
    this.#written.set(key, tokens);
  }

  /** Checks S3: a claim record is never deleted while a tunnel holds the claim with its token. */
  #checkVanished(members: ReadonlyMap<string, RegisteredProxy>, claims: ReadonlyMap<string, KeyValue>): void {
    for (const [key, old] of claims) {
      if (this.#claims.get(key)?.createRevision === old.createRevision) continue;
      const parsed = parseKey(key);
      if (parsed.kind !== 'claim') continue;
      const { proxy: name, leaf } = parsed.claim;
      // If the member is gone, its lease was revoked or expired, which also deletes its claims.
      if (members.get(name)?.createRevision !== this.#members.get(name)?.createRevision) continue;
      const held = this.#world
        .instances(name)
        .flatMap((proxy) => proxy.root?.status().tunnels ?? [])
        .find(
          (tunnel) =>
            tunnel.leaf === (leaf as string) && tunnel.token !== 0n && (tunnel.token as bigint) === old.createRevision,
        );
      if (held !== undefined) {
        this.#world.fail(
          'S3',
          `the record of ${key} was taken from ${held.agent}, which holds the claim by token ${String(held.token)}`,
        );
      }
    }
  }

  /** Checks S2: each token that a root proxy uses was recorded, and is higher than all tokens used before it. */
  checkTokens(proxy: ProxyProcess): void {
    for (const { leaf, token } of proxy.root?.status().tunnels ?? []) {
      if (token === 0n) continue;
      const key = `${MEMBERSHIP_PREFIX}claims/${leaf}/${proxy.id}`;
      if (this.#written.get(key)?.has(token) !== true)
        this.#world.fail('S2', `${proxy.id} uses token ${String(token)} of ${key}, which was never recorded`);
      const own = `${proxy.nonce} ${key}`;
      if (this.#used.get(own) === token) continue;
      this.#used.set(own, token);
      const greatest = this.#greatest.get(key) ?? 0n;
      if (token <= greatest)
        this.#world.fail('S2', `${proxy.id} uses token ${String(token)} of ${key} after ${String(greatest)}`);
      this.#greatest.set(key, token);
    }
  }
}
