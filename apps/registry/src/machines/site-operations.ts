import { isName, quote, suggest } from '@xylem/base';
import type { Target } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { IDENTITIES_PREFIX, decodeIdentity, identityKey } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { findSharedAppHost, listUpstreams } from '@xylem/policy';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { isUnlisted } from '../certificates/identities/identities.ts';
import { readFinalRemoval, wasActiveSince } from '../certificates/identities/site-removals.ts';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import { labelsKey } from '../store/records/label-record.ts';
import { describeKnownAgent } from './inventory/inventory.ts';
import { StoreDownError } from '../store/registry-store.ts';
import type { MachineServices } from './services.ts';
import { FINGERPRINT_LENGTH } from './joining/join-tokens.ts';
import { isRenamed, isSiteAwaited, listMachines, listSiteProxies, withdrawFromSite } from './site-end.ts';
import { readPage } from '../store/paging.ts';

type Services = Pick<
  MachineServices,
  | 'activePolicy'
  | 'fleet'
  | 'identities'
  | 'joinTokens'
  | 'labels'
  | 'publications'
  | 'requests'
  | 'store'
  | 'workloadRules'
>;

const AGENTS_PREFIX = `${IDENTITIES_PREFIX}leaf/`;

export const SITE_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.listAgents, {
    route: 'GET /v1/agents',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { store }) => {
      const { records, nextPageToken } = await readPage(
        {
          store,
          prefix: request.leaf ? `${AGENTS_PREFIX}${request.leaf}/` : AGENTS_PREFIX,
          decode: decodeIdentity,
          filter: isActive,
        },
        request,
      );
      return { agents: records.map((record) => describeKnownAgent(store.mirror, record)), nextPageToken };
    },
  }),
  operation(AdminService.removeSite, {
    route: 'DELETE /v1/sites/{leaf}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: removeSite,
  }),
];

function isActive({ revoked }: IdentityRecord): boolean {
  return revoked === undefined;
}

/**
 * Removes a leaf cluster, or one of its agents. The revoked identity records stay in the store, because they are what
 * prevents an expired certificate from being renewed. Repeating the call completes an interrupted removal.
 */
async function removeSite(
  { leaf, agent, checkOnly }: admin.RemoveSiteRequest,
  context: Call & Services,
): Promise<admin.RemoveSiteResponse> {
  const { store, identities, activePolicy, labels, publications, actor } = context;
  if (!isName(leaf) || (agent !== '' && !isName(agent)))
    throw new RegistryRequestError(
      'invalid',
      `invalid site or agent name ${quote(isName(leaf) ? agent : leaf)}`,
      suggest('see-machines'),
    );
  if (!activePolicy.known) throw new StoreDownError('the registry has not loaded the policy yet; try again');
  // This comes first, so that no agent can join after the list of agents has been read.
  const { tokens, workloadRules } = await removeWaysToJoin({ leaf, agent, checkOnly }, context);
  const isAwaited = agent !== '' && (await isSiteAwaited(context, leaf, agent));
  const records = await listMachines(store, leaf);
  const all = records
    .filter(isActive)
    .map((record) => ({ identity: record.identity, ...describeKnownAgent(store.mirror, record) }));
  const removed = all.filter((each) => agent === '' || each.agent === agent);
  const remaining = all.filter((each) => agent !== '' && each.agent !== agent);
  const named = `leaf/${leaf}/agent/${agent}`;
  const reason = agent === '' ? 'the site was removed' : 'the machine was removed';
  const last = remaining.length === 0 ? removed.at(-1) : undefined;
  const endsSite = last !== undefined && !isAwaited;
  const end = { leaf, isReversible: agent !== '' && !(await isRenamed(store, named)), isAwaited };
  // A site without machines still has its SSH keys while a machine could return to it.
  const finalRemoval = await readFinalRemoval(store, leaf);
  const former = agent === '' && !endsSite ? records.find((each) => wasActiveSince(each, finalRemoval)) : undefined;
  const isGone = endsSite || agent === '';
  const siteProxies = isGone ? await listSiteProxies(store, leaf) : [];
  const unpublished = isGone && !end.isReversible ? publications.listForSite(leaf) : [];
  // Revoke the last agent last, so that a repeated call still finds a site to end.
  const revokedRequests = isGone && !checkOnly ? await withdrawFromSite(context, end, actor) : [];
  for (const each of checkOnly ? [] : removed)
    await identities.revoke(each.identity, reason, actor, false, each === last ? end : undefined);
  if (!checkOnly && former !== undefined)
    await identities.revoke(former.identity, former.revoked?.reason ?? reason, actor, isUnlisted(former), end);
  // Revoke a named agent even without a record, because the store may have lost the record while the agent's
  // certificate is still valid. `checkOnly` omits such an agent, so that a typo is noticed.
  const isUnknown =
    !checkOnly &&
    agent !== '' &&
    tokens.length === 0 &&
    (await store.read(identityKey(named), String)).record === undefined;
  if (isUnknown) await identities.revoke(named, reason, actor);
  const hasLabels = (await store.read(labelsKey(leaf), String)).record !== undefined;
  if (!checkOnly && agent === '') await labels.removeSite(leaf, actor);

  const nodesOf = (agents: typeof all): string[] => agents.flatMap(({ nodes }) => nodes.map(({ name }) => name));
  const stillOffered = new Set(nodesOf(remaining));
  const lostNodes =
    remaining.length === 0 ? undefined : new Set(nodesOf(removed).filter((name) => !stillOffered.has(name)));
  return {
    agents: isUnknown ? [agent] : removed.map((each) => each.agent),
    tokens,
    remainingAgents: remaining.length,
    hasLabels,
    retiresSshKeys: endsSite || former !== undefined,
    isReversible: endsSite && end.isReversible,
    revokedRequests,
    siteProxies: siteProxies.map((identity) => identity.slice('proxy/'.length)),
    unpublished: [...new Set(unpublished.map(({ at }) => findSharedAppHost(at) ?? at))],
    workloadRules,
    ...findReferences(activePolicy, leaf, lostNodes),
  };
}

/** Deletes the tokens and workload rules with which a machine could join the site, or join as the agent. */
async function removeWaysToJoin(
  { leaf, agent, checkOnly }: admin.RemoveSiteRequest,
  { joinTokens: tokens, fleet, workloadRules, actor }: Call & Services,
): Promise<Pick<admin.RemoveSiteResponse, 'tokens' | 'workloadRules'>> {
  const siteTokens = (await tokens.list()).filter((token) => token.leaf === leaf);
  const siteFleetTokens = (await fleet.tokens.list()).filter((token) => token.leaf === leaf);
  const fingerprints = siteTokens
    .filter(({ role, name }) => agent === '' || (role === 'agent' && name === agent))
    .map(({ hash }) => hash.slice(0, FINGERPRINT_LENGTH));
  const fleetFingerprints = (agent === '' ? siteFleetTokens : []).map(({ hash }) => hash.slice(0, FINGERPRINT_LENGTH));
  const joinRules = (agent === '' ? await workloadRules.list() : []).filter((rule) => rule.leaf === leaf);
  if (!checkOnly) for (const fingerprint of fingerprints) await tokens.remove(fingerprint, actor);
  if (!checkOnly) for (const fingerprint of fleetFingerprints) await fleet.tokens.remove(fingerprint, actor);
  if (!checkOnly) for (const { name } of joinRules) await workloadRules.remove(name, actor);
  const names = joinRules.map(({ name }) => name);
  return { tokens: [...fingerprints, ...fleetFingerprints], workloadRules: names };
}

/**
 * Finds the rules, web apps and publications that name a leaf cluster literally.
 *
 * @param nodes Restricts the search to references to these nodes.
 */
function findReferences(
  { rules: { policy, published } }: ActivePolicy,
  leaf: string,
  nodes: ReadonlySet<string> | undefined,
): Pick<admin.RemoveSiteResponse, 'rules' | 'apps' | 'published'> {
  const isLost = (target: Target): boolean => target.leaf === leaf && (nodes?.has(target.node) ?? true);
  const rules = policy.rules.filter(
    ({ leaves, targets, isDerived }) =>
      isDerived !== true &&
      leaves.includes(leaf) &&
      (nodes === undefined || targets.some(({ node }) => nodes.has(node))),
  );
  return {
    rules: rules.map(({ name }) => name),
    apps: [...(policy.apps ?? [])].filter(([, app]) => listUpstreams(app).some(isLost)).map(([host]) => host),
    published: [...published.values()].filter(isLost).map(({ at }) => findSharedAppHost(at) ?? at),
  };
}
