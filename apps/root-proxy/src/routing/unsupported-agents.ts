/**
 * Decides whom an agent below the support window serves. Such an agent cannot enforce every rule, so it carries only
 * what an administrator needs to upgrade it. Attaching, renewal and remote upgrades are not dials, and always work.
 */
import { isNetworkHost, SUPPORT_WINDOW } from '@xylem/base';
import { APP_RULES, findDialledApp, RULE_REQUIREMENTS } from '@xylem/policy';
import type { Denial } from '@xylem/policy';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { isUnsupportedAgent } from '@xylem/status/upgrades';
import type { access } from '@xylem/wire/access';
import type { AcceptedHello } from '../tunnels/hello.ts';
import { principalOf } from './quotas.ts';

const SSH_PORT = 22;

type Agent = Pick<AcceptedHello, 'leaf' | 'agent' | 'capabilities'>;

/** Says whom an agent still serves and how to upgrade it, or returns undefined if the agent is fully supported. */
export function describeUnsupportedAgent({ leaf, agent, capabilities }: Agent): string | undefined {
  if (capabilities?.names.includes(APP_RULES) === true) return undefined;
  const [served, way] = capabilities?.names.includes(RULE_REQUIREMENTS)
    ? ["only administrators' SSH, and no web app, publication or delegated login", 'over SSH']
    : ['nobody', 'on its machine'];
  return `agent ${leaf}/${agent} is older than ${SUPPORT_WINDOW.agents} and cannot enforce the policy, so it serves ${served}; an administrator must upgrade it ${way}, or with: xylem machines upgrade ${leaf}/${agent}`;
}

/** Returns why a dial must not go through an agent, whatever the policy allows. */
export function findAgentRefusal(
  agent: Agent,
  request: RouterDialRequest,
  authorizer: Pick<DialAuthorizer, 'isAdmin'>,
): Denial | undefined {
  const detail = describeUnsupportedAgent(agent);
  if (detail === undefined) return undefined;
  // The visitors of a publication or of a shared app dial in the name of its owner, who may be an administrator.
  const isOwnDial =
    request.delegation === undefined &&
    !principalOf(request).isAnonymous &&
    findDialledApp(request.userRequest) === undefined;
  // Other connections could reach an app's closed port under the name of a second node. A resume opens nothing new.
  const isSsh = request.port === SSH_PORT || request.userRequest.wantsHostKey === true || request.resume !== undefined;
  const readsPolicy = agent.capabilities?.names.includes(RULE_REQUIREMENTS) === true;
  const isServed = readsPolicy && isOwnDial && isSsh && authorizer.isAdmin(request.user);
  return isServed ? undefined : { reason: 'agent-too-old', detail };
}

/** Whether connected agents offer a node or address, but only ones below the support window. */
export function hasOnlyUnsupportedAgents(siteTunnels: readonly access.TunnelStatus[], node: string): boolean {
  const listing = siteTunnels.filter(({ nodes }) => nodes.some(({ name }) => name === node));
  const serving = listing.length > 0 || !isNetworkHost(node) ? listing : siteTunnels.filter(({ networks }) => networks);
  return serving.length > 0 && serving.every(({ software = '' }) => isUnsupportedAgent(software));
}
