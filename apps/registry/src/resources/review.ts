/** Describes a plan to the person who reviews it: the changed fields, who gains and loses access, and likely mistakes. */
import { parsePort, suggest } from '@xylem/base';
import { lineDiff } from '@xylem/base/line-diff';
import { findShareDomain, formatExpiry, isAdmin, mayPublish, readPolicy, resolveAppKey } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { decodeSiteLabels } from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import { diffAccessInSteps, sortByRisk } from '@xylem/policy/review';
import type { AccessRisk, AccessState } from '@xylem/policy/review';
import type { resources as wire } from '@xylem/wire/admin';
import type { PolicyView } from '../access/policy/policy-view.ts';
import { parsePublishedTarget } from '../access/publications/publications.ts';
import { fingerprintSshKey } from '../accounts/users/ssh-key.ts';
import { hasLoginCredential, NO_ADMINISTRATOR } from '../access/policy/administrators.ts';
import { mapPaced, runPaced } from '../store/pacer.ts';
import { getUserGroups } from '../store/records/user-record.ts';
import { findPastedKeyWarnings } from '../accounts/workloads/pasted-keys.ts';
import type { Deployment } from './deployed.ts';
import type { Change, Plan } from './plan.ts';
import { isUserResource } from './resource.ts';
import type { LabelsResource, Resource, UserResource } from './resource.ts';
import { listFields } from './write-files.ts';

type Review = Pick<wire.ResourcePlan, 'changes' | 'access' | 'accessOmitted' | 'accessIncomplete' | 'warnings'>;

type ChangeOfResource = Pick<Change, 'action' | 'before' | 'after'>;

type RankedChange = wire.ResourceAccessChange & { readonly risk: AccessRisk };

const NO_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

/** @param affected Receives the name of every user whose access changes. */
export async function reviewPlan(
  { changes, outcome }: Plan,
  deployment: Deployment,
  view: PolicyView,
  affected: Set<string>,
): Promise<Review> {
  const deployed = [...deployment.resources.values()].map(({ resource }) => resource);
  const listed = changes.filter(({ action }) => action !== 'forget');
  const toAccessState = createStateReader(deployment);
  const [before, after] = [await toAccessState(deployed), await toAccessState([...outcome.values()])];
  const diff = await runPaced(diffAccessInSteps(before, after, Date.now(), affected));
  const direct = await mapPaced([...changes, ...listEndedPublications(outcome, after)], listDirectAccess);
  const warnings = await mapPaced(changes, (change) => findWarnings(change, after));
  return {
    changes: await mapPaced(listed, (change) => ({ ...pick(change), lines: describeChange(change, view) })),
    access: sortByRisk([...diff.changes, ...direct.flat()]),
    accessOmitted: diff.omitted,
    accessIncomplete: diff.incomplete,
    warnings: [...(await findLockout(before, after, deployment)), ...warnings.flat()],
  };
}

function pick({ action, kind, name }: Change): Omit<wire.ResourceChange, 'lines'> {
  return { action, kind, name };
}

/** The states share the objects of unchanged users and sites, which comparing them then skips. */
function createStateReader({ users: records }: Deployment): (resources: readonly Resource[]) => Promise<AccessState> {
  const sites = new Map<LabelsResource, SiteLabels>();
  const nowMs = Date.now();
  const listGroups = ({ name, groups, disabled = false }: UserResource): readonly string[] | undefined => {
    const record = records.get(name);
    if (disabled || record?.external === undefined) return disabled ? undefined : groups;
    const isSame = groups === record.groups && !record.disabled;
    return getUserGroups(isSame ? record : { ...record, groups: [...groups], disabled }, nowMs);
  };
  return async (resources) => {
    const text = resources.find((each) => each.kind === 'Policy')?.text;
    const read = text === undefined ? undefined : readPolicy(text);
    const labelled = resources.filter((each) => each.kind === 'Labels');
    const decode = (site: LabelsResource): SiteLabels => decodeSiteLabels({ ...site, leaf: site.name });
    const labels = await mapPaced(labelled, (site) => [site.name, sites.getOrInsertComputed(site, decode)] as const);
    const users = await mapPaced(resources.filter(isUserResource), (user) => [user.name, listGroups(user)] as const);
    const policy = { ...(read?.ok === true ? read.policy : NO_POLICY), siteLabels: new Map(labels) };
    return { policy, users: new Map(users) };
  };
}

function describeChange({ action, before, after }: Change, view: PolicyView): string[] {
  if (action !== 'create' && action !== 'update') return [];
  if (after?.kind === 'Policy')
    return [...lineDiff(before?.kind === 'Policy' ? view(before.text) : '', view(after.text))];
  const [old, wanted] = [listValues(before), listValues(after)];
  return [...subtract(old, wanted).map((line) => `-${line}`), ...subtract(wanted, old).map((line) => `+${line}`)];
}

function subtract(all: ReadonlySet<string>, some: ReadonlySet<string>): string[] {
  return [...all].filter((each) => !some.has(each));
}

/** Returns one line for each value of a resource, such as `groups: ops`. */
function listValues(resource: Resource | undefined): Set<string> {
  if (resource === undefined) return new Set();
  const flatten = (path: string, value: unknown): string[] => {
    if (Array.isArray(value))
      return value.length === 0 ? [`${path}: []`] : value.flatMap((item) => flatten(path, item));
    if (typeof value !== 'object' || value === null)
      return String(value)
        .trim()
        .split('\n')
        .map((line) => `${path}: ${line}`);
    return Object.entries(value).flatMap(([key, item]) => flatten(path === '' ? key : `${path}.${key}`, item));
  };
  if (!isUserResource(resource)) return new Set(flatten('', listFields(resource)));
  const sshKeys = resource.sshKeys.map((line) => [fingerprintSshKey(line), ...line.split(' ').slice(2)].join(' '));
  return new Set(flatten('', listFields({ ...resource, sshKeys, disabled: resource.disabled || undefined })));
}

/** Returns the publications that end because their user is disabled or removed. */
function listEndedPublications(outcome: Plan['outcome'], { users }: AccessState): ChangeOfResource[] {
  return [...outcome.values()]
    .filter((each) => each.kind === 'Publication' && users.get(each.user) === undefined)
    .map((before) => ({ action: 'remove', before }));
}

/** Returns the access that workload rules, publications and a user's logins and keys give outside the policy's rules. */
function listDirectAccess({ action, before, after }: ChangeOfResource): RankedChange[] {
  if (action === 'adopt' || (isUserResource(before ?? after) && action !== 'update')) return [];
  const [old, wanted] = [listGrants(before), listGrants(after)];
  const subject = describeGrantee(after ?? before);
  const toWire =
    (kind: string, risk: AccessRisk, conditions = '') =>
    (access: string) => ({ subject, kind, access, conditions, risk, users: [], userCount: 0 });
  const kept = after?.kind === 'WorkloadRule' ? [...old].filter((each) => wanted.has(each)) : [];
  return [
    ...subtract(old, wanted).map(toWire('loses', 'restriction')),
    ...subtract(wanted, old).map(toWire('gains', after?.kind === 'Publication' ? 'broad-access' : 'access')),
    ...kept.map(toWire('changes', 'conditions', 'the rule has changed')),
  ];
}

function describeGrantee(resource: Resource | undefined): string {
  if (resource?.kind === 'WorkloadRule') return `workload-rule:${resource.name}`;
  return isUserResource(resource) ? `user:${resource.name}` : 'the public';
}

function listGrants(resource: Resource | undefined): Set<string> {
  if (resource?.kind === 'Publication') {
    const access = `${resource.to} at ${resource.name}${resource.passthrough === true ? ' with TLS passthrough' : ''}`;
    const end = resource.untilMs === undefined ? '' : ` until ${formatExpiry(resource.untilMs)}`;
    const ways = resource.keys?.map((key) => `${access} with the key ${key}${end}`) ?? [access + end];
    return new Set(ways.flatMap((way) => resource.sources?.map((network) => `${way} from ${network}`) ?? way));
  }
  if (resource?.kind === 'WorkloadRule')
    return new Set([resource.leaf === '' ? `logins as ${resource.account}` : `joining site ${resource.leaf}`]);
  if (!isUserResource(resource)) return new Set();
  return new Set([
    ...resource.logins.map((login) => `the SSH login ${login} wherever a rule allows {user}`),
    ...resource.sshKeys.map((line) => `logging in with the SSH key ${fingerprintSshKey(line)}`),
  ]);
}

/** Warns about apps with `requestHeaders`, because the policy is exported verbatim and the values may be secrets. */
export function findPossibleSecrets(resource: Resource): string[] {
  const read = resource.kind === 'Policy' ? readPolicy(resource.text) : undefined;
  return [...((read?.ok === true && read.policy.apps) || [])]
    .filter(([, { options }]) => Object.values(options?.requestHeaders ?? {}).some((value) => value !== ''))
    .map(
      ([host]) =>
        `the policy sets requestHeaders for ${host}; check that the headers hold no secret before you commit the policy`,
    );
}

/** Warns if the last administrator goes, or the last one who can sign in. Files can declare users who cannot yet. */
async function findLockout(before: AccessState, after: AccessState, { users: records }: Deployment): Promise<string[]> {
  const listAdmins = async ({ policy, users }: AccessState): Promise<string[]> =>
    (await mapPaced(users, ([name, groups]) => (groups && isAdmin(policy, name, groups) ? name : []))).flat();
  const [old, wanted] = [await listAdmins(before), await listAdmins(after)];
  const canSignIn = (name: string): boolean => {
    const record = records.get(name);
    return record !== undefined && hasLoginCredential(record, true);
  };
  const isLockout = old.some(canSignIn) ? !wanted.some(canSignIn) : old.length > 0 && wanted.length === 0;
  return isLockout ? [NO_ADMINISTRATOR] : [];
}

function findWarnings({ before, after }: Change, { policy, users }: AccessState): string[] {
  if (isUserResource(before) && isUserResource(after)) {
    const kept = after.sshKeys.map(fingerprintSshKey);
    if (before.sshKeys.some((line) => !kept.includes(fingerprintSshKey(line))))
      return [`removing an SSH key of ${after.name} also ends all of their logins and connections`];
  }
  if (after?.kind === 'OpenIdClient' && !after.noSecret && (before?.kind !== 'OpenIdClient' || before.noSecret))
    return [
      `files cannot give ${after.name} a secret; ${suggest('replace-openid-secret', `${after.name} --new-secret`, 'after applying them,').text}`,
    ];
  if (after?.kind === 'WorkloadRule') return findPastedKeyWarnings(after);
  if (after?.kind !== 'Publication') return [];
  const { name: at, user, to } = after;
  const query = { ...parsePublishedTarget(to), user, groups: users.get(user) ?? [], nowMs: Date.now() };
  if (findShareDomain(policy, at) !== undefined) return [`${at} is under a domain for shares; remove one of the two`];
  const app = resolveAppKey(policy.apps, at);
  if (app !== undefined)
    return [`${at} is also ${app === at ? 'an app' : `under the app ${app}`} in the policy; remove one of the two`];
  if (mayPublish(policy, query, parsePort(at) ?? at)) return [];
  return [`${at} is not served until the policy lets ${user} publish ${to} there`];
}
