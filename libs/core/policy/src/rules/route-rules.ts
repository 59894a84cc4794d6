/**
 * A rule for the port of an app's own upstream applies to the whole app. This file extends such rules to the app's
 * routes as app rules, which grant no port.
 */
import { withApps } from './apps.ts';
import { matchesTargetHost } from './networks.ts';
import { includesPort } from './ports.ts';
import { withFreeNames } from './reservations.ts';
import { listNamedRoutes } from './routes.ts';
import { findLeafRules } from './rule-index.ts';
import type { Policy, Rule } from './types.ts';

/** Replaces the rules for routes. They depend on labels and approved requests, so call it after those are set. */
export function withRouteRules(policy: Policy): Policy {
  const rules = policy.rules.filter(({ isForRoutes }) => isForRoutes !== true);
  const derived = listRouteRules({ ...policy, rules }).map((rule) => ({ ...rule, name: `route.${rule.name}` }));
  if (derived.length === 0 && rules.length === policy.rules.length) return policy;
  return { ...policy, rules: [...rules, ...withFreeNames(derived, rules)] };
}

/** Copies each rule that matches the port of an app's own upstream to that app's routes. A copy keeps the rule's name. */
export function listRouteRules(policy: Policy): readonly Rule[] {
  return [...(policy.apps ?? [])].flatMap(([host, app]) => {
    const routes = listNamedRoutes(host, app);
    if (routes.length === 0) return [];
    const { leaf, node, port } = app;
    const rules = findLeafRules(policy, leaf).filter((rule) => (rule.requestable ?? rule.reservedFor) === undefined);
    const select = (isListedNode: boolean): readonly Rule[] =>
      rules.filter((rule) =>
        rule.targets.some(
          (each) => matchesTargetHost(rule, each.node, { node, isListedNode }) && includesPort(each, port),
        ),
      );
    // A name such as `10-1-0-5` is an address if a rule allows that address, and otherwise a node.
    const isAddress = node.includes('.') || select(false).some(({ effect }) => effect === 'allow');
    return select(!isAddress).map((rule) => withApps(toRouteRule(rule), routes));
  });
}

function toRouteRule({ name, effect, subjects, untilMs, mfaMs, isLapsed, forbidsDelegation }: Rule): Rule {
  return {
    name,
    // A browser cannot open a connection that must be recorded or sealed.
    effect: effect === 'allow' ? 'allow' : 'deny',
    subjects,
    leaves: [],
    targets: [],
    ...(untilMs !== undefined && { untilMs }),
    ...(mfaMs !== undefined && { mfaMs }),
    ...(isLapsed && { isLapsed }),
    ...(forbidsDelegation && { forbidsDelegation }),
    isForRoutes: true,
  };
}
