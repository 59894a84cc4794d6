import { lineDiff } from '@xylem/base/line-diff';
import { RegistryRequestError } from '@xylem/operations/errors';
import { foldPolicyText } from '@xylem/policy';
import { YamlText } from '@xylem/service/yaml-text';
import { decodeOwner, getResourceId, ownerKey } from '../../store/records/apply-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { hasCallerLeft } from '../../store/request-progress.ts';
import { retryOnConflict } from '../../store/transaction.ts';
import type { ActivePolicy } from './active-policy.ts';
import { policyConflictError } from './policies.ts';
import type { PolicyStore } from './policies.ts';

export interface PolicyEditServices {
  readonly store: RegistryStore;
  readonly policies: PolicyStore;
  readonly activePolicy: ActivePolicy;
}

export interface PolicyEdit {
  readonly actor: string;
  /** Selects the rules, apps and groups that `change` reads or edits. It sees no others, so that it parses little. */
  readonly needs: Parameters<typeof foldPolicyText>[1];
  /** @param toWhole Returns the whole policy that a text stands for. */
  readonly change: (text: YamlText, toWhole: (text: YamlText) => string) => YamlText;
  readonly expectedVersion?: bigint | undefined;
  readonly checkOnly?: boolean;
}

interface EditedPolicy {
  readonly baseVersion: number;
  /** The new version, or 0 if nothing was stored. */
  readonly version: number;
  readonly text: string;
  /** The owner of the files that manage the policy, or an empty string. */
  readonly managedBy: string;
  readonly lines: readonly string[];
  /** Only the warnings that the policy did not have before. */
  readonly warnings: readonly string[];
}

const MAX_QUEUED_EDITS = 256;
/** Each registry makes one edit at a time, because every round of a race parses the policy again. */
const queues = new WeakMap<PolicyStore, { length: number; last: Promise<unknown> }>();

/**
 * Edits the stored policy's text in place. Stores nothing if files manage the policy. If another edit comes first,
 * `change` is applied to its result, unless `expectedVersion` is set.
 */
export async function editPolicyText(services: PolicyEditServices, edit: PolicyEdit): Promise<EditedPolicy> {
  if (edit.checkOnly === true) return editOnce(services, edit);
  const queue = queues.getOrInsert(services.policies, { length: 0, last: Promise.resolve() });
  if (queue.length >= MAX_QUEUED_EDITS)
    throw new RegistryRequestError('unavailable', 'too many edits of the policy are waiting', 'try again');
  const round = async (): Promise<EditedPolicy | undefined> => {
    // A caller who has given up may already have checked that the edit was not made.
    if (hasCallerLeft()) throw new RegistryRequestError('unavailable', 'other edits took too long', 'try again');
    return editOnce(services, edit).catch((error: unknown) => {
      const isOvertaken = error instanceof RegistryRequestError && error.code === 'conflict';
      if (isOvertaken && edit.expectedVersion === undefined) return undefined;
      throw error;
    });
  };
  queue.length += 1;
  const result = queue.last.then(() => retryOnConflict(round)).finally(() => (queue.length -= 1));
  queue.last = result.catch(() => undefined);
  return result;
}

async function editOnce(
  { store, policies, activePolicy }: PolicyEditServices,
  { actor, needs, change, expectedVersion, checkOnly = false }: PolicyEdit,
): Promise<EditedPolicy> {
  await activePolicy.catchUp();
  const { version: baseVersion, yaml } = await policies.get();
  if (Number(expectedVersion ?? baseVersion) !== baseVersion)
    throw policyConflictError(baseVersion, Number(expectedVersion));
  const folded = foldPolicyText(yaml || 'rules: []\n', needs);
  const before = new YamlText(folded.text);
  const toWhole = (each: YamlText): string => folded.unfold(each.text);
  const after = change(before, toWhole).keepCommentsOf(before);
  const text = toWhole(after);
  const unchanged = { baseVersion, version: 0, text, managedBy: '', lines: [], warnings: [] };
  if (after.text === before.text) return unchanged;
  const { record: owner } = await store.read(ownerKey(getResourceId({ kind: 'Policy', name: 'policy' })), decodeOwner);
  const earlier = await policies.set(yaml, baseVersion, actor, true);
  const known = new Set(earlier.kind === 'invalid' ? [] : earlier.warnings);
  const outcome = await policies.set(text, baseVersion, actor, checkOnly || owner !== undefined);
  if (outcome.kind === 'invalid')
    throw new RegistryRequestError('invalid', `the policy would be invalid: ${outcome.problems.join('; ')}`);
  const version = outcome.kind === 'set' ? outcome.version : 0;
  await activePolicy.until((rules) => rules.version >= version);
  const warnings = outcome.warnings.filter((each) => !known.has(each));
  return { ...unchanged, version, managedBy: owner?.owner ?? '', lines: lineDiff(yaml, text), warnings };
}
