/** Grants access, revokes it, assigns roles and allows sharing, and reports who gains and loses by it. */
import { isAdmin, mayAudit, parseRuleSubject, readPolicy } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { RegistryRequestError } from '@xylem/operations/errors';
import { diffAccessInSteps } from '@xylem/policy/review';
import type { AccessState } from '@xylem/policy/review';
import type { YamlText } from '@xylem/service/yaml-text';
import type { admin } from '@xylem/wire/admin';
import { hasAdministrator } from './administrators.ts';
import { runPaced } from '../../store/pacer.ts';
import { getUserGroups } from '../../store/records/user-record.ts';
import type { ActivePolicy } from './active-policy.ts';
import { editPolicyText } from './policy-editor.ts';
import type { PolicyEditServices } from './policy-editor.ts';
import { grantAccess, mayBeRevoked, revokeAccess, setRole } from './rule-edits.ts';
import { setSharing } from './sharing-edits.ts';
import { listJoinedSites } from '../../machines/inventory/joined-agents.ts';
import { describeUnknownTarget } from './unknown-targets.ts';

export interface AccessFormServices extends PolicyEditServices {
  readonly hasSingleSignOn: boolean;
}

export async function editAccess(
  request: admin.EditPolicyRequest,
  services: AccessFormServices,
  actor: string,
): Promise<admin.EditPolicyResponse> {
  const { activePolicy, hasSingleSignOn } = services;
  const isAdministered = ({ policy }: AccessState): boolean =>
    hasAdministrator(activePolicy.users, { policy, hasSingleSignOn, nowMs: Date.now() });
  const grant = request.grant ?? request.grantOnRequest?.grant;
  let states: readonly [AccessState, AccessState] | undefined;
  let roleWarnings: readonly string[] = [];
  const change = (text: YamlText, toWhole: (text: YamlText) => string): YamlText => {
    const before = readState(toWhole(text), activePolicy);
    const edited = applyEdit(text, before, request);
    const after = readState(toWhole(edited), activePolicy);
    if (isAdministered(before) && !isAdministered(after) && request.role?.force !== true)
      throw new RegistryRequestError(
        'invalid',
        'no administrator would remain',
        'first give the role to someone else who can sign in',
      );
    states = [before, after];
    if (request.role) roleWarnings = warnOfRole(request.role, after);
    return edited;
  };
  const { baseVersion, version, managedBy, lines, warnings } = await editPolicyText(services, {
    ...request,
    actor,
    needs: (_, entry) => request.revoke !== undefined && mayBeRevoked(entry, request.revoke),
    change,
  });
  const diff = states && (await runPaced(diffAccessInSteps(...states, Date.now())));
  return {
    baseVersion: BigInt(baseVersion),
    version: BigInt(version),
    managedBy,
    lines: [...lines],
    access: [...(diff?.changes ?? [])],
    accessOmitted: diff?.omitted ?? 0,
    accessIncomplete: diff?.incomplete ?? false,
    warnings: [...warnings, ...roleWarnings, ...(grant ? warnOfUnknownNodes(grant, services) : [])],
  };
}

export function applyEdit(
  text: YamlText,
  state: AccessState,
  { grant, grantOnRequest, revoke, role, sharing }: admin.EditPolicyRequest,
): YamlText {
  if ([grant, grantOnRequest, revoke, role, sharing].filter(Boolean).length === 1) {
    if (grant) return grantAccess(text, state.policy, checkSubject(grant, state));
    if (revoke) return revokeAccess(text, state.policy, revoke);
    if (role) return setRole(text, role.role === 'none' ? role : checkSubject(role, state));
    if (sharing) return setSharing(text, sharing.remove ? sharing : checkSubject(sharing, state));
    if (grantOnRequest?.grant) {
      const approvers = grantOnRequest.approvers.map((subject) => checkSubject({ subject }, state).subject);
      const requestable = { approvers, maxDuration: grantOnRequest.maxDuration };
      return grantAccess(text, state.policy, checkSubject(grantOnRequest.grant, state), requestable);
    }
  }
  throw new RegistryRequestError('invalid', 'set exactly one of grant, grantOnRequest.grant, revoke, role and sharing');
}

/** A bare name means a user, so the name of a group would give its members nothing, and a future user everything. */
function checkSubject<Edit extends { readonly subject: string }>(edit: Edit, { policy, users }: AccessState): Edit {
  const parsed = parseRuleSubject(edit.subject);
  if (!parsed.ok) throw new RegistryRequestError('invalid', parsed.why);
  if (parsed.value === undefined)
    throw new RegistryRequestError('invalid', 'every connection needs a login', 'name a user, a group or everyone');
  if (parsed.value.kind !== 'user' || edit.subject.startsWith('user:') || users.has(parsed.value.user)) return edit;
  const groups = new Set(policy.groups.keys());
  for (const own of users.values()) for (const each of own ?? []) groups.add(each);
  const group = groups.values().find((each) => each.toLowerCase() === edit.subject.toLowerCase());
  if (group === undefined) return edit;
  throw new RegistryRequestError(
    'invalid',
    `there is no user ${edit.subject}, but there is a group of that name`,
    `write group:${group}`,
  );
}

export function readState(text: string, { users, rules }: ActivePolicy): AccessState {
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

/** Warns if taking a role from a user misses its aim. */
function warnOfRole({ subject, role }: admin.PolicyRole, { policy, users }: AccessState): readonly string[] {
  const parsed = parseRuleSubject(subject);
  if (role === 'admin' || !parsed.ok || parsed.value?.kind !== 'user') return [];
  const { user } = parsed.value;
  const groups = users.get(user) ?? [];
  const remedy = "remove the user from that group, or change the group's role";
  if (isAdmin(policy, user, groups)) return [`user ${user} remains an administrator through a group; ${remedy}`];
  if (role !== 'none') return [];
  if (mayAudit(policy, user, groups)) return [`user ${user} remains an auditor through a group; ${remedy}`];
  return users.has(user) ? [] : [`there is no user ${user}; check the spelling`];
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
