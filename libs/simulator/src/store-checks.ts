import { PREFIX, PREFIX_END, decodeClaim, parseKey } from '@xylem/control';
import type { KeyValue } from '@xylem/store/types';
import type { ProxyProcess } from './proxy-process.ts';
import type { World } from './world.ts';

/** A registered root proxy as the store has it. */
export interface Registered {
  readonly createRevision: bigint;
}

/** Looks at the store itself, without delay, and remembers what was ever in it. */
export class StoreChecks {
  readonly #world: World;
  readonly #lastToken = new Map<string, bigint>();
  /** Tokens that were ever recorded, by key of the claim. */
  readonly #written = new Map<string, Set<bigint>>();
  /** The last token that each life of a proxy went by, by its nonce and the key of the claim. */
  readonly #used = new Map<string, bigint>();
  /** The greatest token that anybody ever went by, by key of the claim. */
  readonly #greatest = new Map<string, bigint>();
  #claims = new Map<string, KeyValue>();
  #members: ReadonlyMap<string, Registered> = new Map();
  #revision = 0n;
  #restores = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Registered root proxies as of now. */
  get members(): ReadonlyMap<string, Registered> {
    return this.#members;
  }

  /** Claim records as of now. */
  get claims(): readonly KeyValue[] {
    return [...this.#claims.values()];
  }

  /** S2 and S3 in the store: one claim per leaf cluster and root proxy, tokens rise, no record of an incarnation that is over, none taken from its holder. */
  afterStep(): void {
    const { store, restores } = this.#world.store;
    if (store.revision === this.#revision && restores === this.#restores) return;
    const restored = restores !== this.#restores;
    // What comes back with a backup is older than what was there.
    if (restored) this.#lastToken.clear();
    this.#restores = restores;
    this.#revision = store.revision;
    const before = { members: this.#members, claims: this.#claims };
    this.#read();
    for (const kv of this.#claims.values()) this.#checkClaim(kv);
    if (!restored) this.#checkVanished(before.members, before.claims);
  }

  #read(): void {
    const members = new Map<string, Registered>();
    const claims = new Map<string, KeyValue>();
    for (const kv of this.#world.store.list(PREFIX, PREFIX_END)) {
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

  /** S3: only whoever has the token takes a record away, and never while the claim is held by it. */
  #checkVanished(members: ReadonlyMap<string, Registered>, claims: ReadonlyMap<string, KeyValue>): void {
    for (const [key, old] of claims) {
      if (this.#claims.get(key)?.createRevision === old.createRevision) continue;
      const parsed = parseKey(key);
      if (parsed.kind !== 'claim') continue;
      const { proxy: name, leaf } = parsed.claim;
      // With the member gone its lease was revoked or lapsed, and the claims with it.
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

  /** S2: a token that a proxy goes by has been in the store, and is above all that it or an earlier life went by. */
  checkTokens(proxy: ProxyProcess): void {
    for (const { leaf, token } of proxy.root?.status().tunnels ?? []) {
      if (token === 0n) continue;
      const key = `${PREFIX}claims/${leaf}/${proxy.id}`;
      if (this.#written.get(key)?.has(token) !== true)
        this.#world.fail('S2', `${proxy.id} goes by token ${String(token)} of ${key}, which was never recorded`);
      const own = `${proxy.nonce} ${key}`;
      if (this.#used.get(own) === token) continue;
      this.#used.set(own, token);
      const greatest = this.#greatest.get(key) ?? 0n;
      if (token <= greatest)
        this.#world.fail('S2', `${proxy.id} goes by token ${String(token)} of ${key} after ${String(greatest)}`);
      this.#greatest.set(key, token);
    }
  }
}
