/** The active policy, the unsaved draft, and the review of the draft. */
import { useSignal } from '@preact/signals';
import type { PolicyReview, PolicyReviewContext } from '@xylem/policy/review';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useMemo } from 'preact/hooks';
import { call } from '../../calls.ts';
import { session } from '../../session.ts';
import { fetchOwners } from '../../ui/managed.tsx';
import { fetchUsers } from '../lists.ts';

export interface LoadedPolicy {
  readonly active: admin.GetPolicyResponse;
  readonly context: PolicyReviewContext & { readonly users: readonly admin.User[] };
  /** The owner name under which `xylem apply` manages the policy, or undefined if the policy is unmanaged. */
  readonly owner: string | undefined;
  /** Sorted newest first. */
  readonly versions: readonly admin.PolicyVersion[];
}

export interface PolicyDraft {
  readonly text: string;
  /** The version that was active when the edit began. */
  readonly baseVersion: bigint;
}

export async function fetchPolicy(): Promise<LoadedPolicy> {
  const [active, { versions }, users, identityPages, owners] = await Promise.all([
    fetchVersion(0n),
    call(AdminService.listPolicies, {}),
    fetchUsers(),
    fetchAllPages((page) => call(AdminService.listIdentities, page)),
    fetchOwners('Policy'),
  ]);
  const identities = identityPages.flatMap((page) => page.identities);
  return { active, versions, context: { users, identities }, owner: owners.get('policy') };
}

/** Normalizes line endings as CodeMirror does, so that opening a policy with CRLF endings is not treated as an edit. */
export async function fetchVersion(version: bigint): Promise<admin.GetPolicyResponse> {
  const policy = await call(AdminService.getPolicy, { version });
  return { ...policy, yaml: policy.yaml.replaceAll(/\r\n?/g, '\n') };
}

/** Holds the unsaved edit. It is kept in this tab's storage, so that it survives a reload or a single sign-on redirect. */
export function useDraft() {
  const key = `xylem-policy-draft:${session.value?.user}`;
  const draft = useSignal(useMemo(() => parseDraft(sessionStorage.getItem(key) ?? ''), []));
  const setDraft = (edit: PolicyDraft | undefined): void => {
    draft.value = edit;
    try {
      sessionStorage.removeItem(key);
      if (edit !== undefined) sessionStorage.setItem(key, `${edit.baseVersion}\n${edit.text}`);
    } catch {
      // Storage is full or disabled. The draft is still in memory.
    }
  };
  return [draft, setDraft] as const;
}

function parseDraft(stored: string): PolicyDraft | undefined {
  const [, version = '', text] = /^(\d+)\n(.*)$/s.exec(stored) ?? [];
  return text === undefined ? undefined : { text, baseVersion: BigInt(version) };
}

/**
 * Finds the errors and warnings of a policy.
 *
 * @param activeText The active policy. If given, the review also lists the differences in access between the policies.
 */
export async function reviewDraft(
  text: string,
  context: PolicyReviewContext,
  activeText?: string,
): Promise<PolicyReview> {
  return (await import('./code-editor.ts')).reviewPolicyText(text, context, activeText);
}
