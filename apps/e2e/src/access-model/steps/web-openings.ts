/** The openings for wildcard apps, routes, shares, and publications that expire. */
import type { Policy, Rule } from '../oracle/state.ts';
import type { Actions, Attempt, Checks, Step } from '../oracle/steps.ts';
import { LABELS_UNDER_WILDCARD, PATHS, PLACES, ROUTED_URLS } from '../oracle/world.ts';
import type { Place } from '../oracle/world.ts';
import { ALICE, BOB, EVERYTHING, PHONE, SAM, apply, join, open, policy, rule } from './phrases.ts';

type Keys = Omit<Policy, 'rules'>;

const ROUTES = { '/api': 'app:http', '/api/docs': 'web:http' } as const;
const APPS = { wildcard: 'with an exact app', routedApp: { routes: ROUTES } } as const satisfies Keys;
const PREVIEWS: Rule = { name: 'previews', effect: 'allow', subjects: ['alice'], apps: ['wildcard', 'routed'] };
const EXACT: Rule = { name: 'exact', effect: 'allow', subjects: ['bob'], apps: ['exact'] };
const EVERY_WAY = { sharing: { subjects: ['group:dev'], ways: ['users', 'key', 'public'] } } as const satisfies Keys;
const REPORT: Step = { check: 'report' };

const kept = (keep: string | undefined, name: string): Partial<Attempt> => (keep ? { keep: `${keep} ${name}` } : {});
const preview = (as: string, label: NonNullable<Attempt['label']>, keep?: string): Attempt =>
  open('web-app-wildcard', as, 'web:http', { label, ...kept(keep, `${as} ${label}`) });
const route = (as: string, url: string, keep?: string): Attempt =>
  open('web-app-route', as, 'web:http', { url, ...kept(keep, `${as} ${url}`) });
const share = (more: Partial<Actions['startShare']> = {}): Step => ({ do: 'startShare', login: ALICE, ...more });
const visit = (as: string, keep?: string): Attempt =>
  open('share', as, 'app:http', { owner: 'alice', ...kept(keep, as) });

function visitApps(as: string, keep?: string): readonly Step[] {
  return [preview(as, 'pr-1', keep), preview(as, 'exact', keep), route(as, '/', keep), route(as, '/api/users', keep)];
}

function dialUpstreams(as: string, keep?: string): readonly Step[] {
  return (['web:http', 'app:http'] as const).map((target) => open('proxy-http', as, target, kept(keep, target)));
}

function visitAsGuests(keep?: string): readonly Step[] {
  const paths = ['share-key', 'share-public'] as const;
  return paths.map((path) => ({ open: path, target: 'app:http', owner: 'alice', ...kept(keep, path) }));
}

function visitShare(keep?: string): readonly Step[] {
  return [visit(ALICE, keep), visit(BOB, keep), ...visitAsGuests(keep)];
}

function useSite(login: string, ...ways: readonly Checks['shareSite']['via'][]): readonly Step[] {
  return ways.map((via) => ({ check: 'shareSite', login, owner: 'alice', via }));
}

/** Takes access away from a share that is in use, and tries it again. */
function interrupt(...steps: readonly Step[]): readonly Step[] {
  return [share({ to: ['bob'], key: 'saved' }), ...visitShare('before'), ...steps, ...visitShare()];
}

function expire(place: Place): readonly Step[] {
  const [target = 'web:echo'] = PATHS[place].targets;
  return [
    { do: 'publish', login: ALICE, place, target },
    open(place, '', target, { keep: place }),
    { do: 'expirePublication', login: ALICE, place },
    open(place, '', target),
  ];
}

export const WEB_OPENINGS = {
  'wildcards-routes-and-shares': [
    policy([PREVIEWS, EXACT], APPS),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    ...LABELS_UNDER_WILDCARD.flatMap((label) => [preview(ALICE, label, 'allowed'), preview(BOB, label, 'allowed')]),
    ...ROUTED_URLS.map((url) => route(ALICE, url, 'allowed')),
    route(BOB, '/api'),
    REPORT,
    policy([PREVIEWS, EXACT], { ...APPS, routedApp: { routes: {} } }),
    route(ALICE, '/api/users'),
    // From here on, everyone has a rule for `sites: ['*']`.
    policy([EVERYTHING, { ...PREVIEWS, effect: 'deny' }], { ...APPS, ...EVERY_WAY }),
    ...visitApps(ALICE),
    share({ key: 'saved' }),
    ...visitShare('private'),
    ...[ALICE, BOB].flatMap((login) => useSite(login, 'http-connect', 'publication')),
    ...useSite(BOB, 'app'),
    { do: 'setGroup', user: 'bob', group: 'ops', isMember: true },
    share({ to: ['group:ops'] }),
    ...visitShare('colleagues'),
    policy([EVERYTHING, rule('nowhere', 'deny', 'bob', { nodes: ['*'] })], EVERY_WAY),
    visit(BOB),
    { do: 'endShare', owner: 'alice', by: 'ctrl-c' },
    share({ isPublic: true }),
    ...visitAsGuests('public'),
    policy([EVERYTHING], EVERY_WAY),
    policy([EVERYTHING], { sharing: { subjects: ['group:dev'] } }),
    ...visitAsGuests(),
    ...expire('published-tcp'),
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_WEB_OPENINGS = {
  'rules-on-wildcards-and-routes': [
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    { do: 'logIn', login: PHONE },
    { do: 'verify', login: ALICE },
    ...([{ effect: 'deny' }, { mfa: 'long' }] as const).flatMap((restriction) =>
      (['wildcard', 'exact', 'routed'] as const).flatMap((app) => [
        policy([EVERYTHING], APPS),
        ...visitApps(PHONE, 'before'),
        ...dialUpstreams(ALICE, 'before'),
        policy([EVERYTHING, { ...PREVIEWS, apps: [app], ...restriction }], APPS),
        ...[ALICE, PHONE, BOB].flatMap((login) => visitApps(login)),
        ...[ALICE, BOB].flatMap((login) => dialUpstreams(login)),
        REPORT,
      ]),
    ),
    // Rules for nodes: the one for the app's `upstream` opens every route, and one for a route's node only restricts.
    ...[
      [rule('tokyo', 'allow', 'alice', { leaves: ['tokyo'], nodes: ['app'] })],
      [PREVIEWS, rule('berlin', 'deny', 'alice', { nodes: ['web:http'] })],
      [rule('berlin', 'allow', 'alice', { leaves: ['berlin'], nodes: ['web'] })],
      [PREVIEWS, rule('tokyo', 'deny', 'alice', { leaves: ['tokyo'], nodes: ['app'] })],
      [PREVIEWS, rule('tokyo', 'allow', 'alice', { leaves: ['tokyo'], nodes: ['app'], mfa: 'long' })],
    ].flatMap((rules) => [policy(rules, APPS), route(PHONE, '/api', 'nodes'), REPORT]),
    policy([{ ...PREVIEWS, requestable: true }], APPS),
    ...visitApps(ALICE),
    { do: 'requestAccess', login: ALICE, id: 'previews', rule: PREVIEWS.name },
    { do: 'decide', id: 'previews', decision: 'approve' },
    ...visitApps(ALICE, 'approved'),
    { do: 'decide', id: 'previews', decision: 'revoke' },
    ...visitApps(ALICE),
  ],
  'changed-wildcards-and-routes': [
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    policy([PREVIEWS], { ...APPS, wildcard: 'alone' }),
    ...visitApps(ALICE, 'alone'),
    apply({ do: 'setPolicy', policy: { rules: [PREVIEWS, EXACT], ...APPS } }),
    ...[ALICE, BOB].flatMap((login) => visitApps(login, 'exact')),
    policy([PREVIEWS], { wildcard: 'alone', routedApp: { routes: { '/api': 'web:http', '/api/docs': 'app:http' } } }),
    ...ROUTED_URLS.map((url) => route(ALICE, url, 'swapped')),
    preview(BOB, 'exact'),
    policy([EVERYTHING]),
    ...visitApps(ALICE),
    ...dialUpstreams(ALICE, 'open'),
    policy([EVERYTHING], { routedApp: { routes: ROUTES, isExclusive: true } }),
    ...visitApps(ALICE, 'exclusive'),
    ...dialUpstreams(ALICE),
    REPORT,
    policy([PREVIEWS], APPS),
    ...visitApps(ALICE, 'last'),
    { do: 'backUp' },
    policy([{ ...PREVIEWS, apps: ['routed'] }], APPS),
    { do: 'restore', withPolicy: true },
    ...visitApps(ALICE, 'restored'),
    { do: 'disableUser', user: 'alice' },
  ],
  'expiring-publications': [
    policy([EVERYTHING], { cutOpenConnections: false }),
    ...join(ALICE, 'dev'),
    ...PLACES.filter((place) => place !== 'published-app').flatMap(expire),
  ],
  'who-may-share': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'ops'),
    share(),
    policy([EVERYTHING], { sharing: { subjects: ['group:dev'], ways: ['key'] } }),
    share({ login: BOB }),
    { do: 'delegate', login: ALICE, to: 'alice/script', target: 'web:echo' },
    share({ login: 'alice/script' }),
    share({ to: ['bob'] }),
    share({ isPublic: true }),
    share({ key: 'saved' }),
    ...visitShare('first key'),
    visit('alice/script'),
    ...useSite(ALICE, 'connect'),
    ...(['connect', 'http-connect'] as const).map((via): Step => ({
      check: 'shareSite',
      login: ALICE,
      owner: 'alice',
      via,
      service: 'echo',
    })),
    share({ key: 'new' }),
    ...visitAsGuests('second key'),
    { open: 'share-key', target: 'app:http', owner: 'alice', withOldSecret: true },
    { ...visit(ALICE), isRespelled: true },
    { do: 'removeUser', user: 'alice' },
    ...join(ALICE, 'dev'),
    visit(ALICE),
    share(),
    ...visitShare(),
  ],
  'rules-on-shares': [
    policy([EVERYTHING], { ...EVERY_WAY, admins: ['sam'] }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev', 'ops'),
    ...join(SAM, 'dev'),
    share({ to: ['group:ops'], key: 'saved' }),
    visit(SAM),
    ...[
      rule('other-site', 'deny', 'group:dev', { leaves: ['berlin'], nodes: ['*'] }),
      rule('other-port', 'deny', 'group:dev', { nodes: ['*:echo'] }),
      rule('colleague', 'deny', 'bob', { nodes: ['*:http'] }),
      rule('owner', 'deny', 'alice', { nodes: ['*'] }),
      rule('sealed', 'seal', 'group:dev', { nodes: ['*'] }),
      rule('recorded', 'record', 'group:dev', { nodes: ['*:http'] }),
    ].flatMap((restriction) => [
      policy([], EVERY_WAY),
      ...visitShare(restriction.name),
      policy([EVERYTHING, restriction], EVERY_WAY),
      ...visitShare(),
    ]),
    policy([EVERYTHING], EVERY_WAY),
    ...visitShare('last'),
    { do: 'setGroup', user: 'bob', group: 'ops', isMember: false },
    { do: 'restartRegistry', isBrief: false },
    { do: 'restartProxy' },
    ...visitShare(),
  ],
  'ends-of-shares': [
    policy([EVERYTHING], { ...EVERY_WAY, admins: ['sam'] }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    ...join(SAM),
    { do: 'logIn', login: PHONE },
    ...interrupt({ do: 'endShare', owner: 'alice', by: BOB }, { do: 'endShare', owner: 'alice', by: SAM }),
    ...[PHONE, 'admin-dir', 'ctrl-c'].flatMap((by) => interrupt({ do: 'endShare', owner: 'alice', by })),
    // Even without `cutOpenConnections`, and even if the permission returns.
    ...([{}, { sharing: { subjects: ['bob'] } }, { sharing: { subjects: ['alice'], ways: ['key'] } }] as const).flatMap(
      (keys) =>
        interrupt(policy([EVERYTHING], { ...keys, cutOpenConnections: false }), policy([EVERYTHING], EVERY_WAY)),
    ),
    ...interrupt({ do: 'setGroup', user: 'alice', group: 'dev', isMember: false }),
    { do: 'setGroup', user: 'alice', group: 'dev', isMember: true },
    ...interrupt({ do: 'logOut', login: PHONE }, { do: 'logOut', login: BOB }, { do: 'logOut', login: ALICE }),
    share(),
    { do: 'logIn', login: ALICE },
    ...interrupt({ do: 'disableUser', user: 'alice' }, { do: 'enableUser', user: 'alice' }),
  ],
} satisfies Record<string, readonly Step[]>;
