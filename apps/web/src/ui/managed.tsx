/** Marks the resources that `xylem apply` manages, because its next run would overwrite any edit made in the web UI. */
import { ResourceService, fetchAllPages } from '@xylem/wire/admin';
import type { ComponentChildren } from 'preact';
import { call } from '../calls.ts';
import { session } from '../session.ts';

const NOTICE_STYLE = {
  margin: '8px 0',
  padding: '8px 12px',
  borderRadius: '6px',
  background: 'var(--tint)',
  overflowWrap: 'anywhere',
};
export const READ_ONLY_STYLE = { background: 'var(--faint)', color: 'var(--dim)' };

/** Maps the name of each resource that `xylem apply` manages to its owner. `User` includes service accounts. */
export async function fetchOwners(
  kind: 'Policy' | 'User' | 'Labels' | 'OpenIdClient',
  name = '',
): Promise<ReadonlyMap<string, string>> {
  const pages = await fetchAllPages((page) => call(ResourceService.listResourceOwners, { ...page, kind, name }));
  return new Map(pages.flatMap(({ resources }) => resources.map((each) => [each.name, each.owner])));
}

/** Rejects if files manage a resource, which they may have taken over since its form was opened. */
export async function assertUnmanaged(kind: 'Policy' | 'User' | 'Labels', name: string): Promise<void> {
  const owner = (await fetchOwners(kind, name)).get(name);
  if (owner !== undefined)
    throw new Error(`This is now managed in files (owner: ${owner}). Edit those files and run xylem apply.`);
}

/** Whether the user is an auditor but not an administrator, and therefore has read-only access. */
export function isAuditor(): boolean {
  return session.value?.isAdmin === false && session.value.mayAudit;
}

/** Explains that `xylem apply` manages a resource. `children` starts the advice, as in "To change the policy,". */
export function ManagedNotice({ owner, children }: { readonly owner: string; readonly children: ComponentChildren }) {
  return (
    <p style={NOTICE_STYLE} role="note">
      Managed in files (owner: <b>{owner}</b>). {children} edit the files and run <code>xylem apply</code>.
    </p>
  );
}
