/** Finds the policy that was in effect at the end of the audit logs, and decides whether the logs prove it. */
import { hash } from 'node:crypto';
import { POLICY_KEY, TRUST_KEY, decodeTrust } from '@xylem/pki';
import { CLOCK_TOLERANCE_MS } from '@xylem/pki/statements';
import { redactPolicyText } from '@xylem/policy';
import * as z from 'zod';
import { listPolicyKeys, verifyPolicy } from '../../access/policy/signed-policy.ts';
import type { VerifiedPolicy } from '../../access/policy/signed-policy.ts';
import { RETIRED_ROOTS_PREFIX, decodeRetiredRoot } from '../../certificates/ca/retired-roots.ts';
import { RECENT_RESTORE_KEY } from '../../machines/inventory/unknown-agents.ts';
import { ROLLBACK_KEY } from '../../store/checkpoints.ts';
import { MAX_HISTORY, NO_POLICY_RECORD, decodePolicyRecord, policyTextKey } from '../../store/records/policy-record.ts';
import { describeMissingLog } from './events.ts';
import type { History } from './events.ts';
import type { LoggedChange } from './logged-change.ts';
import type { RestoredStore } from './restored-store.ts';

/** A policy that was set, or that a restore put into effect. Unless it is `verified`, anyone may have written it. */
export interface LoggedPolicy {
  readonly event: LoggedChange;
  readonly isRestore: boolean;
  readonly version: number | undefined;
  readonly atMs: number;
  /** The text without the values of request headers. Early releases logged only its hash. */
  readonly yaml: string | undefined;
  readonly sha256: string | undefined;
  readonly verified: VerifiedPolicy | undefined;
}

interface Version {
  readonly version: number;
  /** Undefined if the store no longer has the text. */
  readonly yaml: string | undefined;
}

export interface PolicyHistory {
  /** The policy at the time of the backup or snapshot. */
  readonly base: Version;
  /** The policies since then, oldest first. */
  readonly later: readonly LoggedPolicy[];
  /** The latest policy, or the one to review if there is `doubt`. Undefined if that is `base`. */
  readonly latest: LoggedPolicy | undefined;
  /** Why the logs do not prove which policy is the latest. */
  readonly doubt: string | undefined;
  /** Whether a withdrawn credential may have set the policy of a rolled-back store. */
  readonly isMisused: boolean;
  /** The highest version number that has been used. */
  readonly lastVersion: number;
}

/** Keeps a forged number from exhausting the versions. */
const MAX_LATER_VERSIONS = 1_000_000;

const policyChange = z.object({ yaml: z.string() });

/**
 * Call this after the distrusted roots have been marked.
 *
 * @param history Includes the changes that were made on a rolled-back store.
 */
export function readPolicyHistory(
  store: RestoredStore,
  history: History,
  misused: ReadonlySet<LoggedChange>,
): PolicyHistory {
  const stored = store.getSaved(POLICY_KEY, decodePolicyRecord) ?? NO_POLICY_RECORD;
  const base = findBase(store);
  const read = createReader(store, base);
  const failed = read(history.failedPolicies);
  const failedTexts = new Set(failed.flatMap(({ verified }) => verified?.proof.text ?? []));
  const all = read([...history.events, ...history.context]).filter(
    ({ verified, isRestore }) => isRestore || !failedTexts.has(verified?.proof.text ?? ''),
  );
  const { misuses = [], later = [] } = Object.groupBy(all, ({ event }) => (misused.has(event) ? 'misuses' : 'later'));
  const last = later.at(-1);
  const attempt = failed.findLast(({ version = Infinity }) => version > (last?.version ?? base.version));
  const isStored = last !== undefined && last.version === stored.version && hasText(last, stored.yaml);

  const findDoubt = (): string | undefined => {
    const [gap] =
      last === undefined ? [...history.damage, ...history.missingLogs.map(describeMissingLog)] : history.gaps;
    if (gap !== undefined && (last !== undefined || stored.version > 0))
      return `the audit log may lack a change of the policy (${gap})`;
    if (attempt !== undefined) return `${describePolicy(attempt)}, was reported as failed, but may have been stored`;
    if (last !== undefined && last.verified === undefined && !isStored)
      return `${describePolicy(last)}, has no valid signature, as in a log of release 0.8 or earlier, of another deployment, or one that was altered`;
    const [misuse] = misuses;
    if (misuse !== undefined && (last === undefined ? base.yaml === undefined : last.atMs >= misuse.atMs))
      return `${describePolicy(misuse)}, may have been set with a withdrawn credential`;
    return findDisorder(base, later);
  };
  const doubt = findDoubt();
  const readable = [...later, ...(attempt ? [attempt] : [])].filter(({ yaml }) => yaml !== undefined);
  const versions = [...all, ...failed].flatMap(({ version = 0 }) =>
    version < stored.version + MAX_LATER_VERSIONS ? version : [],
  );
  return {
    base,
    later,
    latest: doubt === undefined ? last : (readable.toSorted(compareVersions).at(-1) ?? last),
    doubt,
    isMisused: misuses.length > 0 && stored.version !== base.version,
    lastVersion: versions.reduce((a, b) => Math.max(a, b), stored.version),
  };
}

/** Whether a logged policy has this text, apart from hidden values. Early releases hashed the text with those values. */
export function hasText({ sha256 }: LoggedPolicy, yaml: string): boolean {
  return [yaml, redactPolicyText(yaml)].some((text) => sha256 === hash('sha256', text));
}

export function describePolicy({ isRestore, version, atMs, verified, event }: LoggedPolicy): string {
  const [actor, time] = [verified?.proof.setBy ?? event.actor, new Date(atMs).toISOString()];
  if (isRestore) return `the policy of an earlier restore, which was logged at ${time}`;
  return `policy version ${version ?? 'unknown'}, which ${actor} set at ${time}`;
}

/** A rolled-back store may have got a new policy since the snapshot. */
function findBase(store: RestoredStore): Version {
  const record = store.getSaved(POLICY_KEY, decodePolicyRecord) ?? NO_POLICY_RECORD;
  if (record.setAtMs < store.backupAtMs || store.getSaved(ROLLBACK_KEY, String) === undefined) return record;
  const kept = record.history.find(({ setAtMs }) => setAtMs < store.backupAtMs);
  if (kept !== undefined) return { version: kept.version, yaml: store.getSaved(policyTextKey(kept.text), String) };
  // A history that is not full has every version that the store has held. A restore skips the numbers in between.
  const version = record.history.length < MAX_HISTORY ? 0 : (record.history.at(-1) ?? record).version - 1;
  return { version, yaml: version === 0 ? '' : undefined };
}

/** Returns a function that selects the policies that came after `base`, once each and oldest first. */
function createReader(store: RestoredStore, base: Version): (events: readonly LoggedChange[]) => LoggedPolicy[] {
  const { backupAtMs } = store;
  const trust = store.get(TRUST_KEY, decodeTrust);
  const retired = [...store.list(RETIRED_ROOTS_PREFIX, decodeRetiredRoot).values()];
  const keys = trust === undefined ? [] : listPolicyKeys({ trust, retired });
  // An earlier restore may have gone back, so the versions from before it can be higher than the backup's.
  const restoredAtMs = Math.min(store.getSaved(RECENT_RESTORE_KEY, Number) ?? 0, backupAtMs);
  const earliestMs = Math.max(restoredAtMs, backupAtMs - CLOCK_TOLERANCE_MS);

  const isInBackup = (policy: LoggedPolicy): boolean => {
    const { isRestore, version = Infinity, atMs, event } = policy;
    if (event.atMs < restoredAtMs) return true;
    if (atMs < backupAtMs) return isRestore || version <= base.version;
    return !isRestore && version === base.version && hasText(policy, base.yaml ?? '');
  };
  return (events) => {
    const policies = events
      .filter(({ kind }) => kind === 'policy.set' || kind === 'backup.restored')
      .map((event) => toLoggedPolicy(event, verifyPolicy(keys, event.change)))
      .filter((policy) => !isInBackup(policy))
      // A signature from before the backup proves nothing, because the line may be a copy of an old one.
      .map((policy) => (policy.atMs < earliestMs ? toLoggedPolicy(policy.event, undefined) : policy));
    const unique = new Map(policies.toReversed().map((each) => [each.verified?.proof.signatures.join() ?? each, each]));
    return [...unique.values()].reverse().sort((a, b) => a.atMs - b.atMs || compareVersions(a, b));
  };
}

function toLoggedPolicy(event: LoggedChange, verified: VerifiedPolicy | undefined): LoggedPolicy {
  if (verified === undefined) {
    const { version, sha256 } = event.values;
    const yaml = policyChange.safeParse(event.change).data?.yaml;
    const isRestore = event.kind === 'backup.restored';
    return { event, verified, isRestore, version, atMs: event.atMs, yaml, sha256 };
  }
  const { yaml, proof } = verified;
  const { version, setAtMs, restoredAtMs } = proof;
  const atMs = Math.max(setAtMs, restoredAtMs ?? 0);
  return { event, verified, isRestore: restoredAtMs !== undefined, version, atMs, yaml, sha256: hash('sha256', yaml) };
}

function compareVersions(a: LoggedPolicy, b: LoggedPolicy): number {
  return (a.version ?? Number.MAX_SAFE_INTEGER) - (b.version ?? Number.MAX_SAFE_INTEGER);
}

/**
 * Checks that each version follows the one before. A missing version means that a log is missing. A repeated version
 * means that the store went back, and then each branch may have withdrawn something that the other one grants.
 */
function findDisorder(base: Version, later: readonly LoggedPolicy[]): string | undefined {
  let [current, highest, disorder]: [Version, number, string | undefined] = [base, base.version, undefined];
  for (const policy of later) {
    const { version, isRestore, verified, yaml } = policy;
    if (version === undefined) continue;
    const isKept = version === current.version && hasText(policy, current.yaml ?? '');
    // A restore numbers its policy above every version that it knows, so this one has settled all earlier doubt.
    if (isRestore && verified !== undefined && version > highest) disorder = undefined;
    else if (version > current.version + 1)
      disorder ??= `no log has policy version ${current.version + 1}, so the log of a registry is missing`;
    else if (version <= current.version && !(isRestore && isKept))
      disorder ??= `${describePolicy(policy)}, does not build on version ${current.version}, which is older`;
    [current, highest] = [{ version, yaml }, Math.max(highest, version)];
  }
  return disorder;
}
