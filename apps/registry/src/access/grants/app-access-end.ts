import { resolveAppKey } from '@xylem/policy';
import type { ActivePolicy } from '../policy/active-policy.ts';

/**
 * Returns when a token that tells an app about a user stops being true: at the end of the rules that allow the app, or of
 * the groups from the user's sign-on. Returns Infinity if neither is to come.
 */
export function findAppAccessEnd(
  activePolicy: Pick<ActivePolicy, 'rules' | 'decisions' | 'user'>,
  user: string,
  host: string,
): number {
  const { apps } = activePolicy.rules.policy;
  const key = resolveAppKey(apps, host) ?? host;
  const app = apps?.get(key);
  const grant =
    app && activePolicy.decisions.decideApp({ leaf: app.leaf, node: app.node, port: app.port, app: key, user });
  const signOn = activePolicy.user(user)?.external;
  const hasGroups = signOn !== undefined && signOn.groups.length > 0 && signOn.untilMs > Date.now();
  return Math.min(grant?.kind === 'grant' ? grant.untilMs : Infinity, hasGroups ? signOn.untilMs : Infinity);
}
