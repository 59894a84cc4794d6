import { isDeepStrictEqual } from 'node:util';
import { POLICY_KEY, USERS_PREFIX } from '@xylem/trust/pki';
import { canonicalPolicy, readPolicy, decide, isAdmin, loginsFor } from '@xylem/trust/policy';
import type { Decision, DialQuestion, Policy } from '@xylem/trust/policy';
import type { Mirror } from '../state/mirror.ts';
import { decodePolicyRecord } from '../state/policy-record.ts';
import { UnconfirmedGroups, withUnconfirmedGroups } from './unconfirmed-groups.ts';
import { decodeUser, groupsOf, sshKeyOf } from '../state/user-record.ts';
import type { Published, UserRecord } from '../state/user-record.ts';

/** What the store says about who may do what, ready for deciding. Never changes; a newer one replaces it. */
export interface Rules {
  /** 0: none was ever set. */
  readonly version: number;
  readonly policy: Policy;
  /** The policy as canonical JSON: what root proxies get, who read it ten times faster than YAML. */
  readonly canonical: string;
  /** Groups of users that are kept by the registry, for users in any; by name. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** By place, the newest first; of two at the same one the earlier counts. */
  readonly published: ReadonlyMap<string, PublishedBy>;
}

export type PublishedBy = Published & { readonly user: string };

type PolicyRules = Omit<Rules, 'groups' | 'published'>;

export interface InForceHooks {
  /** The store holds something that is no policy of this version: everything is denied until it is corrected. */
  readonly onUnreadable: (detail: string) => void;
  /** The stored policy was loaded, but part of it needs an administrator's attention. */
  readonly onNotice?: (detail: string) => void;
  /** Wall clock. */
  readonly now: () => number;
}

const NOTHING: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
const NONE_SET: PolicyRules = { version: 0, policy: NOTHING, canonical: canonicalPolicy(NOTHING) };
const NO_RULES: Rules = { ...NONE_SET, groups: new Map(), published: new Map() };
/** Changes of other records come in hundreds when agents renew: after one look the next comes so much later. */
const SETTLE_MS = 50;
/** A watch takes milliseconds. */
const SETTLED_MS = 2_000;
/** Groups of single sign-on end by themselves. */
const RECHECK_MS = 15_000;
const MAX_NOTICES = 50;

/**
 * The policy and the users as this replica's mirror of the store has them: at most a moment old. Decides everything that is
 * not a login: the admins of AdminService, `policy check`.
 */
export class PolicyInForce {
  readonly #mirror: Mirror;
  readonly #hooks: InForceHooks;
  readonly #listeners = new Set<(rules: Rules) => void>();
  readonly #stop: () => void;
  #rules = NO_RULES;
  #policyText: string | undefined;
  #unconfirmed = new UnconfirmedGroups(NOTHING);
  /** Records by their text, so that only changed ones are read. */
  #users: ReadonlyMap<string, UserRecord> = new Map();
  /** Users' names by their keys. */
  #sshKeys: ReadonlyMap<string, string> = new Map();
  /** Runs after each look; what changes meanwhile is looked at when it ends. */
  #settling: NodeJS.Timeout | undefined;
  #missed = false;
  readonly #recheck: NodeJS.Timeout;

  constructor(mirror: Mirror, hooks: InForceHooks) {
    this.#mirror = mirror;
    this.#hooks = hooks;
    this.#stop = mirror.onChange(() => this.#mirrorChanged());
    this.#recheck = setInterval(() => this.#refresh(), RECHECK_MS);
    this.#refresh();
  }

  get rules(): Rules {
    return this.#rules;
  }

  /** The groups of a user besides those of the policy. */
  groupsOf(user: string): readonly string[] {
    return this.#rules.groups.get(user) ?? [];
  }

  /**
   * The one answer that everybody gets.
   *
   * @param extra Groups that a single sign-on would bring; for trying out only.
   */
  decide(question: Omit<DialQuestion, 'groups'>, extra: readonly string[] = []): Decision {
    return decide(this.#rules.policy, { ...question, groups: [...this.groupsOf(question.user), ...extra] });
  }

  /** The names that a user may log in as by SSH certificate. @param extra As for `decide`. */
  loginsFor(question: Omit<DialQuestion, 'groups'>, extra: readonly string[] = []): readonly string[] {
    return loginsFor(this.#rules.policy, { ...question, groups: [...this.groupsOf(question.user), ...extra] });
  }

  /** undefined for a name that was never added, and has not come by single sign-on. */
  user(name: string): UserRecord | undefined {
    return [...this.#users.values()].find((record) => record.name === name);
  }

  /** Whose SSH key this is. @param key In base64, as on the wire of SSH. */
  userOfSshKey(key: string): string | undefined {
    return this.#sshKeys.get(key);
  }

  isAdmin(user: string): boolean {
    return isAdmin(this.#rules.policy, user, this.groupsOf(user));
  }

  /** False until the store's records have been read once: what is said before is not what they say. */
  get known(): boolean {
    return this.#mirror.revision > 0n;
  }

  /** Resolves with whether the store's records have been read once: at once when they have, after `waitMs` at the latest. */
  async becomesKnown(waitMs: number): Promise<boolean> {
    if (this.known) return true;
    const { promise, resolve } = Promise.withResolvers<void>();
    const late = setTimeout(resolve, waitMs);
    const stop = this.#mirror.onChange(resolve);
    await promise;
    clearTimeout(late);
    stop();
    return this.known;
  }

  /** Resolves when what was changed in the store is in force here; after 2 s in any case. This replica answers by it from then on. */
  async until(isSo: (rules: Rules) => boolean): Promise<void> {
    if (isSo(this.#rules)) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const late = setTimeout(resolve, SETTLED_MS);
    const stop = this.onChange((rules) => {
      if (isSo(rules)) resolve();
    });
    await promise;
    clearTimeout(late);
    stop();
  }

  /** Called after each change; returns the way to stop. */
  onChange(listener: (rules: Rules) => void): () => void {
    const entry = (rules: Rules): void => listener(rules);
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /** Idempotent. */
  close(): void {
    this.#stop();
    clearTimeout(this.#settling);
    clearInterval(this.#recheck);
    this.#listeners.clear();
  }

  #mirrorChanged(): void {
    if (this.#settling !== undefined) {
      this.#missed = true;
      return;
    }
    this.#refresh();
    this.#settling = setTimeout(() => {
      this.#settling = undefined;
      if (!this.#missed) return;
      this.#missed = false;
      this.#mirrorChanged();
    }, SETTLE_MS);
  }

  #refresh(): void {
    const policy = this.#policy();
    const [groups, published] = [this.#groups(), publishedBy(this.#users.values())];
    const isSame = sameGroups(groups, this.#rules.groups) && isDeepStrictEqual(published, this.#rules.published);
    if (policy === undefined && isSame) return;
    this.#rules = { ...(policy ?? this.#rules), groups, published };
    for (const listener of [...this.#listeners]) listener(this.#rules);
  }

  /** undefined: as before. */
  #policy(): PolicyRules | undefined {
    const text = this.#mirror.get(POLICY_KEY);
    if (text === this.#policyText) return undefined;
    this.#policyText = text;
    if (text === undefined) return NONE_SET;
    const record = decodePolicyRecord(text);
    const outcome = record && readPolicy(record.yaml);
    if (record !== undefined && outcome?.ok === true) {
      for (const notice of outcome.notices.slice(0, MAX_NOTICES)) this.#hooks.onNotice?.(notice);
      this.#unconfirmed = new UnconfirmedGroups(outcome.policy);
      const policy = withUnconfirmedGroups(outcome.policy);
      return { version: record.version, policy, canonical: canonicalPolicy(policy) };
    }
    this.#hooks.onUnreadable(`${POLICY_KEY} holds no policy of this version; all is denied; set the policy again`);
    return { ...NONE_SET, version: record?.version ?? 0 };
  }

  #groups(): ReadonlyMap<string, readonly string[]> {
    const users = new Map<string, UserRecord>();
    for (const text of this.#mirror.under(USERS_PREFIX)) {
      const record = this.#users.get(text) ?? decodeUser(text);
      if (record !== undefined) users.set(text, record);
    }
    this.#users = users;
    this.#sshKeys = new Map(
      [...users.values()].flatMap(({ name, sshKeys }) => sshKeys.map((line) => [sshKeyOf(line), name])),
    );
    const nowMs = this.#hooks.now();
    const groups = new Map<string, readonly string[]>();
    for (const record of users.values()) {
      const own = [...groupsOf(record, nowMs), ...this.#unconfirmed.of(record, nowMs)];
      if (own.length > 0) groups.set(record.name, own);
    }
    return groups;
  }
}

function publishedBy(users: Iterable<UserRecord>): ReadonlyMap<string, PublishedBy> {
  const all = [...users].flatMap(({ name: user, published, disabled }) =>
    disabled ? [] : published.map((one) => ({ ...one, user })),
  );
  all.sort((a, b) => b.sinceMs - a.sinceMs || (a.user < b.user ? 1 : -1));
  return new Map(all.map((one) => [one.at, one]));
}

function sameGroups(a: ReadonlyMap<string, readonly string[]>, b: ReadonlyMap<string, readonly string[]>): boolean {
  if (a.size !== b.size) return false;
  return [...a].every(([user, groups]) => b.get(user)?.join('\n') === groups.join('\n'));
}
