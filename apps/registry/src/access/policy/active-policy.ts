import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { RegistryRequestError } from '@xylem/operations/errors';
import { POLICY_KEY, USERS_PREFIX } from '@xylem/pki';
import {
  encodeAppsWithOptions,
  encodeDistributedPolicy,
  readPolicy,
  resolveAppKey,
  findNextExpiry,
  isAdmin,
  isSameList,
  listChangedKeys,
  mayAudit,
  withRouteRules,
} from '@xylem/policy';
import type { Policy, Rule } from '@xylem/policy';
import { ACCESS_REQUESTS_PREFIX, decodeAccessRequest } from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import { ADDRESSES_KEY, decodeAddresses } from '../../store/records/public-address-record.ts';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { rolledBackError } from '../../store/rollback-hold.ts';
import type { RollbackHold } from '../../store/rollback-hold.ts';
import { holdsObsoleteKeys } from './obsolete-keys.ts';
import { restrictToHold } from './held-policy.ts';
import { findServerNameConflict, indexServerNames } from './server-names.ts';
import type { ServerNameSettings } from './server-names.ts';
import { SiteLabelReader } from './site-labels.ts';
import { TargetDecisions } from './target-decisions.ts';
import { listApprovedRules, withoutExpiredRestrictions, listApprovals } from './temporary-rules.ts';
import type { RequestContext } from './temporary-rules.ts';
import { UnconfirmedGroups, withUnconfirmedGroups } from './unconfirmed-groups.ts';
import { decodeUser, getUserGroups, extractSshKey, hasPublicationEnded } from '../../store/records/user-record.ts';
import type { PublicationRecord, UserRecord } from '../../store/records/user-record.ts';
import { decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';

/** An immutable snapshot of the policy, group memberships and publications, ready for access decisions. */
export interface AccessSnapshot {
  /** Policy version, or 0 if no policy has been set. */
  readonly version: number;
  /** The stored policy, with the trusted labels and an expiring allow rule for each approved access request. */
  readonly policy: Policy;
  /** The policy as root proxies receive it. */
  readonly distributed: string;
  /** The web apps that use HTTPS or options, as JSON. These apps are not included in `distributed`. */
  readonly appsWithOptions: string;
  /** Group memberships by user name. Users without groups are omitted. A list is replaced only if it changes. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** The additional SSH accounts from user records, by user name. Users without any are omitted. */
  readonly userLogins: ReadonlyMap<string, readonly string[]>;
  /** Publications by public port or host name, newest first. If two conflict, the older one wins. */
  readonly published: ReadonlyMap<string, UserPublication>;
  /**
   * The publications of which root proxies are not told, so that none serves them whatever its release: those whose
   * owner's sign-on has lapsed, those of a user who is no administrator under a name of the server, and all while a
   * rollback has not been accepted.
   */
  readonly withheld: ReadonlySet<string>;
}

export type UserPublication = PublicationRecord & { readonly user: string };

type PolicyRules = Pick<AccessSnapshot, 'version' | 'policy' | 'appsWithOptions'>;

export interface ActivePolicyHooks {
  readonly serverNames?: ServerNameSettings;
  /** Called if the stored policy cannot be parsed. All access is denied until it is replaced. */
  readonly onUnreadable: (detail: string) => void;
  /** Called when the stored policy was loaded but part of it needs an administrator's attention. */
  readonly onNotice?: (detail: string) => void;
  /** Whether a user's last single sign-on is too old for their publications to be served. */
  readonly hasLapsed?: (user: UserRecord | undefined) => boolean;
  /** Returns the same object until the hold changes. */
  readonly findHold?: () => RollbackHold | undefined;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

const DENY_ALL_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
const UNSET_POLICY: PolicyRules = { version: 0, policy: DENY_ALL_POLICY, appsWithOptions: '' };
const NO_RULES: AccessSnapshot = {
  ...UNSET_POLICY,
  distributed: encodeDistributedPolicy(DENY_ALL_POLICY),
  groups: new Map(),
  userLogins: new Map(),
  published: new Map(),
  withheld: new Set(),
};
/** Minimum interval between refreshes. Agent renewals change unrelated records in bursts of hundreds. */
const REFRESH_INTERVAL_MS = 50;
/** How long to wait for a write to reach the mirror, which normally takes milliseconds. */
const PROPAGATION_TIMEOUT_MS = 2_000;
/** SSO group memberships expire without a store change, so they are re-evaluated at this interval. */
const RECHECK_MS = 15_000;
const LOAD_TIMEOUT_MS = 1_000;
const MAX_NOTICES = 50;

/** Keeps the policy and the users up to date with this replica's store mirror, which may lag the store slightly. */
export class ActivePolicy {
  readonly decisions: TargetDecisions;
  readonly #mirror: StoreMirror;
  readonly #hooks: ActivePolicyHooks;
  readonly #listeners = new Set<(rules: AccessSnapshot) => void>();
  readonly #subscriptions: readonly (() => void)[];
  readonly #labelReader: SiteLabelReader;
  #rules = NO_RULES;
  #stored = UNSET_POLICY;
  /** The stored policy with the trusted labels. It is replaced only when either changes, because caches are keyed by it. */
  #labelled = DENY_ALL_POLICY;
  /** The stored policy and the approved requests from which `#rules` was built. */
  #combined = UNSET_POLICY;
  #approvedRules: readonly Rule[] = [];
  #hold: RollbackHold | undefined;
  #nameNotices: ReadonlySet<string> = new Set();
  #requests: readonly AccessRequestRecord[] = [];
  #pendingRequests: readonly AccessRequestRecord[] = [];
  #requestTexts: readonly string[] = [];
  /** Timer that refreshes the snapshot when the next rule or publication expires. */
  #expiry: NodeJS.Timeout | undefined;
  #policyText: string | undefined;
  #unconfirmed = new UnconfirmedGroups(DENY_ALL_POLICY);
  #userTexts: readonly string[] = [];
  #users: readonly UserRecord[] = [];
  #usersByName: ReadonlyMap<string, UserRecord> = new Map();
  /** User names by SSH public key. */
  #sshKeys: ReadonlyMap<string, string> = new Map();
  /** Timer that starts after each refresh. Changes that arrive while it is running are applied when it fires. */
  #throttle: NodeJS.Timeout | undefined;
  #refreshPending = false;
  /** Whether the snapshot has ever been built from a loaded mirror. */
  #hasLoaded = false;
  readonly #recheck: NodeJS.Timeout;

  constructor(mirror: StoreMirror, hooks: ActivePolicyHooks) {
    this.#mirror = mirror;
    this.#hooks = hooks;
    this.decisions = new TargetDecisions(this, mirror, () => hooks.now());
    this.#labelReader = new SiteLabelReader(mirror, hooks.onUnreadable);
    this.#subscriptions = [
      mirror.onChange(() => this.#mirrorChanged()),
      // Apply throttled changes before a large `xylem apply` starts, because they would otherwise be delayed until it
      // ends.
      mirror.onBeforeBulkChange(() => this.refresh()),
    ];
    this.#recheck = setInterval(() => this.refresh(), RECHECK_MS);
    this.refresh();
  }

  get rules(): AccessSnapshot {
    return this.#rules;
  }

  /** Whether this release cannot read the stored policy. `rules` then denies everything. */
  get isUnreadable(): boolean {
    return this.#policyText !== undefined && this.#stored.policy === DENY_ALL_POLICY;
  }

  /** Whether `rules` is restricted to the administrators of a rollback that has not been accepted. */
  get isHeld(): boolean {
    return this.#hold !== undefined;
  }

  get servedPublications(): readonly UserPublication[] {
    const { policy, published, withheld } = this.#rules;
    return [...published.values()].filter((each) => !withheld.has(each.at) && !holdsObsoleteKeys(policy, each));
  }

  get users(): readonly UserRecord[] {
    return this.#users;
  }

  get requests(): readonly AccessRequestRecord[] {
    return this.#requests;
  }

  /** The requests that wait for a decision, and that the policy still permits. Listeners are told when they change. */
  get pendingRequests(): readonly AccessRequestRecord[] {
    return this.#pendingRequests;
  }

  /** The state against which access requests are checked. */
  get requestContext(): RequestContext {
    return {
      policy: this.#labelled,
      groups: this.#rules.groups,
      findUser: (name) => this.user(name),
      findReservation: (query) => this.decisions.findReservation(query),
      nowMs: this.#hooks.now(),
    };
  }

  /** Returns the decisions that would follow from a policy that is not stored yet, with the current approvals. */
  previewDecisions(draft: Policy): TargetDecisions {
    const { now } = this.#hooks;
    const written = withUnconfirmedGroups(draft);
    const policy = { ...written, rules: [...withoutExpiredRestrictions(written.rules, now()), ...this.#approvedRules] };
    const source = {
      rules: { ...this.#rules, policy: withRouteRules(policy) },
      getUserGroups: (name: string) => this.getUserGroups(name),
      user: (name: string) => this.user(name),
    };
    return new TargetDecisions(source, this.#mirror, now);
  }

  /** Waits up to 2 s for a stored access request to take effect, so that callers can read their own writes. */
  async waitForRequest({ id, status }: AccessRequestRecord): Promise<void> {
    const deadline = performance.now() + PROPAGATION_TIMEOUT_MS;
    const isVisible = (): boolean => this.#requests.some((request) => request.id === id && request.status === status);
    while (!isVisible() && performance.now() < deadline) await sleep(REFRESH_INTERVAL_MS / 2);
  }

  /** Returns the user's groups, excluding those that the policy itself defines. */
  getUserGroups(user: string): readonly string[] {
    return this.#rules.groups.get(user) ?? [];
  }

  user(name: string): UserRecord | undefined {
    const record = this.#usersByName.get(name);
    if (record === undefined || record.createdAtMs !== undefined) return record;
    // A record may lack the user's creation time, so fall back to the state record. The time distinguishes this
    // user's access requests from those of an earlier user with the same name.
    const state = decodeUserState(this.#mirror.get(userStateKey(name)) ?? '');
    const createdAtMs = state?.isRemoved === true ? state.revokedBeforeMs : state?.createdAtMs;
    return { ...record, createdAtMs };
  }

  /**
   * Throws a RegistryRequestError if the user has changed during a large `xylem apply` that is still running. Access
   * decisions use the old groups until the run ends, so a new login would escape the rules that restrict the new
   * groups. Also throws if a rollback has not been accepted, unless the user is an administrator of the hold.
   */
  checkNotHeldBack(record: UserRecord): void {
    if (this.#hooks.findHold?.()?.admins.includes(record.name) === false) throw rolledBackError();
    if (this.#mirror.get(APPLY_PROGRESS_KEY) === undefined) return;
    const describe = (each: UserRecord | undefined): unknown =>
      each && [each.disabled, each.createdAtMs, getUserGroups(each, this.#hooks.now())];
    if (isDeepStrictEqual(describe(this.#usersByName.get(record.name)), describe(record))) return;
    throw new RegistryRequestError('unavailable', 'a large configuration change is being applied', 'try again shortly');
  }

  /** Returns the name of the user who owns an SSH key, given in base64-encoded SSH wire format. */
  userOfSshKey(key: string): string | undefined {
    return this.#sshKeys.get(key);
  }

  isAdmin(user: string): boolean {
    return isAdmin(this.#rules.policy, user, this.getUserGroups(user));
  }

  /**
   * Applies throttled changes now, so that a request sees the most recent changes. Rejects with a StoreDownError if the
   * policy is not loaded within `LOAD_TIMEOUT_MS`.
   */
  async catchUp(): Promise<void> {
    if (!(await this.waitUntilLoaded(LOAD_TIMEOUT_MS))) throw new StoreDownError('the policy is not loaded');
    if (!this.#refreshPending) return;
    this.#refreshPending = false;
    this.refresh();
  }

  /** Whether the user is an administrator or an auditor. */
  mayAudit(user: string): boolean {
    return user.startsWith(ADMIN_PREFIX) || mayAudit(this.#rules.policy, user, this.getUserGroups(user));
  }

  /** Whether the records have been loaded from the store. Decisions made before that are not meaningful. */
  get known(): boolean {
    return this.#mirror.revision > 0n;
  }

  /** Waits up to `waitMs` for the records to be loaded, and resolves with whether they were. */
  async waitUntilLoaded(waitMs: number): Promise<boolean> {
    if (this.known) return true;
    const { promise, resolve } = Promise.withResolvers<void>();
    const late = setTimeout(resolve, waitMs);
    const stop = this.#mirror.onChange(resolve);
    await promise;
    clearTimeout(late);
    stop();
    return this.known;
  }

  /** Waits up to 2 s for the rules to satisfy a predicate, so that callers can read their own writes. */
  async until(predicate: (rules: AccessSnapshot) => boolean): Promise<void> {
    if (predicate(this.#rules)) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const late = setTimeout(resolve, PROPAGATION_TIMEOUT_MS);
    const stop = this.onChange((rules) => {
      if (predicate(rules)) resolve();
    });
    await promise;
    clearTimeout(late);
    stop();
  }

  /** Registers a change listener and returns a function that removes it. */
  onChange(listener: (rules: AccessSnapshot) => void): () => void {
    const entry = (rules: AccessSnapshot): void => listener(rules);
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /** Stops following the store. Safe to call more than once. */
  close(): void {
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    clearTimeout(this.#throttle);
    clearTimeout(this.#expiry);
    clearInterval(this.#recheck);
    this.#listeners.clear();
  }

  #mirrorChanged(): void {
    if (this.#throttle !== undefined) {
      this.#refreshPending = true;
      return;
    }
    this.refresh();
    this.#throttle = setTimeout(() => {
      this.#throttle = undefined;
      if (!this.#refreshPending) return;
      this.#refreshPending = false;
      this.#mirrorChanged();
    }, REFRESH_INTERVAL_MS);
  }

  /** Applies the changes that are waiting for the next refresh, and returns whether there were any. */
  flush(): boolean {
    if (!this.#refreshPending) return false;
    this.#refreshPending = false;
    this.refresh();
    return true;
  }

  /** Brings the rules up to date with the mirror at once. */
  refresh(): void {
    // Keep the old records until a large `xylem apply` has finished. A mix of old and new records could allow access
    // that neither state allows.
    const isHeld = this.#hasLoaded && this.#mirror.get(APPLY_PROGRESS_KEY) !== undefined;
    this.#hasLoaded = this.known;
    const loaded = isHeld ? undefined : this.#loadPolicy();
    this.#stored = loaded ?? this.#stored;
    if (!isHeld) this.#loadUsers();
    const groups = this.#listGroups();
    const published = indexPublications(this.#users, this.#hooks.now());
    const siteLabels = isHeld ? this.#labelled.siteLabels : this.#labelReader.read();
    if (loaded !== undefined || siteLabels !== this.#labelled.siteLabels)
      this.#labelled = { ...this.#stored.policy, siteLabels };
    const combined = this.#combinePolicy(groups, published, this.#findWithheld(published, groups));
    const before = this.#rules;
    const hasSameGroups = sameGroups(groups, before.groups);
    const logins = indexUserLogins(this.#users);
    const userLogins = sameGroups(logins, before.userLogins) ? before.userLogins : logins;
    const isSame =
      hasSameGroups &&
      userLogins === before.userLogins &&
      siteLabels === before.policy.siteLabels &&
      isDeepStrictEqual(published, before.published);
    const [wasPending, context] = [this.#pendingRequests, { ...this.requestContext, groups }];
    this.#pendingRequests = this.#requests.filter(
      (each) => each.status === 'pending' && listApprovals(each, context).length > 0,
    );
    if (combined === undefined && isSame) {
      if (!isDeepStrictEqual(wasPending, this.#pendingRequests)) this.#notifyListeners();
      return;
    }
    const policy = { ...(combined ?? before).policy, siteLabels };
    this.#rules = {
      ...before,
      ...combined,
      policy,
      groups: hasSameGroups ? before.groups : groups,
      userLogins,
      published,
    };
    this.#notifyListeners();
  }

  #notifyListeners(): void {
    for (const listener of [...this.#listeners]) listener(this.#rules);
  }

  /**
   * Returns the current `withheld` set if nothing has changed, and reports each new cause. What an administrator has
   * put under a name of the server stays served, because earlier releases allowed that.
   */
  #findWithheld(published: AccessSnapshot['published'], groups: AccessSnapshot['groups']): AccessSnapshot['withheld'] {
    const [{ policy }, before] = [this.#stored, this.#rules.withheld];
    const addresses = this.#mirror.decode(ADDRESSES_KEY, decodeAddresses);
    const withheld = new Set(this.#hooks.findHold?.() === undefined ? [] : published.keys());
    const notices = new Set<string>();
    for (const [host, name] of indexServerNames(this.#hooks.serverNames ?? {}, addresses, this.#mirror)) {
      const [isApp, user] = [resolveAppKey(policy.apps, host) !== undefined, published.get(host)?.user];
      const publisher = isApp || user === undefined ? undefined : { policy, user, groups: groups.get(user) ?? [] };
      const conflict = isApp || publisher ? findServerNameConflict(host, name, publisher) : undefined;
      if (conflict === undefined) continue;
      if (publisher && !isAdmin(policy, publisher.user, publisher.groups)) withheld.add(host);
      const holder = isApp ? 'an app' : `a publication by ${user}`;
      notices.add(`${holder} ${withheld.has(host) ? 'is not served' : 'has a name of the server'}: ${conflict}`);
    }
    for (const { at, user } of published.values()) {
      if (this.#hooks.hasLapsed?.(this.#usersByName.get(user)) !== true) continue;
      withheld.add(at);
      notices.add(
        `the publication ${at} is not served, because the single sign-on of ${user} has lapsed; the next one resumes it`,
      );
    }
    for (const notice of notices) if (!this.#nameNotices.has(notice)) this.#hooks.onNotice?.(notice);
    this.#nameNotices = notices;
    return isDeepStrictEqual(withheld, before) ? before : withheld;
  }

  /** Applies access requests and expiries to the stored policy. Returns undefined if the result has not changed. */
  #combinePolicy(
    groups: AccessSnapshot['groups'],
    published: AccessSnapshot['published'],
    withheld: AccessSnapshot['withheld'],
  ): Omit<AccessSnapshot, 'groups' | 'userLogins' | 'published'> | undefined {
    const texts = this.#mirror.under(ACCESS_REQUESTS_PREFIX);
    if (texts !== this.#requestTexts) this.#requests = texts.flatMap((text) => decodeAccessRequest(text) ?? []);
    this.#requestTexts = texts;
    const context = { ...this.requestContext, groups };
    const { nowMs } = context;
    const stored = this.#stored;
    const hold = this.#hooks.findHold?.();
    const approved = hold === undefined ? listApprovedRules(this.#requests, context) : [];
    const rules = [...withoutExpiredRestrictions(stored.policy.rules, nowMs), ...approved];
    const nextEndMs = published.values().reduce((next, { untilMs = Infinity }) => Math.min(next, untilMs), Infinity);
    const untilNextMs = Math.min(findNextExpiry({ rules }, nowMs), nextEndMs) - nowMs;
    clearTimeout(this.#expiry);
    if (untilNextMs <= RECHECK_MS) this.#expiry = setTimeout(() => this.refresh(), untilNextMs);
    const policy = hold ? restrictToHold({ ...stored.policy, rules }, groups, hold) : { ...stored.policy, rules };
    const isSame =
      stored === this.#combined &&
      hold === this.#hold &&
      (this.#labelled.siteLabels === this.#rules.policy.siteLabels || !hasRoutes(policy)) &&
      (hold === undefined || sameGroups(groups, this.#rules.groups)) &&
      countInForce(policy.rules) === countInForce(this.#rules.policy.rules);
    if (isSame && withheld === this.#rules.withheld && isDeepStrictEqual(approved, this.#approvedRules))
      return undefined;
    this.#combined = stored;
    this.#approvedRules = approved;
    this.#hold = hold;
    const complete = withRouteRules({ ...policy, siteLabels: this.#labelled.siteLabels });
    return { ...stored, policy: complete, withheld, distributed: encodeDistributedPolicy(complete) };
  }

  /** Parses the stored policy. Returns undefined if it has not changed. */
  #loadPolicy(): PolicyRules | undefined {
    const text = this.#mirror.get(POLICY_KEY);
    if (text === this.#policyText) return undefined;
    this.#policyText = text;
    if (text === undefined) return UNSET_POLICY;
    const record = decodePolicyRecord(text);
    const outcome = record && readPolicy(record.yaml);
    if (record !== undefined && outcome?.ok === true) {
      for (const notice of outcome.notices.slice(0, MAX_NOTICES)) this.#hooks.onNotice?.(notice);
      this.#unconfirmed = new UnconfirmedGroups(outcome.policy);
      const policy = withUnconfirmedGroups(outcome.policy);
      return { version: record.version, policy, appsWithOptions: encodeAppsWithOptions(policy.apps) };
    }
    this.#hooks.onUnreadable(
      `${POLICY_KEY} is not a valid policy for this release, so all access is denied; set the policy again`,
    );
    return { ...UNSET_POLICY, version: record?.version ?? 0 };
  }

  #loadUsers(): void {
    const texts = this.#mirror.under(USERS_PREFIX);
    if (texts === this.#userTexts) return;
    this.#userTexts = texts;
    this.#users = this.#mirror.decodeUnder(USERS_PREFIX, decodeUser).filter((record) => record !== undefined);
    this.#usersByName = new Map(this.#users.map((record) => [record.name, record]));
    this.#sshKeys = new Map(
      this.#users.flatMap(({ name, sshKeys }) => sshKeys.map((line) => [extractSshKey(line), name])),
    );
  }

  #listGroups(): ReadonlyMap<string, readonly string[]> {
    const nowMs = this.#hooks.now();
    const groups = new Map<string, readonly string[]>();
    for (const record of this.#users) {
      const [confirmed, unconfirmed] = [getUserGroups(record, nowMs), this.#unconfirmed.of(record, nowMs)];
      const own = unconfirmed.length === 0 ? confirmed : [...confirmed, ...unconfirmed];
      const known = this.#rules.groups.get(record.name);
      if (own.length > 0) groups.set(record.name, known !== undefined && isSameList(known, own) ? known : own);
    }
    return groups;
  }
}

function countInForce(rules: readonly Rule[]): number {
  return rules.filter(({ isLapsed, isForRoutes }) => (isLapsed ?? isForRoutes) !== true).length;
}

function hasRoutes({ apps }: Policy): boolean {
  return apps?.values().some(({ options }) => options?.routes !== undefined) === true;
}

function indexPublications(users: Iterable<UserRecord>, nowMs: number): ReadonlyMap<string, UserPublication> {
  const all = [...users].flatMap(({ name: user, published, disabled }) =>
    disabled ? [] : published.flatMap((one) => (hasPublicationEnded(one, nowMs) ? [] : { ...one, user })),
  );
  all.sort((a, b) => b.sinceMs - a.sinceMs || (a.user < b.user ? 1 : -1));
  return new Map(all.map((one) => [one.at, one]));
}

function indexUserLogins(users: Iterable<UserRecord>): AccessSnapshot['userLogins'] {
  return new Map([...users].flatMap(({ name, logins = [] }) => (logins.length === 0 ? [] : [[name, logins] as const])));
}

function sameGroups(a: ReadonlyMap<string, readonly string[]>, b: ReadonlyMap<string, readonly string[]>): boolean {
  return listChangedKeys(a, b).length === 0;
}
