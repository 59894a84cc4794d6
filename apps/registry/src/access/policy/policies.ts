import { createHash, randomBytes } from 'node:crypto';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { POLICY_KEY, USERS_PREFIX, compareUnchanged } from '@xylem/pki';
import type { VersionedRecord } from '@xylem/pki';
import {
  findRedactedHeaders,
  formatPolicyProblem,
  readNewPolicy,
  isAdmin,
  findApproverWarnings,
  preparePolicyText,
  readPolicy,
  describeClientLosses,
  describeLosses,
  displacesPublication,
  findBlankPolicyProblem,
} from '@xylem/policy';
import type { AppsChange, KnownNames, Policy } from '@xylem/policy';
import { reviewOpenedPorts } from './opened-ports.ts';
import { listOpenIdClients, removeOpenIdClients } from './app-clients.ts';
import { summarizePolicyChange } from './change-summary.ts';
import { listPastLoginNames } from './name-reuse.ts';
import { listJoinedSites } from '../../machines/inventory/joined-agents.ts';
import { advanceSignInLimits } from './sign-in-limits.ts';
import { readPolicyKeys, signPolicy } from './signed-policy.ts';
import { SiteLabelReader } from './site-labels.ts';
import { hasAdministrator, NO_ADMINISTRATOR } from './administrators.ts';
import { runPaced } from '../../store/pacer.ts';
import { runAudited } from '../../store/audited-change.ts';
import {
  MAX_HISTORY,
  decodePolicyRecord,
  encodePolicyRecord,
  policyTextKey,
} from '../../store/records/policy-record.ts';
import type { PolicyRecord, PolicyVersion } from '../../store/records/policy-record.ts';
import { decodeUser, getUserGroups, toPolicyUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { holdsObsoleteKeys } from './obsolete-keys.ts';
import { describeFallbacks, findHostConflict, findSharingConflicts, listPublications, readApps } from './host-names.ts';
import type { HostNameDeps } from './host-names.ts';
import { findOldAppAgents } from './listed-nodes.ts';

export interface PolicyStoreDeps extends HostNameDeps {
  readonly unpublish: (user: string, actor: string, at: string) => Promise<void>;
  readonly audit: AuditLog;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

/** A stored policy version. If no policy has been set, the version is 0 and the text is empty. */
export interface StoredPolicy {
  readonly version: number;
  readonly yaml: string;
  readonly setBy: string;
  readonly setAtMs: number;
}

export type SetPolicyResult =
  | { readonly kind: 'set'; readonly version: number; readonly warnings: readonly string[] }
  /** The policy is valid, but was not stored because the request was a dry run. */
  | { readonly kind: 'valid'; readonly warnings: readonly string[] }
  | { readonly kind: 'invalid'; readonly problems: readonly string[] };

/** Stays below etcd's default transaction limit of 1.5 MiB, with room for overhead. */
const MAX_RECORD_BYTES = 1_400_000;
const NONE: StoredPolicy = { version: 0, yaml: '', setBy: '', setAtMs: 0 };

/**
 * Returns the keys of apps that the stored policy has revoked, and that `next` would make valid again. Revoked keys are
 * deleted in the background, which may have failed or not yet run.
 */
function listRevivedKeys(
  storedYaml: string | undefined,
  next: Pick<Policy, 'apps'>,
  users: readonly UserRecord[],
): readonly { readonly user: string; readonly at: string }[] {
  const stored = readPolicy(storedYaml ?? '');
  // A policy that this release cannot read may well have the apps.
  if (!stored.ok) return [];
  return users.flatMap(({ name: user, published, disabled }) =>
    published.flatMap((each) =>
      !disabled && !holdsObsoleteKeys(next, each) && holdsObsoleteKeys(stored.policy, each)
        ? { user, at: each.at }
        : [],
    ),
  );
}

/** Stores the policy and its version history. Every method rejects with a RegistryRequestError or a StoreDownError. */
export class PolicyStore {
  readonly #deps: PolicyStoreDeps;

  constructor(deps: PolicyStoreDeps) {
    this.#deps = deps;
  }

  /** Returns the given policy version, or the active one if `version` is 0. */
  async get(version = 0): Promise<StoredPolicy> {
    const { record } = await this.#read();
    if (version === 0) return record ?? NONE;
    if (record?.version === version) return record;
    const retained = record?.history.find((entry) => entry.version === version);
    if (retained === undefined)
      throw notFoundError(
        'invalid',
        `policy version ${version} not found; see the policy history for available versions`,
      );
    const text = await this.#deps.store.read(policyTextKey(retained.text), (value) => value);
    if (text.record === undefined)
      throw new RegistryRequestError('invalid', `the text of policy version ${version} is missing from the store`);
    return { ...retained, yaml: text.record };
  }

  /** Returns the active version and the retained earlier ones, newest first. */
  async history(): Promise<readonly PolicyVersion[]> {
    const { record } = await this.#read();
    return record === undefined ? [] : [record, ...record.history];
  }

  /**
   * Replaces the policy if `expected` is the active version, and rejects with a `conflict` error otherwise. A policy
   * without administrators is accepted with a warning, because each registry's local administrator keeps access.
   */
  async set(yaml: string, expected: number, actor: string, checkOnly = false): Promise<SetPolicyResult> {
    const blank = findBlankPolicyProblem(yaml);
    if (blank !== undefined) return { kind: 'invalid', problems: [blank] };
    await runPaced(preparePolicyText(yaml));
    const users = await this.#users();
    const known = knownNames(users, this.#deps.now());
    const removedUsers = new Set(listPastLoginNames(this.#deps.store.mirror).filter((name) => !known.users.has(name)));
    const labels = new SiteLabelReader(this.#deps.store.mirror, () => undefined).read();
    const outcome = readNewPolicy(yaml, {
      ...known,
      removedUsers,
      leaves: listJoinedSites(this.#deps.store.mirror),
      labels,
    });
    if (!outcome.ok) return { kind: 'invalid', problems: outcome.problems.map(formatPolicyProblem) };
    await yieldToEventLoop();
    const read = await this.#read();
    const change: AppsChange = [readApps(read.record?.yaml), outcome.policy.apps];
    const opened = reviewOpenedPorts(change, yaml);
    const problems = [
      ...findRedactedHeaders(outcome.policy),
      ...opened.problems,
      ...(await this.#findHostConflicts(change)),
      ...(await findSharingConflicts(this.#deps, read.record?.yaml ?? '', outcome.policy)),
    ];
    if (problems.length > 0) return { kind: 'invalid', problems };
    const publications = listPublications(users);
    const warnings = [
      ...describeLosses(change, publications),
      ...describeFallbacks(change),
      ...opened.warnings,
      ...findOldAppAgents(this.#deps.store.mirror, outcome.policy).values(),
      ...outcome.warnings,
      ...findLockoutWarnings(read.record?.yaml, outcome.policy, users, actor, this.#deps.now()),
    ];
    if (checkOnly) {
      const clientLosses = describeClientLosses(change, await listOpenIdClients(this.#deps.store));
      return { kind: 'valid', warnings: [...clientLosses, ...warnings] };
    }
    if ((read.record?.version ?? 0) !== expected) throw policyConflictError(read.record?.version ?? 0, expected);
    // Remove each publication while an app hides it, so that a failure halfway neither exposes nor destroys a service.
    const displaced = publications.filter(({ at, isApp }) => !isApp && displacesPublication(change, at));
    const { unpublish } = this.#deps;
    for (const { user, at } of displaced) if (change[0]?.has(at) === true) await unpublish(user, actor, at);
    for (const { user, at } of listRevivedKeys(read.record?.yaml, outcome.policy, users))
      await unpublish(user, actor, at);
    const [had, has] = [
      (host: string) => change[0]?.has(host) === true,
      (host: string) => change[1]?.has(host) === true,
    ];
    // The client of a removed app may have been left behind, and a new app of that name must not inherit it. An
    // unreadable policy may well have had the app.
    if (readPolicy(read.record?.yaml ?? '').ok) await removeOpenIdClients(this.#deps, (host) => !had(host), actor);
    const version = await this.#replace(read, yaml, actor, change, users);
    // A client without its app signs nobody in, so a failure is harmless.
    for (const host of await removeOpenIdClients(this.#deps, (each) => !has(each), actor).catch(() => []))
      warnings.push(`the OpenID client of ${host} was removed with the app`);
    for (const { user, at } of displaced)
      await unpublish(user, actor, at).catch(() =>
        warnings.push(`the app ${at} still hides a publication; run: xylem publish rm ${at}`),
      );
    return { kind: 'set', version, warnings };
  }

  /** Checks only new apps, so that a conflict that an earlier release stored does not block other changes. */
  async #findHostConflicts([before, after]: AppsChange): Promise<readonly string[]> {
    const conflicts: (string | undefined)[] = [];
    for (const host of after?.keys() ?? [])
      if (before?.has(host) !== true) conflicts.push(await findHostConflict(this.#deps, 'app', host));
    return conflicts.filter((each) => each !== undefined);
  }

  /** Returns a warning for each rule of the stored policy that lacks an approver. */
  async checkApprovers(): Promise<readonly string[]> {
    const { record } = await this.#read();
    const outcome = record && readPolicy(record.yaml);
    if (outcome?.ok !== true) return [];
    return findApproverWarnings(outcome.policy, (await this.#users()).map(toPolicyUser)).map(({ message }) => message);
  }

  /**
   * Stores the initial policy. Returns false if a policy already exists; only `set` can replace it.
   *
   * @param source The author to record in the history, such as `policy.file`.
   */
  async initialise(yaml: string, source: string): Promise<boolean> {
    const read = await this.#read();
    if (read.record !== undefined) return false;
    try {
      await this.#replace(read, yaml, source, [undefined, undefined], await this.#users());
      return true;
    } catch (error) {
      if (error instanceof RegistryRequestError && error.code === 'conflict') return false;
      throw error;
    }
  }

  async #replace(
    read: VersionedRecord<PolicyRecord>,
    written: string,
    actor: string,
    apps: AppsChange,
    users: readonly UserRecord[],
  ): Promise<number> {
    // Strip byte order marks, because earlier releases also read the stored text and reject a mark anywhere but at its
    // start.
    const yaml = removeByteOrderMarks(written);
    const { store, audit, now } = this.#deps;
    const before = read.record;
    const version = (before?.version ?? 0) + 1;
    const text = randomBytes(16).toString('hex');
    const earlier = before === undefined ? [] : [toPolicyVersion(before), ...before.history];
    const history = earlier.slice(0, MAX_HISTORY);
    const signInLimits = advanceSignInLimits(before?.signInLimits, apps, now());
    const record = { version, yaml, setBy: actor, setAtMs: now(), text, history, signInLimits };
    const value = encodePolicyRecord(record);
    if (Buffer.byteLength(value) > MAX_RECORD_BYTES) {
      throw new RegistryRequestError(
        'invalid',
        'the policy is too long for the store; use groups and patterns to make it shorter',
      );
    }
    // Write the text first, under a random key, so that the record never refers to a missing text.
    const copy = { type: 'put' as const, key: policyTextKey(text), value: yaml, lease: 0n };
    await store.commit({ compares: [], steps: [copy] });
    const change = signPolicy(await readPolicyKeys(store), record);
    // A hash of the full text would let auditors test guesses at the hidden values.
    const details = { version, before: version - 1, sha256: createHash('sha256').update(change.yaml).digest('hex') };
    const put = { type: 'put' as const, key: POLICY_KEY, value, lease: 0n };
    const plan = { compares: [compareUnchanged(read)], steps: [put] };
    const summary = await summarizePolicyChange([before?.yaml ?? '', yaml], users, now());
    const entry = { kind: 'policy.set', actor, subject: 'policy', details, change, ...summary } as const;
    const done = await runAudited(audit, entry, () => store.commit(plan));
    await this.#deleteTexts(done ? earlier.slice(MAX_HISTORY) : [{ text }]);
    if (done) return version;
    throw policyConflictError(undefined, version - 1);
  }

  /** Deletes policy texts. Errors are ignored, because they only leave unreferenced texts behind. */
  async #deleteTexts(entries: readonly { readonly text: string }[]): Promise<void> {
    const steps = entries.map(({ text }) => ({ type: 'delete' as const, key: policyTextKey(text) }));
    if (steps.length > 0) await this.#deps.store.commit({ compares: [], steps }).catch(() => false);
  }

  #read(): Promise<VersionedRecord<PolicyRecord>> {
    return this.#deps.store.read(POLICY_KEY, decodePolicyRecord);
  }

  async #users(): Promise<readonly UserRecord[]> {
    const reads = await this.#deps.store.list(USERS_PREFIX, decodeUser);
    return reads.flatMap(({ record }) => record ?? []);
  }
}

function toPolicyVersion({ version, setBy, setAtMs, text }: PolicyVersion): PolicyVersion {
  return { version, setBy, setAtMs, text };
}

export function policyConflictError(found: number | undefined, expected: number): RegistryRequestError {
  const cause = found === undefined ? 'another version was set concurrently' : `the current version is ${found}`;
  return new RegistryRequestError(
    'conflict',
    `policy version ${expected} is out of date: ${cause}; fetch the current policy and reapply your changes`,
  );
}

function knownNames(users: readonly UserRecord[], nowMs: number): Omit<KnownNames, 'leaves'> {
  const groups = new Set<string>();
  for (const user of users) for (const group of getUserGroups(user, nowMs)) groups.add(group);
  return { users: new Set(users.map(({ name }) => name)), groups, members: users.map(toPolicyUser) };
}

function findLockoutWarnings(
  activeText: string | undefined,
  policy: Policy,
  users: readonly UserRecord[],
  actor: string,
  nowMs: number,
): readonly string[] {
  const isAdministered = (each: Policy): boolean =>
    hasAdministrator(users, { policy: each, hasSingleSignOn: true, nowMs });
  if (!isAdministered(policy)) {
    const active = readPolicy(activeText ?? '');
    if (active.ok && isAdministered(active.policy)) return [NO_ADMINISTRATOR];
  }
  if (policy.admins.length === 0) return [];
  const members = new Set([...policy.groups.values()].flat());
  const named = policy.admins.flatMap((subject) => (subject.kind === 'user' ? [subject.user] : []));
  const known = users.filter(({ disabled }) => !disabled);
  const groups = new Map(known.map((user) => [user.name, getUserGroups(user, nowMs)]));
  const hasKnownAdmin = [...new Set([...members, ...named, ...groups.keys()])].some((user) =>
    isAdmin(policy, user, groups.get(user) ?? []),
  );
  if (!hasKnownAdmin)
    return [
      "no known user matches the policy's admins list, so only the registry's local administrator will have admin access",
    ];
  const user = actor.startsWith('user/') ? actor.slice('user/'.length) : undefined;
  if (user === undefined || user.startsWith('admin@') || isAdmin(policy, user, groups.get(user) ?? [])) return [];
  return [`you (${user}) are not an administrator under this policy`];
}
