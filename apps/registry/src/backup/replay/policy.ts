/** Chooses the policy of the restored store: the one that the operator gives, or else the latest that the logs prove. */
import { randomBytes } from 'node:crypto';
import { formatTarget } from '@xylem/base';
import { POLICY_KEY, USERS_PREFIX } from '@xylem/pki';
import {
  HIDDEN_HEADER_VALUE,
  formatPolicyProblem,
  readNewPolicy,
  readPolicy,
  redactPolicyText,
  replaceHeaderValues,
  describeLosses,
  displacesPublication,
  findBlankPolicyProblem,
  findUpstream,
  listUpstreams,
} from '@xylem/policy';
import type { Policy, RequestHeader } from '@xylem/policy';
import {
  MAX_HISTORY,
  NO_POLICY_RECORD,
  decodePolicyRecord,
  encodePolicyRecord,
  policyTextKey,
} from '../../store/records/policy-record.ts';
import type { PolicyRecord } from '../../store/records/policy-record.ts';
import { decodeUser, encodeUser } from '../../store/records/user-record.ts';
import { BackupError } from '../archive.ts';
import type { UnprovenPolicy } from '../policy-review.ts';
import { describePolicy, hasText } from './latest-policy.ts';
import type { PolicyHistory } from './latest-policy.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';
import { addStandIns } from './stand-ins.ts';
import { listPublications, readApps } from '../../access/policy/host-names.ts';
import { advanceSignInLimits } from '../../access/policy/sign-in-limits.ts';

/** A policy that replaces the one in the backup. */
export interface PolicyFile {
  readonly path: string;
  readonly yaml: string;
}

interface Choice {
  readonly yaml: string;
  /** The line of the report. Undefined if the stored policy stays. */
  readonly source?: string;
  /** The version to keep, if it is the next in the history. */
  readonly origin?: Pick<PolicyRecord, 'version' | 'setBy' | 'setAtMs'>;
}

const NO_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
const DENY_ALL = 'rules: []\n';

export class PolicyReplay {
  /** The restored policy, by which the effect of a group or label is judged. */
  readonly policy: Policy;
  readonly #store: RestoredStore;
  readonly #history: PolicyHistory;
  readonly #stored: PolicyRecord;
  readonly #choice: Choice;
  #doubt: string | undefined;

  /** Throws a BackupError if `file` is invalid. */
  constructor(store: RestoredStore, history: PolicyHistory, file: PolicyFile | undefined) {
    this.#store = store;
    this.#history = history;
    this.#stored = store.get(POLICY_KEY, decodePolicyRecord) ?? NO_POLICY_RECORD;
    this.#choice = file === undefined ? this.#chooseLogged() : this.#chooseFile(file);
    this.policy = parse(this.#choice.yaml) ?? NO_POLICY;
  }

  /** Stores the policy, with the rules that the rest of the replay has asked for. Call this last. */
  finish(): UnprovenPolicy | undefined {
    const [store, { yaml, source, origin }] = [this.#store, this.#choice];
    const extended = this.#doubt === undefined ? addStandIns(store, yaml) : yaml;
    const isValid = extended === yaml || parse(extended) !== undefined;
    if (!isValid) this.#doubt = 'the policy is too long for the restricting rules that the restore must add';
    if (this.#doubt !== undefined)
      return { cause: this.#doubt, logged: this.#history.latest?.yaml, saved: redactPolicyText(this.#stored.yaml) };
    if (source !== undefined || extended !== yaml) {
      const isExact = extended === yaml && origin !== undefined && origin.version > this.#stored.version;
      const own = { version: this.#history.lastVersion + 1, setBy: 'restore', setAtMs: store.nowMs };
      this.#write(extended, isExact ? origin : own);
      store.withdrawn.add(
        `policy: ${source ?? 'added restricting rules'}${isExact ? '' : `, as version ${own.version}`}`,
      );
      this.#displacePublications();
    }
    this.#limitSignIns();
    return undefined;
  }

  #chooseLogged(): Choice {
    const { base, latest, doubt, isMisused } = this.#history;
    const kept = { yaml: this.#stored.yaml };
    this.#doubt = doubt;
    if (doubt !== undefined) return kept;
    if (latest === undefined && isMisused)
      return { yaml: base.yaml || DENY_ALL, source: `went back to version ${base.version} of the snapshot` };
    if (latest?.verified === undefined) return kept;
    const { yaml, proof, hides } = latest.verified;
    if (parse(yaml) === undefined) {
      this.#doubt = `this release cannot read ${describePolicy(latest)}`;
      return kept;
    }
    const filled = this.#fillHeaders(yaml, hides);
    if (proof.version === this.#stored.version && hasText(latest, kept.yaml)) return kept;
    const { version, setBy, setAtMs } = proof;
    const source = `restored version ${version}, which ${setBy} set at ${new Date(setAtMs).toISOString()}`;
    return { yaml: filled || DENY_ALL, source, origin: { version, setBy, setAtMs } };
  }

  #chooseFile({ path, yaml }: PolicyFile): Choice {
    const blank = findBlankPolicyProblem(yaml);
    if (blank !== undefined) throw new BackupError(`${path}: ${blank}`);
    const outcome = readNewPolicy(yaml);
    if (!outcome.ok)
      throw new BackupError(`invalid policy ${path}: ${outcome.problems.map(formatPolicyProblem).join('; ')}`);
    const { latest, doubt } = this.#history;
    if (latest?.sha256 !== undefined && !hasText(latest, yaml))
      this.#store.undecided.push({
        text: `${path} differs from ${describePolicy(latest)}, and may allow more${doubt === undefined ? '; to restore that version, omit --policy' : ''}`,
        command: xylem('policy', 'set', 'FILE'),
      });
    const saved = readApps(this.#stored.yaml);
    // The file may come from a forged log, so a secret must not go to another upstream.
    const mayHide = (header: RequestHeader): boolean => {
      const [before, after] = [saved?.get(header.host), outcome.policy.apps?.get(header.host)];
      if (latest?.verified !== undefined && hasText(latest, yaml)) return latest.verified.hides(header);
      return (
        after !== undefined &&
        listUpstreams(after).every((each) => findUpstream(before, formatTarget(each)) !== undefined)
      );
    };
    return { yaml: this.#fillHeaders(yaml, mayHide), source: `replaced by ${path}` };
  }

  /** Takes the hidden values from the backup. An app for which the backup lacks one is turned off. */
  #fillHeaders(yaml: string, hides: (header: RequestHeader) => boolean): string {
    const saved = new Map<string, RequestHeader>();
    replaceHeaderValues(this.#stored.yaml, (header) => void saved.set(`${header.host} ${header.name}`, header));
    const missing = new Map<string, string[]>();
    const filled = replaceHeaderValues(yaml, ({ host, name, value }) => {
      if (value !== HIDDEN_HEADER_VALUE) return undefined;
      const header = saved.get(`${host} ${name}`);
      if (header !== undefined && hides(header)) return header.value;
      missing.getOrInsert(host, []).push(name);
      // An empty value removes the header, so that no client can supply it.
      return '';
    });
    for (const [host, names] of missing)
      this.#store.standIns.push({
        kind: 'app',
        host,
        text: `the app ${host} is off, because the backup lacks the values of these requestHeaders: ${names.join(', ')}; write them into the policy`,
        command: xylem('policy', 'set', 'FILE'),
      });
    return filled;
  }

  #write(yaml: string, entry: NonNullable<Choice['origin']>): void {
    const [store, stored] = [this.#store, this.#stored];
    const earlier = (stored.version === 0 ? [] : [stored, ...stored.history]).map(
      ({ version, setBy, setAtMs, text }) => ({ version, setBy, setAtMs, text }),
    );
    for (const { text } of earlier.slice(MAX_HISTORY)) store.delete(policyTextKey(text));
    const text = randomBytes(16).toString('hex');
    store.put(policyTextKey(text), yaml);
    store.put(POLICY_KEY, encodePolicyRecord({ ...entry, yaml, text, history: earlier.slice(0, MAX_HISTORY) }));
  }

  /** Removes the publications at the names of the apps that the restored policy adds or removes. */
  #displacePublications(): void {
    const store = this.#store;
    const change = [readApps(this.#stored.yaml), this.policy.apps] as const;
    for (const [key, user] of store.list(USERS_PREFIX, decodeUser)) {
      for (const loss of describeLosses(change, listPublications([user]))) store.withdrawn.add(`policy: ${loss}`);
      const published = user.published.filter(({ at }) => !displacesPublication(change, at));
      if (published.length < user.published.length) store.put(key, encodeUser({ ...user, published }));
    }
  }

  /** Keeps the restored policy from reviving the sign-ins to apps that the changes after the backup have ended. */
  #limitSignIns(): void {
    const store = this.#store;
    const restored = store.get(POLICY_KEY, decodePolicyRecord);
    if (restored === undefined || ![...(this.policy.apps?.values() ?? [])].some((app) => app.signInTtlMs)) return;
    let [before, signInLimits] = [readApps(this.#stored.yaml), this.#stored.signInLimits ?? []];
    const changes = this.#history.later.filter(({ isRestore, yaml }) => !isRestore || yaml !== undefined);
    for (const { yaml } of [...changes, restored]) {
      const after = readApps(yaml);
      [before, signInLimits] = [after, advanceSignInLimits(signInLimits, [before, after], store.nowMs)];
    }
    if (signInLimits.length > 0) store.put(POLICY_KEY, encodePolicyRecord({ ...restored, signInLimits }));
  }
}

function parse(yaml: string): Policy | undefined {
  const outcome = readPolicy(yaml);
  return outcome.ok ? outcome.policy : undefined;
}
