/**
 * Chooses the policy of the restored store, and reports the users who may have more access under it than under the
 * latest logged policy.
 */
import { createHash, randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { POLICY_KEY, USERS_PREFIX } from '@xylem/pki';
import {
  formatPolicyProblem,
  isRestrictingRule,
  listSubjectUses,
  matchesSubject,
  readNewPolicy,
  readPolicy,
  redactPolicyText,
  resolvePrincipals,
  describeLosses,
  displacesPublication,
  findBlankPolicyProblem,
} from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import * as z from 'zod';
import {
  MAX_HISTORY,
  decodePolicyRecord,
  encodePolicyRecord,
  policyTextKey,
} from '../../store/records/policy-record.ts';
import { getUserGroups, decodeUser, encodeUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { BackupError } from '../archive.ts';
import type { ReplayEvent } from './events.ts';
import { listAllGroups, nameUsers } from './policy-effect.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';
import { listPublications, readApps } from '../../access/policy/host-names.ts';
import { advanceSignInLimits } from '../../access/policy/sign-in-limits.ts';

/** A policy that replaces the one in the backup. */
export interface PolicyFile {
  readonly path: string;
  readonly yaml: string;
}

const NO_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

const policyChange = z.object({ yaml: z.string() });

export class PolicyReplay {
  readonly #store: RestoredStore;
  readonly #replacement: PolicyFile | undefined;
  readonly #restored: Policy;
  /** The last logged policy change. Set only if the restored policy may not reflect that change. */
  readonly #missed: ReplayEvent<'policy'> | undefined;
  /**
   * The policy that `#missed` set, if the log has its text. It is never restored, because a log must not grant access.
   */
  readonly #latest: Policy | undefined;

  /** Throws a BackupError if `replacement` is invalid. */
  constructor(store: RestoredStore, events: readonly ReplayEvent<'policy'>[], replacement: PolicyFile | undefined) {
    this.#store = store;
    this.#replacement = replacement;
    const last = events.at(-1);
    const savedVersion = store.get(POLICY_KEY, decodePolicyRecord)?.version ?? 0;
    const lastVersion = last === undefined ? 0 : (last.values.version ?? Infinity);
    if (replacement !== undefined) replacePolicy(store, replacement, Number.isFinite(lastVersion) ? lastVersion : 0);
    limitSignIns(
      store,
      events.filter((each) => (each.values.version ?? Infinity) > savedVersion || !store.includes(each)),
    );
    const yaml = store.get(POLICY_KEY, decodePolicyRecord)?.yaml ?? '';
    const restored = parse(yaml);
    // The log omits the values of request headers, so redact those values before comparing the policies.
    const redacted = redactPolicyText(yaml);
    this.#restored = restored === undefined ? NO_POLICY : (parse(redacted) ?? restored);
    if (last === undefined || (lastVersion <= savedVersion && store.includes(last))) return;
    const sha256 = last.values.sha256;
    // The hash omits those values too, so it cannot vouch for a backup that is older than the change.
    const texts = replacement === undefined && lastVersion > savedVersion ? [yaml] : [yaml, redacted];
    const isLogged = texts.some((text) => sha256 === createHash('sha256').update(text).digest('hex'));
    if (sha256 === undefined ? replacement !== undefined : isLogged) return;
    const logged = policyChange.safeParse(last.change).data;
    this.#missed = last;
    this.#latest = logged && parse(logged.yaml);
  }

  /**
   * The union of the restored and the latest policy. The effect of a group or label is judged against both, so that the
   * restored records stay safe when the operator sets the latest policy.
   */
  get combined(): Policy {
    const both = [this.#restored, this.#latest ?? NO_POLICY];
    const groups = new Map<string, readonly string[]>();
    for (const [name, members] of both.flatMap((each) => [...each.groups]))
      groups.set(name, [...(groups.get(name) ?? []), ...members]);
    return {
      ...this.#restored,
      groups,
      admins: both.flatMap(({ admins }) => admins),
      auditors: both.flatMap(({ auditors = [] }) => auditors),
      requireMfa: both.flatMap(({ requireMfa = [] }) => requireMfa),
      rules: both.flatMap(({ rules }) => rules),
    };
  }

  /** Removes the publications that the replacement policy ends. Call this after the users have been replayed. */
  displacePublications(): void {
    const store = this.#store;
    const change = [
      parse(store.getSaved(POLICY_KEY, decodePolicyRecord)?.yaml ?? '')?.apps,
      this.#restored.apps,
    ] as const;
    for (const [key, user] of store.list(USERS_PREFIX, decodeUser)) {
      for (const loss of describeLosses(change, listPublications([user]))) store.withdrawn.add(`policy: ${loss}`);
      const published = user.published.filter(({ at }) => !displacesPublication(change, at));
      if (published.length < user.published.length) store.put(key, encodeUser({ ...user, published }));
    }
  }

  /** Reports a policy change that the restored policy lacks. Call this after the users have been replayed. */
  report(): void {
    const [store, last, latest] = [this.#store, this.#missed, this.#latest];
    if (last === undefined) return;
    const change = `policy version ${last.values.version}, which ${last.actor} set at ${last.time}`;
    const problem =
      this.#replacement === undefined
        ? `the backup's policy is older than ${change}, and may allow more`
        : `${this.#replacement.path} differs from ${change}`;
    const users = nameUsers(
      store,
      latest === undefined ? () => true : createGainTest(this.#restored, latest, store.nowMs),
    );
    const text = `${problem}; restore again with the latest policy, or set the policy as soon as the registry has started${users}`;
    store.undecided.push({ text, repeatWith: 'policy', command: xylem('policy', 'set', 'FILE') });
  }
}

function parse(yaml: string): Policy | undefined {
  const outcome = readPolicy(yaml);
  return outcome.ok ? outcome.policy : undefined;
}

/**
 * Returns a test for whether `restored` gives a user a right that `latest` does not, or lacks a restriction of
 * `latest`.
 */
function createGainTest(restored: Policy, latest: Policy, nowMs: number): (user: UserRecord) => boolean {
  const hasOtherApp = [...(restored.apps ?? [])].some(([host, app]) => !isDeepStrictEqual(app, latest.apps?.get(host)));
  if (hasOtherApp || (latest.cutOpenConnections && !restored.cutOpenConnections)) return () => true;
  const [inRestored, inLatest] = [indexTerms(restored), indexTerms(latest)];
  const exceeds = (one: Set<string>, other: Set<string>): boolean => [...one].some((term) => !other.has(term));
  return (user) => {
    const [valid, all] = [getUserGroups(user, nowMs), listAllGroups(user)];
    return (
      exceeds(inRestored('grants', user.name, valid), inLatest('grants', user.name, valid)) ||
      exceeds(inLatest('restricts', user.name, all), inRestored('restricts', user.name, all))
    );
  };
}

/** Returns a function that lists a user's grants or restrictions, serialized so that two policies can be compared. */
function indexTerms(
  policy: Policy,
): (effect: 'grants' | 'restricts', user: string, groups: readonly string[]) => Set<string> {
  const terms = listSubjectUses(policy).map(({ subject, role, rule }) => ({
    subject,
    text: JSON.stringify([role, { ...rule, subjects: [] }]),
    grants: rule === undefined ? role !== 'require-mfa' : rule.effect === 'allow',
    restricts: rule === undefined ? role === 'require-mfa' : isRestrictingRule(rule),
  }));
  return (effect, user, groups) => {
    const principals = resolvePrincipals(policy, user, groups);
    return new Set(
      terms.flatMap((term) => (term[effect] && matchesSubject(term.subject, principals) ? term.text : [])),
    );
  };
}

/** Keeps the restored policy from reviving the sign-ins to apps that the changes after the backup have ended. */
function limitSignIns(store: RestoredStore, later: readonly ReplayEvent<'policy'>[]): void {
  const [saved, restored] = [store.getSaved(POLICY_KEY, decodePolicyRecord), store.get(POLICY_KEY, decodePolicyRecord)];
  if (restored === undefined) return;
  let [before, signInLimits] = [readApps(saved?.yaml), saved?.signInLimits ?? []];
  for (const yaml of [...later.map(({ change }) => policyChange.safeParse(change).data?.yaml), restored.yaml]) {
    const after = readApps(yaml);
    [before, signInLimits] = [after, advanceSignInLimits(signInLimits, [before, after], store.nowMs)];
  }
  if (signInLimits.length > 0) store.put(POLICY_KEY, encodePolicyRecord({ ...restored, signInLimits }));
}

function replacePolicy(store: RestoredStore, { path, yaml }: PolicyFile, lastVersion: number): void {
  const blank = findBlankPolicyProblem(yaml);
  if (blank !== undefined) throw new BackupError(`${path}: ${blank}`);
  const outcome = readNewPolicy(yaml);
  if (!outcome.ok)
    throw new BackupError(`invalid policy ${path}: ${outcome.problems.map(formatPolicyProblem).join('; ')}`);
  const saved = store.get(POLICY_KEY, decodePolicyRecord);
  const earlier = (saved === undefined ? [] : [saved, ...saved.history]).map(({ version, setBy, setAtMs, text }) => ({
    version,
    setBy,
    setAtMs,
    text,
  }));
  for (const { text } of earlier.slice(MAX_HISTORY)) store.delete(policyTextKey(text));
  const [version, text] = [Math.max(saved?.version ?? 0, lastVersion) + 1, randomBytes(16).toString('hex')];
  const history = earlier.slice(0, MAX_HISTORY);
  store.put(policyTextKey(text), yaml);
  store.put(POLICY_KEY, encodePolicyRecord({ version, yaml, setBy: 'restore', setAtMs: store.nowMs, text, history }));
  store.withdrawn.add(`policy: replaced by ${path}, as version ${version}`);
}
