/**
 * The policy, apps and workload rules know users by name. A user is therefore not created under an earlier user's name
 * while that would pass anything on. The policy is never edited, so its restrictions apply to the next user too.
 */
import { listFirst } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { IDENTITIES_PREFIX, POLICY_KEY, decodeIdentity, identityKey } from '@xylem/pki';
import { listSubjectUses, matchesSubject, readPolicy, resolvePrincipals } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { StoreMirror } from '../../store/mirror.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { userStateKey } from '../../store/records/user-state-record.ts';
import { WORKLOAD_RULES_PREFIX, decodeWorkloadRule } from '../../store/records/workload-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

type SubjectUse = ReturnType<typeof listSubjectUses>[number];

const MAX_MENTIONS = 8;
const GRANTING_ROLES: ReadonlySet<SubjectUse['role']> = new Set([
  'admin',
  'auditor',
  'allow',
  'request',
  'approve',
  'share',
]);

/** Returns what a new user of this name would get from an earlier one. Call it only if no user has the name. */
export async function listInheritance(store: RegistryStore, name: string): Promise<readonly string[]> {
  const [state, login] = await Promise.all([
    store.read(userStateKey(name), String),
    store.read(identityKey(`user/${name}`), String),
  ]);
  // A removed user may have left only an identity record.
  if (state.record === undefined && login.record === undefined) return [];
  const [{ record }, rules] = await Promise.all([
    store.read(POLICY_KEY, decodePolicyRecord),
    store.list(WORKLOAD_RULES_PREFIX, decodeWorkloadRule),
  ]);
  const read = readPolicy(record?.yaml ?? 'rules: []');
  if (!read.ok) return ['whatever the unreadable policy grants'];
  const hasAppAccounts = login.record !== undefined && hasApps(read.policy);
  return [
    ...listGrants(read.policy, name),
    ...rules.flatMap(({ record: rule }) => (rule?.account === name ? `workload rule ${rule.name}` : [])),
    ...(hasAppAccounts ? ['any account of that name in an app'] : []),
  ];
}

export async function checkNoInheritance(store: RegistryStore, name: string): Promise<void> {
  const inheritance = await listInheritance(store, name);
  if (inheritance.length > 0) throw inheritanceError(name, inheritance);
}

export function inheritanceError(name: string, inheritance: readonly string[]): RegistryRequestError {
  return new RegistryRequestError(
    'exists',
    `an earlier user was called ${name}, and the new user would inherit: ${listFirst(inheritance, MAX_MENTIONS)}`,
    'choose another name, or delete the name there; to pass on what remains, add the user with --inherit',
  );
}

/** Returns the places where the policy grants something to a name, such as `admins`, `group dba` or `rule databases`. */
function listGrants(policy: Policy, name: string): readonly string[] {
  const uses = listUses(policy, name, []);
  const places = uses.flatMap(({ subject, role, rule }) => {
    if (!GRANTING_ROLES.has(role)) return [];
    if (subject.kind === 'group') return `group ${subject.group}`;
    if (role === 'share') return 'sharing';
    return rule === undefined ? `${role}s` : `rule ${rule.name}`;
  });
  // Apps are told the user's groups, so a group that the policy does not use may grant something there.
  const unused = [...resolvePrincipals(policy, name, []).groups].filter(
    (group) => hasApps(policy) && !uses.some(({ subject }) => subject.kind === 'group' && subject.group === group),
  );
  return [...new Set([...places, ...unused.map((group) => `group ${group}`)])];
}

function hasApps({ apps }: Policy): boolean {
  return (apps?.size ?? 0) > 0;
}

/** Whether the policy restricts a user by name, or through one of its own groups or of `groups`. */
export function isRestricted(policy: Policy, name: string, groups: readonly string[]): boolean {
  return listUses(policy, name, groups).some(
    ({ role, rule }) => !GRANTING_ROLES.has(role) || rule?.mfaMs !== undefined,
  );
}

function listUses(policy: Policy, name: string, groups: readonly string[]): readonly SubjectUse[] {
  const principals = resolvePrincipals(policy, name, groups);
  return listSubjectUses(policy).filter(
    ({ subject }) => subject.kind !== 'everyone' && matchesSubject(subject, principals),
  );
}

/** Returns the names of all users who have ever logged in, including removed ones. */
export function listPastLoginNames(mirror: Pick<StoreMirror, 'under'>): readonly string[] {
  const records = mirror.under(`${IDENTITIES_PREFIX}user/`).flatMap((text) => decodeIdentity(text) ?? []);
  return records.map(({ identity }) => identity.slice('user/'.length));
}
