/** Reads the registry's records as resources. */
import { createHash } from 'node:crypto';
import { formatTarget } from '@xylem/base';
import { POLICY_KEY, USERS_PREFIX, decodeRevocation, revocationKey, userKey } from '@xylem/pki';
import { readPolicy, redactPolicyText } from '@xylem/policy';
import { encodeSiteLabels } from '@xylem/policy/labels';
import { LABELS_PREFIX, decodeLabelRecord, labelsKey } from '../store/records/label-record.ts';
import { OPENID_CLIENTS_PREFIX, decodeOpenIdClient, needsNoSecret } from '../store/records/openid-records.ts';
import { decodePolicyRecord } from '../store/records/policy-record.ts';
import {
  SCIM_DELETED_USERS_PREFIX,
  SCIM_USERS_PREFIX,
  decodeDeletedUser,
  decodeScimUser,
  listInactiveNames,
} from '../accounts/scim/records.ts';
import type { StoreMirror } from '../store/mirror.ts';
import { RecordError } from '../store/registry-store.ts';
import type { RecordDecoder } from '../store/registry-store.ts';
import { KEYED_HOSTS_PREFIX, decodeKeyedHosts, listKeyedHosts } from '../accounts/users/keyed-hosts.ts';
import { decodeUser, extractSshKey } from '../store/records/user-record.ts';
import type { PublicationRecord, UserRecord } from '../store/records/user-record.ts';
import { decodeUserState, userStateKey } from '../store/records/user-state-record.ts';
import { viewUser } from '../accounts/users/user-transaction.ts';
import type { UserView } from '../accounts/users/user-transaction.ts';
import { WORKLOAD_RULES_PREFIX, decodeWorkloadRule, getServiceAccountId } from '../store/records/workload-records.ts';
import type { WorkloadRuleRecord } from '../store/records/workload-records.ts';
import { createPacer, mapPaced } from '../store/pacer.ts';
import { sortUnique } from './resource.ts';
import type { Resource, UserResource, WorkloadRuleResource } from './resource.ts';
import { CLIENT_OWNERS_PREFIX, OWNERS_PREFIX, decodeOwner, getResourceId } from '../store/records/apply-records.ts';
import type { OwnerRecord } from '../store/records/apply-records.ts';
import type { StoreSnapshot } from './snapshot.ts';

export interface DeployedResource {
  /** The resource, with its defaults filled in. */
  readonly resource: Resource;
  readonly instance: string;
  readonly ownership: OwnerRecord | undefined;
  /**
   * True if single sign-on created the user, and the user has no owner and no assigned groups, logins, keys or
   * publications.
   */
  readonly isImplicit: boolean;
}

export interface Deployment {
  /** By resource ID. */
  readonly resources: ReadonlyMap<string, DeployedResource>;
  readonly users: ReadonlyMap<string, UserRecord>;
  /** The user names of the people whom SCIM has deactivated or deleted, whether or not such users exist. */
  readonly inactiveNames: ReadonlySet<string>;
  /** The hosts that needed a key when they were last published, and the marks of `markLimited`. */
  readonly keyedHosts: ReadonlySet<string>;
  /** The owner records of resources that another command has removed. */
  readonly orphans: readonly OwnerRecord[];
  /** A digest of the resources and their owners. Logins and passwords do not change it. */
  readonly revision: string;
}

interface Records extends Partial<Pick<StoreMirror, 'decode'>> {
  get(key: string): string | undefined;
}

/** Rejects with a RecordError if a record is invalid, because leaving it out would hide a resource. */
export async function readDeployment(snapshot: StoreSnapshot): Promise<Deployment> {
  const pace = createPacer();
  const list = <Record>(prefix: string, decode: RecordDecoder<Record>): Promise<Record[]> =>
    mapPaced(snapshot.entries(prefix), ([key, text]) => decode(text) ?? failAt(key));
  const owned = [...(await list(OWNERS_PREFIX, decodeOwner)), ...(await list(CLIENT_OWNERS_PREFIX, decodeOwner))];
  const owners = new Map(owned.map((record) => [getResourceId(record), record]));
  const resources = new Map<string, DeployedResource>();
  const add = (resource: Resource, instance = '', isImplicit = false): void => {
    const id = getResourceId(resource);
    const ownership = owners.get(id)?.instance === instance ? owners.get(id) : undefined;
    resources.set(id, { resource, instance, ownership, isImplicit: isImplicit && ownership === undefined });
  };
  const [policy] = await list(POLICY_KEY, decodePolicyRecord);
  if (policy !== undefined) add({ kind: 'Policy', name: 'policy', text: policy.yaml });
  const clients = await list(OPENID_CLIENTS_PREFIX, decodeOpenIdClient);
  const hasApp = clients.length === 0 ? undefined : createAppTest(resources.get('Policy/policy')?.resource);
  // The client of a removed app may have been left behind. The next change of the policy deletes that client.
  for (const client of clients) {
    const { host: name, redirectUris, createdAtMs } = client;
    if (hasApp?.(name) === true)
      add({ kind: 'OpenIdClient', name, redirectUris, noSecret: needsNoSecret(client) }, String(createdAtMs));
  }
  const users = new Map<string, UserRecord>();
  const publications = [];
  const keyedHosts = new Set((await list(KEYED_HOSTS_PREFIX, decodeKeyedHosts)).flat());
  for (const key of snapshot.entries(USERS_PREFIX).keys()) {
    const stored = snapshot.decode(key, decodeUser);
    // Use the raw record here, because `viewStoredUser` omits revoked publications that are still stored.
    for (const host of listKeyedHosts(stored)) keyedHosts.add(host);
    const { record = failAt(key), state } = viewStoredUser(snapshot, stored);
    users.set(record.name, record);
    add(describeUser(record), state?.id, isImplicitUser(record));
    if (!record.disabled) publications.push(...record.published.map((one) => ({ ...one, record, id: state?.id })));
    await pace();
  }
  for (const rule of await list(WORKLOAD_RULES_PREFIX, decodeWorkloadRule))
    add(describeRule(rule), String(rule.createdAtMs));
  for (const { leaf, labels, nodes } of await mapPaced(await list(LABELS_PREFIX, decodeLabelRecord), encodeSiteLabels))
    add({ kind: 'Labels', name: leaf, labels, nodes });
  // Of two publications at one port or host name, the older one is served.
  for (const one of publications.sort((a, b) => b.sinceMs - a.sinceMs))
    add(describePublication(one, one.record), one.id);
  const sorted = new Map([...resources].sort(([a], [b]) => (a < b ? -1 : 1)));
  const orphans = [...owners].flatMap(([id, record]) => (resources.get(id)?.ownership === undefined ? record : []));
  const inactiveNames = listInactiveNames(
    await list(SCIM_USERS_PREFIX, decodeScimUser),
    await list(SCIM_DELETED_USERS_PREFIX, decodeDeletedUser),
  );
  return {
    resources: sorted,
    users,
    inactiveNames,
    keyedHosts,
    orphans,
    revision: await computeRevision(sorted, policy?.version),
  };
}

/** Returns a function that reports whether the policy has an app. An unreadable policy may have any app. */
export function createAppTest(policy: Resource | undefined): (host: string) => boolean {
  const read = policy?.kind === 'Policy' ? readPolicy(policy.text) : undefined;
  return (host) => read !== undefined && (!read.ok || read.policy.apps?.has(host) === true);
}

/**
 * Returns an ID that distinguishes a resource from a later one of the same name, or undefined if the resource does not
 * exist.
 *
 * @param user For a publication, the user who published it.
 */
export function findInstance(
  records: Records,
  { kind, name, user = name }: Pick<OwnerRecord, 'kind' | 'name'> & { readonly user?: string | undefined },
): string | undefined {
  switch (kind) {
    case 'Policy':
      return '';
    case 'Labels':
      return records.get(labelsKey(name)) && '';
    case 'WorkloadRule':
      return decodeWorkloadRule(records.get(`${WORKLOAD_RULES_PREFIX}${name}`) ?? '')?.createdAtMs.toString();
    case 'OpenIdClient':
      return decodeOpenIdClient(records.get(`${OPENID_CLIENTS_PREFIX}${name}`) ?? '')?.createdAtMs.toString();
    case 'User':
    case 'ServiceAccount':
    case 'Publication': {
      const record = records.decode?.(userKey(user), decodeUser) ?? decodeUser(records.get(userKey(user)) ?? '');
      return viewStoredUser(records, record).state?.id;
    }
  }
}

function viewStoredUser(records: Records, user: UserRecord | undefined): UserView {
  if (user === undefined) return { record: undefined, state: undefined };
  const [stateText, revocationText] = [userStateKey(user.name), revocationKey(`user/${user.name}`)].map((key) =>
    records.get(key),
  );
  const state = stateText === undefined ? undefined : decodeUserState(stateText);
  const revocation = revocationText === undefined ? undefined : decodeRevocation(revocationText);
  return viewUser({ user, state, revocation }, Date.now());
}

function describeUser(record: UserRecord): UserResource {
  const { name, groups, logins = [], selfAddedKeys = [], email, disabled } = record;
  const sshKeys = record.sshKeys.filter((line) => !selfAddedKeys.includes(extractSshKey(line))).sort();
  const kind = getServiceAccountId(record) === undefined ? 'User' : 'ServiceAccount';
  return { kind, name, groups: sortUnique(groups), logins, ...(email && { email }), sshKeys, disabled };
}

function describePublication(one: PublicationRecord, { name: user }: UserRecord): Resource {
  return {
    kind: 'Publication',
    name: one.at,
    user,
    to: formatTarget(one),
    ...(one.keys && { keys: one.keys.map(({ name }) => name).sort() }),
    ...(one.passthrough && { passthrough: true }),
    ...(one.sources && { sources: one.sources }),
    ...(one.untilMs && { untilMs: one.untilMs }),
  };
}

function describeRule(record: WorkloadRuleRecord): WorkloadRuleResource {
  const { createdAtMs: _, ...rule } = record;
  return { kind: 'WorkloadRule', ...rule };
}

function isImplicitUser(record: UserRecord): boolean {
  const { groups, logins, sshKeys } = describeUser(record);
  const isBare =
    [groups, logins, sshKeys, record.published, record.email ?? ''].every(({ length }) => length === 0) &&
    !record.disabled;
  return isBare && record.external !== undefined && record.password === undefined;
}

/** Auditors see the revision, so the policy's version stands in for the values that are hidden from them. */
async function computeRevision(
  resources: ReadonlyMap<string, DeployedResource>,
  policyVersion: number | undefined,
): Promise<string> {
  const hide = (resource: Resource): object => {
    if (resource.kind !== 'Policy') return resource;
    const text = redactPolicyText(resource.text);
    return text === resource.text ? resource : { ...resource, text, policyVersion };
  };
  const hash = createHash('sha256');
  await mapPaced(resources.values(), ({ resource, instance, ownership, isImplicit }) => {
    if (!isImplicit) hash.update(JSON.stringify([hide(resource), instance, ownership?.owner]));
  });
  return hash.digest('hex').slice(0, 16);
}

function failAt(key: string): never {
  throw new RecordError(key);
}
