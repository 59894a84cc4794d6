/** The opening for published hosts with keys. */
import type { Attempt, Step } from '../oracle/steps.ts';
import { ALICE, EVERYTHING, join, open, policy, rule } from './phrases.ts';

const HOST = { login: ALICE, place: 'published-host' } as const;
const add = (key: string): Step => ({ do: 'publish', ...HOST, target: 'web:http', key });
const visit = (key: string): Step => open('published-host', key, 'web:http');
const stay = (key: string, keep = key): Step => open('published-host', key, 'web:http', { keep });
const KEYS = ['hook', 'phone', 'link', 'spare'];
/** Together these names are longer than a detail of an audit event. */
const MANY_KEYS = Array.from({ length: 14 }, (_, index) => `customer-webhook-key-${index + 10}`);

const APP = { login: ALICE, place: 'published-app' } as const;
const PASSED = { login: ALICE, place: 'published-passthrough' } as const;
const AS_ADMIN = { admins: ['alice'] };
const share = (key: string): Step => ({ do: 'publish', ...APP, target: 'web:http', key });
const visitApp = (key: string, keep?: string): Step =>
  open('published-app', key, 'web:http', keep === undefined ? {} : { keep });

const LIMITED = [
  ['published-tcp', 'web:echo'],
  ['published-udp', 'web:udp'],
  ['published-passthrough', 'web:echo'],
  ['published-host', 'web:http'],
] as const;
const visitFromBoth = (attempt: Attempt): Step[] => [attempt, { ...attempt, isFromHome: true }];
const VISIT_APP = ['', 'phone', 'home'].flatMap((as) => visitFromBoth({ open: APP.place, as, target: 'web:http' }));

const GUESTS: readonly Attempt[] = [
  open(APP.place, 'link', 'web:http'),
  open(APP.place, '', 'web:http', { isFromHome: true }),
  open(HOST.place, '', 'web:http'),
];
const INVITE_GUESTS: readonly Step[] = [
  policy([EVERYTHING], AS_ADMIN),
  ...join(ALICE, 'dev'),
  ...['link', 'public'].map(share),
  { do: 'publish', ...HOST, target: 'web:http' },
];

export const KEY_OPENINGS = {
  'guest-host': [...INVITE_GUESTS, ...GUESTS.map((attempt) => ({ ...attempt, isRespelled: true }))],
  'guest-second-factor': [
    ...INVITE_GUESTS,
    { do: 'verify', login: ALICE },
    ...LIMITED.slice(0, -1).map(([place, target]): Step => ({ do: 'publish', login: ALICE, place, target })),
    ...[{ nodes: ['web'] }, { networks: ['address'] }].flatMap((keys) => {
      const visits = [...GUESTS, ...LIMITED.slice(0, -1).map(([place, target]) => open(place, '', target))];
      return [
        policy([EVERYTHING], AS_ADMIN),
        ...visits.map((attempt) => ({ ...attempt, keep: `${attempt.open} ${attempt.as}` })),
        policy([EVERYTHING, rule('strict', 'allow', 'alice', { ...keys, mfa: 'long' })], AS_ADMIN),
        ...visits,
      ];
    }),
  ],
  'sources-and-certificates': [
    policy([EVERYTHING], AS_ADMIN),
    ...join(ALICE, 'dev'),
    ...LIMITED.map(([place, target]): Step => ({ do: 'publish', login: ALICE, place, target, isForHome: true })),
    ...['phone', 'home'].map(share),
    ...VISIT_APP,
    visitApp('phone', 'by-certificate'),
    share('public'),
    { open: APP.place, target: 'web:http', isFromHome: true, keep: 'television' },
    visitApp(''),
    open('web-app', ALICE, 'web:http'),
    { do: 'backUp' },
    { do: 'unpublish', ...APP, key: 'public' },
    { do: 'unpublish', ...APP, key: 'phone' },
    { do: 'restore' },
    ...VISIT_APP,
    ...LIMITED.flatMap(([place, target]) => visitFromBoth({ open: place, target })),
    add('link'),
    ...visitFromBoth({ open: HOST.place, as: 'link', target: 'web:http' }),
  ],
  'app-keys': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    share('link'),
    policy([EVERYTHING], AS_ADMIN),
    ...['hook', 'link'].flatMap((key) => [
      share(key),
      visitApp(key, key),
      open('published-app', key, 'web:http', { outsidePrefix: 'url' }),
      open('published-app', key, 'web:http', { outsidePrefix: 'destination' }),
    ]),
    { do: 'publish', ...PASSED, target: 'web:echo' },
    { open: PASSED.place, target: 'web:echo', keep: 'passed' },
    { do: 'backUp' },
    { do: 'unpublish', ...APP, key: 'link' },
    { do: 'unpublish', ...PASSED },
    { do: 'restore' },
    { open: PASSED.place, target: 'web:echo' },
    ...['', 'link'].map((key) => visitApp(key)),
    open('published-app', 'hook', 'web:http', { outsidePrefix: 'url' }),
    visitApp('hook', 'of-admin'),
    policy([EVERYTHING]),
    ...(['seal', 'record'] as const).flatMap((effect) => [
      policy([EVERYTHING, rule('strict', effect, 'alice', { nodes: ['web'] })], AS_ADMIN),
      visitApp('hook'),
    ]),
    policy([EVERYTHING], AS_ADMIN),
    visitApp('hook', 'of-app'),
    { do: 'setApp', isPresent: false },
    { do: 'setApp', isPresent: true, isReviewed: true },
    visitApp('hook'),
    open('web-app', ALICE, 'web:http'),
  ],
  'web-ui-keys': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    { do: 'publish', ...APP, target: 'web:http', key: 'link', inWebUi: true },
    policy([EVERYTHING], AS_ADMIN),
    add('spare'),
    ...[APP, HOST].flatMap((where): readonly Step[] => [
      { do: 'publish', ...where, target: 'web:http', key: 'link', inWebUi: true },
      { do: 'publish', ...where, target: 'web:http', key: 'spare', inWebUi: true },
      open(where.place, 'spare', 'web:http', { keep: where.place }),
      { do: 'unpublish', ...where, key: 'spare', inWebUi: true },
      ...['link', 'spare'].map((key) => open(where.place, key, 'web:http')),
    ]),
    ...['local', 'guest'].map((key): Step => ({ do: 'publish', ...APP, target: 'web:http', key, asLocalAdmin: true })),
    visitApp('local', 'by-local-admin'),
    { do: 'unpublish', ...APP, key: 'local', asLocalAdmin: true },
    ...['local', 'guest'].map((key) => visitApp(key)),
    stay('link', 'host-by-local-admin'),
    { do: 'unpublish', ...HOST, asLocalAdmin: true },
    visit('link'),
    { do: 'publish', ...APP, target: 'web:http', key: 'public', inWebUi: true },
    visitApp(''),
    open('published-app', '', 'web:http', { isFromHome: true, keep: 'public' }),
    { do: 'resetUser', user: 'alice' },
    open('published-app', '', 'web:http', { isFromHome: true }),
    ...['link', 'guest'].map((key) => visitApp(key)),
  ],
  'publication-keys': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    { do: 'publish', ...HOST, target: 'web:http' },
    stay('', 'anonymous'),
    ...KEYS.flatMap((key) => [add(key), visit(key), stay(key)]),
    visit(''),
    visit('wrong'),
    open('published-host', 'hook', 'web:http', { outsidePrefix: 'url' }),
    { do: 'unpublish', ...HOST, key: 'hook' },
    ...MANY_KEYS.map(add),
    { do: 'backUp', isSnapshot: true },
    { do: 'apply', change: { do: 'unpublish', ...HOST, key: 'phone' } },
    { do: 'unpublish', ...HOST, key: 'link' },
    { do: 'revokeKeys', except: 'spare' },
    ...KEYS.map(visit),
    { do: 'restore' },
    ...['', ...KEYS, ...MANY_KEYS].map(visit),
    stay('spare', 'by-rule'),
    policy([]),
    visit('spare'),
    policy([EVERYTHING]),
    { do: 'unpublish', ...HOST, key: 'spare' },
    visit(''),
    add('hook'),
    stay('hook', 'of-user'),
    { do: 'disableUser', user: 'alice' },
    { do: 'enableUser', user: 'alice' },
    visit('hook'),
    { do: 'applyOldFiles' },
    visit(''),
  ],
  'kept-publications': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    add('hook'),
    add('link'),
    { do: 'verify', login: ALICE },
    { do: 'backUp' },
    { do: 'unpublish', ...HOST, key: 'link' },
    ...(['resetMfa', 'setPassword', 'resetUser'] as const).flatMap((reset) => [
      stay('hook', reset),
      { do: reset, user: 'alice', keepPublications: true },
      visit('hook'),
    ]),
    { do: 'restore' },
    ...['', 'hook', 'link'].map(visit),
    { do: 'resetUser', user: 'alice' },
    visit('hook'),
  ],
} satisfies Record<string, readonly Step[]>;
