/** Grants access, revokes it and assigns roles, and reports who gains and loses by it. */
import { isAdmin, parseRuleSubject, readPolicy } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { RegistryRequestError } from '@xylem/operations/errors';
import { diffAccess } from '@xylem/policy/review';
import type { AccessState } from '@xylem/policy/review';
import type { YamlText } from '@xylem/service/yaml-text';
import type { admin } from '@xylem/wire/admin';
import { getUserGroups } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import type { ActivePolicy } from './active-policy.ts';
import { editPolicyText } from './policy-editor.ts';
import type { PolicyEditServices } from './policy-editor.ts';
import { grantAccess, revokeAccess, setRole } from './rule-edits.ts';
import { listJoinedSites } from '../../machines/inventory/joined-agents.ts';
import { describeUnknownTarget } from './unknown-targets.ts';

export async function editAccess(
  request: admin.EditPolicyRequest,
  services: PolicyEditServices,
  actor: string,
): Promise<admin.EditPolicyResponse> {
  const { activePolicy } = services;
  let diff: ReturnType<typeof diffAccess> | undefined;
  const change = (text: YamlText): YamlText => {
    const before = readState(text, activePolicy);
    const edited = applyEdit(text, before, request);
    const after = readState(edited, activePolicy);
    const isLockout = hasAdministrator(before, activePolicy) && !hasAdministrator(after, activePolicy);
    if (isLockout && request.role?.force !== true)
      throw new RegistryRequestError(
        'invalid',
        'no administrator would remain',
        'make someone else an administrator first',
      );
    diff = diffAccess(before, after, Date.now());
    return edited;
  };
  const { baseVersion, version, managedBy, lines, warnings } = await editPolicyText(services, {
    ...request,
    actor,
    change,
  });
  return {
    baseVersion: BigInt(baseVersion),
    version: BigInt(version),
    managedBy,
    lines: [...lines],
    access: [...(diff?.changes ?? [])],
    accessOmitted: diff?.omitted ?? 0,
    accessIncomplete: diff?.incomplete ?? false,
    warnings: [...warnings, ...(request.grant ? warnOfUnknownNodes(request.grant, services) : [])],
  };
}

export function applyEdit(
  text: YamlText,
  state: AccessState,
  { grant, revoke, role }: Pick<admin.EditPolicyRequest, 'grant' | 'revoke' | 'role'>,
): YamlText {
  if (grant && !revoke && !role) return grantAccess(text, state.policy, checkSubject(grant, state));
  if (revoke && !grant && !role) return revokeAccess(text, state.policy, revoke);
  if (role && !grant && !revoke) return setRole(text, role.role === 'none' ? role : checkSubject(role, state));
  throw new RegistryRequestError('invalid', 'set exactly one of grant, revoke and role');
}

/** A bare name means a user, so the name of a group would give its members nothing, and a future user everything. */
function checkSubject<Edit extends { readonly subject: string }>(edit: Edit, { policy, users }: AccessState): Edit {
  const parsed = parseRuleSubject(edit.subject);
  if (!parsed.ok) throw new RegistryRequestError('invalid', parsed.why);
  if (parsed.value === undefined)
    throw new RegistryRequestError('invalid', 'every connection needs a login', 'name a user, a group or everyone');
  if (parsed.value.kind !== 'user' || edit.subject.startsWith('user:') || users.has(parsed.value.user)) return edit;
  const groups = [...policy.groups.keys(), ...[...users.values()].flatMap((each) => each ?? [])];
  const group = groups.find((each) => each.toLowerCase() === edit.subject.toLowerCase());
  if (group === undefined) return edit;
  throw new RegistryRequestError(
    'invalid',
    `there is no user ${edit.subject}, but there is a group of that name`,
    `write group:${group}`,
  );
}

function readState({ text }: YamlText, { users, rules }: ActivePolicy): AccessState {
  const read = readPolicy(text);
  if (!read.ok)
    throw new RegistryRequestError(
      'invalid',
      `the policy would be invalid: ${read.problems.map(({ message }) => message).join('; ')}`,
    );
  const policy: Policy = { ...read.policy, siteLabels: rules.policy.siteLabels };
  return {
    policy,
    users: new Map(users.map((user) => [user.name, user.disabled ? undefined : getUserGroups(user, Date.now())])),
  };
}

/** Counts only the people who exist and can log in. */
function hasAdministrator({ policy, users }: AccessState, activePolicy: ActivePolicy): boolean {
  return [...users].some(
    ([name, groups]) =>
      groups && isAdmin(policy, name, groups) && getServiceAccountId(activePolicy.user(name)) === undefined,
  );
}

/** The policy's own warnings cover users, groups, sites and labels. */
function warnOfUnknownNodes({ sites, nodes }: admin.PolicyGrant, { store }: PolicyEditServices): readonly string[] {
  const joined = listJoinedSites(store.mirror);
  if (sites.length === 0 || !sites.every((site) => joined.has(site))) return [];
  return nodes.flatMap((target) => {
    const node = target.replace(/:.*/, '').toLowerCase();
    const problems = sites.flatMap((leaf) => describeUnknownTarget(store.mirror, { leaf, node, port: 0 }) ?? []);
    return problems.length === sites.length ? problems : [];
  });
}
