/** The users, rules and steps of which openings are written. */
import type { Policy, Rule } from '../oracle/state.ts';
import type { Actions, Attempt, Step } from '../oracle/steps.ts';
import { REDIRECTS } from '../oracle/world.ts';
import type { Account, Path, Target } from '../oracle/world.ts';

export const [ALICE, PHONE, BOB, SAM, CI] = [
  'alice/laptop',
  'alice/phone',
  'bob/laptop',
  'sam/laptop',
  'ci/job',
] as const;

export function rule(name: string, effect: Rule['effect'], subject: string, keys: Partial<Rule>): Rule {
  return { name, effect, subjects: [subject], leaves: ['*'], ...keys };
}

export function policy(rules: readonly Rule[], keys: Omit<Policy, 'rules'> = {}): Step {
  return { do: 'setPolicy', policy: { rules, apps: true, ...keys } };
}

/** Adds the user of a login, even under a removed user's name, and logs in. */
export function join(login: string, ...groups: readonly string[]): readonly Step[] {
  const [user = ''] = login.split('/');
  const key: readonly Step[] = login === CI ? [{ do: 'addApiKey', user }] : [];
  return [
    { do: 'addUser', user, groups, inherits: true, ...(login === CI && { as: 'service' }) },
    ...key,
    { do: 'logIn', login },
  ];
}

export function open(path: Path, as: string, target: Target, more: Partial<Attempt> = {}): Attempt {
  return { open: path, target, as, ...more };
}

export function shell(path: Path, as: string, account: Account, keep?: string, target: Target = 'web:ssh'): Attempt {
  return open(path, as, target, { account, ...(keep !== undefined && { keep }) });
}

export const echo = (as: string, keep?: string): Attempt =>
  open('http-connect', as, 'web:echo', keep === undefined ? {} : { keep });
export const reattach = (as: string, terminal: string, account: Account): Attempt =>
  open('terminal-reattach', as, 'web:ssh', { terminal, account });
export const watch = (as: string, terminal: string, keep?: string): Attempt =>
  open('terminal-watch', as, 'web:ssh', { terminal, ...(keep !== undefined && { keep }) });
export const apply = (change: Actions['apply']['change']): Step => ({ do: 'apply', change });
export const ADD_CLIENT: Step = { do: 'addClient', redirects: REDIRECTS };
export const signInToApp = (as: string, more: Partial<Attempt> = {}): Attempt => open('openid', as, 'web:http', more);
export const PUBLISHED: Attempt = { open: 'published-tcp', target: 'web:echo' };
export const publish = (login: string): Step => ({ do: 'publish', login, place: 'published-tcp', target: 'web:echo' });

export const EVERYTHING = rule('everything', 'allow', 'group:dev', {
  nodes: ['*'],
  networks: ['subnet'],
  logins: ['root', 'deploy'],
  publish: true,
});
export const CLUSTER = rule('cluster', 'allow', 'group:dev', { kubernetesGroups: ['viewers'] });
export const DEPLOY = rule('deploy', 'allow', 'everyone', { nodes: ['web'], logins: ['deploy'] });
export const ROOT = rule('root', 'allow', 'everyone', { nodes: ['web:ssh'], logins: ['root'] });

export function approvePasskey(login: string): readonly Step[] {
  return [
    { check: 'approvePasskey', login, via: 'grpc' },
    { check: 'approvePasskey', login, via: 'signed-request' },
  ];
}
