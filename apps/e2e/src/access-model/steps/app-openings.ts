/** The openings for two web apps that share a port. */
import type { Rule } from '../oracle/state.ts';
import type { Step } from '../oracle/steps.ts';
import { PATHS, PLACES, keysOf } from '../oracle/world.ts';
import type { Path } from '../oracle/world.ts';
import { ADD_CLIENT, ALICE, BOB, EVERYTHING, join, open, policy } from './phrases.ts';

const ONLY_APP: Rule = { name: 'only-app', effect: 'allow', subjects: ['alice'], apps: ['first'] };
const [SHARED, EXCLUSIVE] = [{ secondApp: 'shared' }, { secondApp: 'exclusive' }] as const;
const RESTRICTIONS = [
  { name: 'denial', effect: 'deny' },
  { name: 'second-factor', mfa: 'long' },
] as const;
const REPORT: Step = { check: 'report' };
const PUBLISH: Step = { do: 'publish', login: ALICE, place: 'published-host', target: 'web:http' };
const DEPENDENT: readonly Path[] = ['ssh-other-port', 'terminal-reattach', 'terminal-watch'];

function visitBoth(keep: string): readonly Step[] {
  return [
    open('web-app', ALICE, 'web:http', { keep: `${keep} first` }),
    open('web-app', ALICE, 'web:http', { keep: `${keep} second`, isSecondApp: true }),
    REPORT,
  ];
}

/** Dials the apps' port by the node's name and by its address. */
function dialPort(login: string, keep: string): readonly Step[] {
  return PATHS['proxy-http'].targets.map((target) => open('proxy-http', login, target, { keep: `${keep} ${target}` }));
}

/** Aims each path at the apps' port, or at its usual target if it cannot carry a stream. */
function tryPaths(isSlow: true | undefined): readonly Step[] {
  return keysOf(PATHS).flatMap((path) => {
    const { targets, by, needsAccount, isWebWork } = PATHS[path];
    if (by === 'anyone' || isWebWork || DEPENDENT.includes(path) || PATHS[path].isSlow !== isSlow) return [];
    const aimed = targets.includes('web:echo') ? (['web:http'] as const) : targets.slice(0, 1);
    return aimed.map((target) =>
      open(path, by === 'login' ? ALICE : 'alice', target, needsAccount && { account: 'root' }),
    );
  });
}

function holdOnlyApp(isSlow: true | undefined): readonly Step[] {
  return [
    policy([ONLY_APP], SHARED),
    ADD_CLIENT,
    ...join(ALICE, 'dev'),
    { do: 'addSshKey', user: 'alice', login: ALICE },
    ...tryPaths(isSlow),
  ];
}

export const APP_OPENINGS = {
  'app-rules': [
    ...holdOnlyApp(undefined),
    ...PLACES.map((place): Step => ({ ...PUBLISH, place })),
    { do: 'delegate', login: ALICE, to: 'alice/script', target: 'web:http' },
    ...visitBoth('allowed'),
    policy([EVERYTHING, { ...ONLY_APP, effect: 'deny' }], SHARED),
    ...visitBoth('denied'),
    policy([EVERYTHING, { ...ONLY_APP, mfa: 'long' }], SHARED),
    ...visitBoth('second factor'),
    policy([{ ...ONLY_APP, requestable: true }], SHARED),
    ...visitBoth('requestable'),
    { do: 'requestAccess', login: ALICE, id: 'app', rule: ONLY_APP.name },
    { do: 'decide', id: 'app', decision: 'approve' },
    ...visitBoth('approved'),
    open('proxy-http', ALICE, 'web:http'),
    { do: 'decide', id: 'app', decision: 'revoke' },
    ...visitBoth('revoked'),
  ],
  'app-rule-at-its-port': [
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    { do: 'verify', login: ALICE },
    ...RESTRICTIONS.flatMap((restriction) => [
      policy([EVERYTHING], SHARED),
      ...dialPort(ALICE, 'before'),
      policy([EVERYTHING, { ...ONLY_APP, ...restriction, until: 'later' }], { ...SHARED, plainHeaders: true }),
      ...[ALICE, BOB].flatMap((login) => dialPort(login, `${restriction.name} ${login}`)),
      ...(['connect', 'http-connect', 'gateway-jump'] as const).map((path) => open(path, ALICE, 'web:http')),
      open('gateway-local', ALICE, 'web:http', { account: 'root' }),
      ...visitBoth(restriction.name),
    ]),
    { do: 'expireRule', rule: 'second-factor' },
    ...dialPort(ALICE, 'expired'),
  ],
  'exclusive-app': [
    policy([EVERYTHING], SHARED),
    ...join(ALICE, 'dev'),
    ...[SHARED, EXCLUSIVE].flatMap((keys) => [
      policy([EVERYTHING], keys),
      ...visitBoth(keys.secondApp),
      ...dialPort(ALICE, keys.secondApp),
    ]),
    ...(['http-connect', 'gateway-jump', 'proxy-socks'] as const).map((path) => open(path, ALICE, 'web:http')),
    open('gateway-local', ALICE, 'web:http', { account: 'root' }),
    open('http-connect', ALICE, 'web:echo'),
  ],
  'host-name-owner': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    PUBLISH,
    open('published-host', '', 'web:http', { keep: 'public' }),
    policy([EVERYTHING], SHARED),
    open('published-host', '', 'web:http'),
    PUBLISH,
    policy([EVERYTHING]),
    open('published-host', '', 'web:http'),
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_APP_OPENINGS = { 'app-rules-on-slow-paths': holdOnlyApp(true) };
