/**
 * Decides whom an agent below the support window serves. Such an agent cannot enforce every rule, so it carries only
 * what an administrator needs to upgrade it. Attaching, renewal and remote upgrades are not dials, and always work.
 */
import { SUPPORT_WINDOW } from '@xylem/base';
import { APP_RULES, findDialledApp, RULE_REQUIREMENTS } from '@xylem/policy';
import type { Denial } from '@xylem/policy';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import type { AcceptedHello } from '../tunnels/hello.ts';
import { principalOf } from './quotas.ts';

type Agent = Pick<AcceptedHello, 'leaf' | 'agent' | 'capabilities'>;

/** Says whom an agent still serves and how to upgrade it, or returns undefined if the agent is fully supported. */
export function describeUnsupportedAgent({ leaf, agent, capabilities }: Agent): string | undefined {
  if (capabilities?.names.includes(APP_RULES) === true) return undefined;
  const [served, way] = capabilities?.names.includes(RULE_REQUIREMENTS)
    ? ['only administrators, and no web app, publication or delegated login', 'over SSH']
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
  const readsPolicy = agent.capabilities?.names.includes(RULE_REQUIREMENTS) === true;
  return readsPolicy && isOwnDial && authorizer.isAdmin(request.user) ? undefined : { reason: 'agent-too-old', detail };
}
