/** Handles the changes that the audit log cannot reproduce: the policy, pinned certificates and the CA. */
import { createHash, randomBytes } from 'node:crypto';
import { POLICY_KEY, TRUST_KEY, advanceRotation, encodeRecord, rollBackRotation } from '@xylem/pki';
import type { TrustRecord } from '@xylem/pki';
import { formatPolicyProblem, readNewPolicy, readPolicy } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import {
  RETIRED_ROOTS_PREFIX,
  decodeRetiredRoot,
  isCompromised,
  markCompromised,
  retireRoot,
} from '../../ca/retired-roots.ts';
import { MAX_HISTORY, decodePolicyRecord, encodePolicyRecord, policyTextKey } from '../../policy/policy-record.ts';
import { BackupError } from '../archive.ts';
import { readInteger, readText } from './events.ts';
import type { ReplayEvent } from './events.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type DeploymentEvent = ReplayEvent<'deployment'>;

/** A policy that replaces the one in the backup. */
export interface PolicyFile {
  readonly path: string;
  readonly yaml: string;
}

const NO_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

/**
 * Settles which policy the restored store has, and returns it. Throws a BackupError if `replacement` is invalid.
 *
 * @param trust The CA in the backup.
 */
export function replayDeployment(
  store: RestoredStore,
  events: readonly DeploymentEvent[],
  trust: TrustRecord,
  replacement: PolicyFile | undefined,
): Policy {
  const restored = removeDistrustedRoot(store, events, trust);
  let lastPolicy: DeploymentEvent | undefined;
  for (const event of events) {
    switch (event.kind) {
      case 'policy.set':
        lastPolicy = event;
        break;
      case 'app.pinned':
        if (store.includes(event)) break;
        store.undecided.push({
          text: `the app ${event.subject} will trust the next certificate that it sees; give it "pin: ${readText(event, 'fingerprint')}" in the policy`,
          command: xylem('policy', 'set', 'FILE'),
        });
        break;
      case 'authority.distrusted':
        replayDistrust(store, event, restored);
        break;
      case 'authority.rotated': {
        const isReached = (readInteger(event, 'generation') ?? 0) <= restored.generation;
        if (isReached && (restored !== trust || store.includes(event))) break;
        store.undecided.push({
          text: `the CA rotation went from ${event.subject} at ${event.time}, and the backup has the old CA; restore a newer backup, or rotate again`,
          repeatWith: 'backup',
          command: xylem('ca', 'rotate'),
        });
      }
    }
  }
  const savedVersion = store.get(POLICY_KEY, decodePolicyRecord)?.version ?? 0;
  const lastVersion = lastPolicy === undefined ? 0 : (readInteger(lastPolicy, 'version') ?? Infinity);
  if (replacement !== undefined) replacePolicy(store, replacement, Number.isFinite(lastVersion) ? lastVersion : 0);
  const yaml = store.get(POLICY_KEY, decodePolicyRecord)?.yaml ?? '';
  if (lastPolicy !== undefined && (lastVersion > savedVersion || !store.includes(lastPolicy)))
    comparePolicy(store, lastPolicy, yaml, replacement);
  const outcome = readPolicy(yaml);
  return outcome.ok ? outcome.policy : NO_POLICY;
}

/** If one of the two roots of a rotation was distrusted, ends the rotation with the other. Returns the resulting CA. */
function removeDistrustedRoot(
  store: RestoredStore,
  events: readonly DeploymentEvent[],
  trust: TrustRecord,
): TrustRecord {
  const [root, ...others] = trust.roots.filter(({ fingerprint }) =>
    events.some(({ kind, subject }) => kind === 'authority.distrusted' && subject === fingerprint),
  );
  if (root === undefined || others.length > 0 || trust.phase === 'steady') return trust;
  const isOld = root.state === (trust.phase === 'trusted' ? 'active' : 'previous');
  let ended = trust;
  while (ended.phase !== 'steady')
    ended = isOld ? advanceRotation(ended, undefined) : (rollBackRotation(ended) ?? ended);
  store.put(TRUST_KEY, encodeRecord(ended));
  const retired = markCompromised(retireRoot(ended, root, store.nowMs));
  store.put(`${RETIRED_ROOTS_PREFIX}${root.fingerprint}`, JSON.stringify(retired));
  store.withdrawn.add(`root CA ${root.fingerprint.slice(0, 16)}: declared compromised, which ended the rotation`);
  return ended;
}

/** Marks the root as compromised. If the backup still trusts it, the mark keeps a rotation from signing a hand-over. */
function replayDistrust(store: RestoredStore, { subject, time }: DeploymentEvent, trust: TrustRecord): void {
  const key = `${RETIRED_ROOTS_PREFIX}${subject}`;
  const trusted = trust.roots.find(({ fingerprint }) => fingerprint === subject);
  const root = store.get(key, decodeRetiredRoot) ?? (trusted && retireRoot(trust, trusted, store.nowMs));
  if (root === undefined) return;
  if (!isCompromised(root)) store.put(key, JSON.stringify(markCompromised(root)));
  const name = subject.slice(0, 16);
  if (trusted !== undefined) {
    store.undecided.push({
      text: `the backup trusts the root CA ${name}, whose key was declared compromised at ${time}; restore a newer backup, or remove that root`,
      repeatWith: 'backup',
      command: trusted.state === 'active' ? xylem('ca', 'rotate') : xylem('ca', 'distrust', name),
    });
  } else if (!isCompromised(root)) store.withdrawn.add(`root CA ${name}: declared compromised`);
}

function comparePolicy(store: RestoredStore, last: DeploymentEvent, yaml: string, replacement?: PolicyFile): void {
  const sha256 = readText(last, 'sha256');
  if (sha256 === undefined ? replacement !== undefined : sha256 === createHash('sha256').update(yaml).digest('hex'))
    return;
  const change = `policy version ${readInteger(last, 'version')}, which ${last.actor} set at ${last.time}`;
  const text =
    replacement === undefined
      ? `the backup's policy is older than ${change}, and may allow more; restore again with the latest policy, or set the policy right after the start`
      : `${replacement.path} differs from ${change}; restore again with the latest policy, or set the policy right after the start`;
  store.undecided.push({ text, repeatWith: 'policy', command: xylem('policy', 'set', 'FILE') });
}

function replacePolicy(store: RestoredStore, { path, yaml }: PolicyFile, lastVersion: number): void {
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
