/** Shows the effect of a single change before it is made, as `xylem diff` does for files. */
import { escapeUnprintable } from '@xylem/base';
import { readPolicy } from '@xylem/policy';
import { diffAccess } from '@xylem/policy/review';
import type { AccessState, PolicyAccessDiff } from '@xylem/policy/review';
import { AdminService, ResourceService, fetchAllPages } from '@xylem/wire/admin';
import type { resources } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { listAccessChanges } from '../../admin/access-changes.ts';
import { fetchUsers } from '../../admin/admin-lists.ts';
import { fetchSiteLabels } from '../../admin/site-labels.ts';

type ResourceName = Pick<resources.ResourceOwner, 'kind' | 'name'>;

/** Returns the policy with its labels, and the users. A policy that is missing or unreadable has no rules. */
export async function fetchAccessState(registry: Registry): Promise<AccessState> {
  const [{ yaml }, users, siteLabels] = await Promise.all([
    registry.channel.unary(AdminService.getPolicy, { version: 0n }, registry.deadlineMs),
    fetchUsers(registry),
    fetchSiteLabels(registry).catch(ifUnimplemented(new Map())),
  ]);
  const read = readPolicy(yaml);
  const policy = read.ok ? read.policy : { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
  const groups = users.map(
    (user) => [user.name, user.disabled ? undefined : [...user.groups, ...user.externalGroups]] as const,
  );
  return { policy: { ...policy, siteLabels }, users: new Map(groups) };
}

/** Prints who gains and loses access, if anyone does, to standard error. */
export function previewAccess(before: AccessState, after: AccessState, terminal: Terminal): PolicyAccessDiff {
  const diff = diffAccess(before, after, Date.now());
  if (diff.changes.length > 0 || diff.incomplete)
    terminal.note(`${listAccessChanges(diff).map(escapeUnprintable).join('\n')}\n`);
  return diff;
}

/** Warns if `xylem apply` manages the resource, and returns whether it does. */
export async function warnIfManaged(
  { channel, deadlineMs }: Registry,
  { kind, name }: ResourceName,
  terminal: Terminal,
): Promise<boolean> {
  const pages = await fetchAllPages((page) =>
    channel.unary(ResourceService.listResourceOwners, { ...page, kind, name }, deadlineMs),
  ).catch(ifUnimplemented([]));
  const [found] = pages.flatMap((page) => page.resources);
  if (found === undefined) return false;
  const problem = `${kind === 'Policy' ? 'the policy' : `${found.kind} ${name}`} is managed in files (owner: ${found.owner})`;
  terminal.note(`warning: ${escapeUnprintable(problem)}; change them too, or the next xylem apply undoes this\n`);
  return true;
}

/** Older registries have neither labels nor owners. */
function ifUnimplemented<Value>(fallback: Value): (error: unknown) => Value {
  return (error) => {
    if (isUnimplemented(error)) return fallback;
    throw error;
  };
}
