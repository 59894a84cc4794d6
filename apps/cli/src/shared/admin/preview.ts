/** Shows the effect of a single change before it is made, as `xylem diff` does for files. */
import { escapeUnprintable, isName, normalizeGroupName, normalizeUserName } from '@xylem/base';
import { readPolicy } from '@xylem/policy';
import { changeSiteLabels, emptySiteLabels, formatLabels, parseLabels } from '@xylem/policy/labels';
import { diffAccess } from '@xylem/policy/review';
import type { AccessState } from '@xylem/policy/review';
import { AdminService, ResourceService, fetchAllPages } from '@xylem/wire/admin';
import type { admin, resources } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { listAccessChanges } from './access-changes.ts';
import { fetchAgents, fetchUser, fetchUsers } from './admin-lists.ts';
import { fetchSiteLabels } from './site-labels.ts';

interface FetchedState extends AccessState {
  /** True if this release cannot parse the active policy. `policy` is then empty. */
  readonly isUnreadable: boolean;
}

type Member = Pick<admin.User, 'name' | 'groups' | 'externalGroups' | 'disabled'>;
type ResourceName = Pick<resources.ResourceOwner, 'kind' | 'name'>;

/** Returns the policy with its labels, and the users. */
export async function fetchAccessState(registry: Registry): Promise<FetchedState> {
  const [{ yaml }, users, siteLabels] = await Promise.all([
    registry.channel.unary(AdminService.getPolicy, { version: 0n }, registry.deadlineMs),
    fetchUsers(registry),
    fetchSiteLabels(registry),
  ]);
  const state = toAccessState(yaml, users);
  return { ...state, policy: { ...state.policy, siteLabels } };
}

function toAccessState(yaml: string, users: readonly Member[]): FetchedState {
  const read = readPolicy(yaml);
  const policy = read.ok ? read.policy : { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
  return { policy, users: indexGroups(users), isUnreadable: !read.ok && yaml !== '' };
}

function indexGroups(users: readonly Member[]): AccessState['users'] {
  return new Map(
    users.map((user) => [user.name, user.disabled ? undefined : [...user.groups, ...user.externalGroups]]),
  );
}

/**
 * Prints a summary of access gained and lost on standard error. Returns true if the change removes a protection, or if
 * the effect of the change is not fully known.
 */
export function previewAccess(before: FetchedState, after: AccessState, terminal: Terminal, isDryRun = false): boolean {
  if (before.isUnreadable) {
    terminal.note('warning: the effect on access is unknown, because this release cannot read the policy\n');
    return true;
  }
  const diff = diffAccess(before, after, Date.now());
  if (isDryRun || diff.changes.length > 0 || diff.incomplete)
    terminal.note(`${listAccessChanges(diff).map(escapeUnprintable).join('\n')}\n`);
  return diff.incomplete || diff.changes.some(({ risk }) => risk === 'protection-removed');
}

/** Like `previewAccess`, for one user. `user` is undefined for a new user. */
export async function previewUser(
  { channel, deadlineMs }: Registry,
  user: Member | undefined,
  changed: Member,
  terminal: Terminal,
): Promise<void> {
  const { yaml } = await channel.unary(AdminService.getPolicy, { version: 0n }, deadlineMs);
  const before = toAccessState(yaml, user === undefined ? [] : [user]);
  previewAccess(before, { ...before, users: indexGroups([changed]) }, terminal);
}

/** Like `previewUser`, for a new or existing user who is to have exactly these groups. */
export async function previewGroups(
  registry: Registry,
  typedName: string,
  typedGroups: readonly string[],
  terminal: Terminal,
): Promise<void> {
  const name = normalizeUserName(typedName) ?? typedName;
  const groups = typedGroups.map((group) => normalizeGroupName(group) ?? group);
  const user = await fetchUser(registry, name);
  await previewUser(registry, user, { name, externalGroups: [], disabled: false, ...user, groups }, terminal);
}

/** Warns if the labels of a token or workload rule will change a site that has machines. A failed lookup is ignored. */
export async function warnOfJoinLabels(
  registry: Registry,
  leaf: string,
  pairs: readonly string[],
  terminal: Terminal,
): Promise<void> {
  if (pairs.length === 0 || !isName(leaf)) return;
  const agents = await fetchAgents(registry, leaf).catch(() => []);
  const before =
    agents.some((agent) => agent.leaf === leaf) && (await fetchAccessState(registry).catch(() => undefined));
  if (!before) return;
  const site = before.policy.siteLabels?.get(leaf) ?? emptySiteLabels(leaf);
  const added = pairs.filter((pair) => !formatLabels(site.labels).includes(pair));
  if (added.length === 0) return;
  terminal.note(
    `warning: after the join, ${escapeUnprintable(added.join(', '))} also applies to the machines that site ${leaf} already has\n`,
  );
  const siteLabels = new Map(before.policy.siteLabels).set(
    leaf,
    changeSiteLabels(site, { node: '', set: parseLabels(added), remove: [] }),
  );
  previewAccess(before, { ...before, policy: { ...before.policy, siteLabels } }, terminal);
}

/** Warns if `xylem apply` manages the resource, and returns whether it does. A failed lookup does not stop the change. */
export async function warnIfManaged(
  { channel, deadlineMs }: Registry,
  { kind, name }: ResourceName,
  terminal: Terminal,
): Promise<boolean> {
  const pages = await fetchAllPages((page) =>
    channel.unary(ResourceService.listResourceOwners, { ...page, kind, name }, deadlineMs),
  ).catch(() => []);
  const [found] = pages.flatMap((page) => page.resources);
  if (found === undefined) return false;
  const problem = `${kind === 'Policy' ? 'the policy' : `${found.kind} ${name}`} is managed in files (owner: ${found.owner})`;
  terminal.note(`warning: ${escapeUnprintable(problem)}; update the files too, or the next xylem apply undoes this\n`);
  return true;
}
