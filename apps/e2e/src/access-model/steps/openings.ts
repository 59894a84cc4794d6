/**
 * Scripted sequences for the places where two features meet, which chance would seldom reach in a short run. They state
 * no outcomes: the oracle judges them like any other sequence.
 */
import type { Rule } from '../oracle/state.ts';
import type { Attempt, Step } from '../oracle/steps.ts';
import { PATHS, PLACES, isDatabase, keysOf } from '../oracle/world.ts';
import type { Path } from '../oracle/world.ts';
import type { Sequence } from '../run.ts';
import { DATABASE_OPENINGS, LONG_DATABASE_OPENINGS } from './database-openings.ts';
import { LASTING_OPENINGS, LONG_LASTING_OPENINGS } from './lasting-openings.ts';
import { ADD_CLIENT, signInToApp } from './phrases.ts';
import { ALICE, BOB, CI, CLUSTER, DEPLOY, EVERYTHING, PHONE, PUBLISHED, ROOT, SAM } from './phrases.ts';
import { apply, approvePasskey, echo, join, open, policy, publish, reattach, rule, shell, watch } from './phrases.ts';
import { LONG_RECORDING_OPENINGS, RECORDING_OPENINGS } from './recording-openings.ts';
import { LONG_REQUEST_OPENINGS, REQUEST_OPENINGS } from './request-openings.ts';
import { DELEGATION_OPENINGS, LONG_DELEGATION_OPENINGS } from './delegation-openings.ts';
import { BROWSER_OPENINGS } from './browser-openings.ts';
import { PIN_OPENINGS, pinOnPaths } from './pin-openings.ts';
import { OPENID_OPENINGS } from './openid-openings.ts';
import { KEY_OPENINGS } from './key-openings.ts';
import { APP_OPENINGS, LONG_APP_OPENINGS } from './app-openings.ts';
import { LONG_SITE_OPENINGS, SITE_OPENINGS } from './site-openings.ts';
import { LONG_WEB_OPENINGS, WEB_OPENINGS } from './web-openings.ts';

/** Tries each path that needs no other connection. The others, databases and web work have their own openings. */
function everyPath(isKept: boolean, login: string = ALICE, suffix = ''): readonly Attempt[] {
  const dependent: readonly Path[] = ['ssh-other-port', 'terminal-reattach', 'terminal-watch', 'standby', 'ssh-local'];
  return keysOf(PATHS).flatMap((path) => {
    const { targets, by, needsAccount, isWebWork } = PATHS[path];
    const as = { login: { as: login }, 'ssh-key': { as: 'alice' }, anyone: {} }[by];
    const more = {
      ...(needsAccount && { account: 'root' as const }),
      ...(isKept && path !== 'ping' && { keep: `${path}${suffix}` }),
    };
    return dependent.includes(path) || isWebWork || targets.some(isDatabase)
      ? []
      : targets.slice(0, 1).map((target) => ({ open: path, target, ...as, ...more }));
  });
}

/** Creates what the paths need apart from a login. */
const PREPARE_PATHS: readonly Step[] = [
  ADD_CLIENT,
  ...PLACES.filter((place) => place !== 'published-app').flatMap((place) =>
    PATHS[place].targets.slice(0, 1).map((target) => ({ do: 'publish', login: ALICE, place, target }) as const),
  ),
];

/** Dials in another spelling, without and with a deny rule. */
function respell(isIncluded: (attempt: Attempt) => boolean): readonly Step[] {
  const attempts = everyPath(false)
    .filter((attempt) => attempt.as === ALICE && attempt.target.startsWith('web:') && isIncluded(attempt))
    .map((attempt) => ({ ...attempt, isRespelled: true }));
  const byAddress = open('http-connect', ALICE, 'address:echo', { isRespelled: true });
  const denials = [{ nodes: ['db'] }, { nodes: ['web'] }, { networks: ['address'] }] as const;
  return [
    ...join(ALICE, 'dev'),
    ...denials.flatMap((keys) => [policy([EVERYTHING, rule('no', 'deny', 'alice', keys)]), ...attempts, byAddress]),
  ];
}

/** Locks and closes berlin under open connections, which the policy alone would leave open. */
function restrictSite(isIncluded: (attempt: Attempt) => boolean, ...more: readonly Rule[]): readonly Step[] {
  const reader = rule('reader', 'allow', 'alice', { nodes: ['orders'], databaseRoles: ['reader'] });
  const attempts = (suffix: string): readonly Attempt[] =>
    [...everyPath(true, ALICE, suffix), open('db-forward', ALICE, 'orders:sql', { keep: `sql${suffix}` })].filter(
      isIncluded,
    );
  return [
    policy([EVERYTHING, CLUSTER, reader, ...more], { cutOpenConnections: false }),
    { do: 'addUser', user: 'alice', groups: ['dev'] },
    { do: 'logIn', login: ALICE, signWith: 'first' },
    { do: 'logIn', login: PHONE, signWith: 'second' },
    { do: 'addSshKey', user: 'alice', login: ALICE },
    ...PREPARE_PATHS,
    ...attempts('-before'),
    open('proxy-socks', PHONE, 'address:echo', { keep: 'unlisted' }),
    { do: 'restrictSite', owner: { lockedTo: ['first'] } },
    { do: 'handOverAgent' },
    ...attempts('-locked'),
    open('proxy-socks', PHONE, 'address:echo'),
    ...[open('standby', ALICE, 'web:echo', { keep: 'standby' })].filter(isIncluded),
    { do: 'restrictSite', owner: { openOnly: ['db'] } },
    open('proxy-socks', PHONE, 'db:echo', { keep: 'opened' }),
    { do: 'handOverAgent' },
    ...attempts('-closed'),
    { do: 'restrictSite', owner: { lockedTo: ['first', 'second'] } },
    open('proxy-socks', PHONE, 'db:echo', { keep: 'until-revoked' }),
    open('proxy-socks', ALICE, 'db:echo', { keep: 'not-revoked' }),
    { do: 'restrictSite', owner: { lockedTo: ['first', 'second'], revokedInMemory: ['second'] } },
    open('proxy-socks', PHONE, 'db:echo'),
    { do: 'restrictSite', owner: { lockedTo: ['first', 'second'] } },
    open('proxy-socks', PHONE, 'db:echo', { keep: 'untouched' }),
    { do: 'restrictSite', owner: { lockedTo: ['first', 'second'], touchRequired: true } },
    open('proxy-socks', PHONE, 'db:echo'),
    open('proxy-socks', ALICE, 'db:echo', { keep: 'until-closed' }),
    { do: 'restrictSite', owner: { isClosedInMemory: true } },
    open('proxy-socks', ALICE, 'db:echo'),
  ];
}

/** Tries the quick paths and `xylem ssh` as an administrator and as an ordinary user, before and after an upgrade. */
function upgradeOldAgent(): readonly Step[] {
  const attempts = [
    ...[...everyPath(false), ...everyPath(false, BOB).filter(({ as }) => as === BOB)].filter(
      ({ open: path }) => path === 'ssh' || !PATHS[path].isSlow,
    ),
    open('published-app', 'link', 'web:http'),
    open('proxy-socks', 'alice/script', 'web:ssh'),
    open('http-connect', ALICE, 'app:echo'),
  ];
  return [
    policy([EVERYTHING], { admins: ['alice', 'bob'] }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    { do: 'addSshKey', user: 'alice', login: ALICE },
    ...PREPARE_PATHS,
    { do: 'publish', login: ALICE, place: 'published-app', target: 'web:http', key: 'link' },
    { do: 'delegate', login: ALICE, to: 'alice/script', target: 'web:ssh' },
    { do: 'restartAgent', isOld: true },
    open('http-connect', ALICE, 'web:ssh', { keep: 'administrator' }),
    open('http-connect', BOB, 'web:ssh', { keep: 'demoted' }),
    policy([EVERYTHING], { admins: ['alice'] }),
    ...attempts,
    { do: 'restartAgent' },
    ...attempts,
  ];
}

const PATH_OPENINGS = {
  'old-agent': upgradeOldAgent(),
  spellings: respell(({ open: path }) => !PATHS[path].isSlow),
  'site-owner': restrictSite(({ open: path }) => path === 'ssh' || !PATHS[path].isSlow),
  'every-path': [
    policy([EVERYTHING, CLUSTER]),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    { do: 'addSshKey', user: 'alice', login: ALICE },
    ...PREPARE_PATHS,
    ...everyPath(true),
    watch(BOB, 'terminal', 'watcher'),
    policy([], { cutOpenConnections: false }),
    ...everyPath(false),
    watch(BOB, 'terminal'),
    policy([EVERYTHING, CLUSTER]),
    ...everyPath(true).filter(({ as }) => as === undefined),
    { do: 'logOut', login: BOB },
    policy([]),
  ],
  'mfa-by-network': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    { do: 'logIn', login: PHONE },
    { do: 'verify', login: ALICE },
    open('web-app', PHONE, 'web:http'),
    policy([EVERYTHING, rule('production', 'allow', 'alice', { networks: ['subnet'], mfa: 'long' })]),
    open('web-app', PHONE, 'web:http'),
    open('web-app-ingress', PHONE, 'web:http'),
    shell('terminal', ALICE, 'root', 'terminal'),
    reattach(PHONE, 'terminal', 'root'),
    watch(PHONE, 'terminal'),
    shell('files', ALICE, 'root'),
    shell('files', PHONE, 'root'),
    { do: 'verify', login: PHONE },
    reattach(PHONE, 'terminal', 'root'),
    policy([EVERYTHING, rule('production', 'allow', 'alice', { networks: ['subnet'], mfa: 'short' })]),
    echo(ALICE),
  ],
  'watchers-by-network': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    shell('terminal', ALICE, 'root', 'terminal'),
    ...(['deny', 'seal', 'record'] as const).flatMap((effect) => [
      policy([EVERYTHING]),
      watch(BOB, 'terminal', 'watcher'),
      open('proxy-socks', BOB, 'web:echo', { keep: effect }),
      policy([EVERYTHING, rule('keep-out', effect, 'bob', { networks: ['subnet:ssh,echo'] })]),
      watch(BOB, 'terminal'),
      echo(BOB),
    ]),
    policy([EVERYTHING]),
    // A record rule without a port also covers an SSH server on another port than 22.
    shell('terminal', ALICE, 'root', 'other-port', 'web:ssh2'),
    open('terminal-watch', BOB, 'web:ssh2', { terminal: 'other-port', keep: 'watcher' }),
    policy([EVERYTHING, rule('keep-out', 'record', 'bob', { nodes: ['web'] })]),
    open('terminal-watch', BOB, 'web:ssh2', { terminal: 'other-port' }),
    policy([EVERYTHING]),
    watch(BOB, 'terminal', 'watcher'),
    { do: 'logOut', login: BOB },
  ],
  'forwards-by-network': [
    ...join(ALICE, 'dev'),
    ...(['deny', 'seal', 'record'] as const).flatMap((effect) => [
      policy([EVERYTHING]),
      open('gateway-local', ALICE, 'web:echo', { account: 'deploy', keep: 'forward' }),
      open('gateway-jump', ALICE, 'address:echo', { keep: 'jump' }),
      policy([EVERYTHING, rule('port', effect, 'alice', { networks: ['subnet:echo'] })]),
      open('gateway-local', ALICE, 'web:echo', { account: 'deploy' }),
    ]),
    policy([EVERYTHING, rule('port', 'allow', 'alice', { networks: ['subnet:echo'], mfa: 'long' })]),
    open('gateway-local', ALICE, 'web:echo', { account: 'deploy' }),
    policy([EVERYTHING, rule('node', 'deny', 'alice', { nodes: ['web:echo'] })]),
    open('gateway-jump', ALICE, 'address:echo'),
  ],
  'withdrawn-account': [
    policy([DEPLOY, ROOT]),
    ...join(ALICE),
    shell('terminal', ALICE, 'root', 'root-terminal'),
    shell('terminal', ALICE, 'deploy', 'deploy-terminal'),
    shell('gateway-shell', ALICE, 'root', 'root-gateway'),
    shell('gateway-shell', ALICE, 'deploy', 'deploy-gateway'),
    shell('files', ALICE, 'root', 'root-files'),
    shell('ssh', ALICE, 'root', 'root-ssh'),
    echo(ALICE, 'echo'),
    { do: 'logIn', login: PHONE },
    policy([DEPLOY], { cutOpenConnections: false }),
    reattach(PHONE, 'root-terminal', 'root'),
    shell('files', PHONE, 'root'),
    policy([DEPLOY]),
    shell('files', ALICE, 'root'),
    shell('terminal', ALICE, 'root'),
  ],
  'temporary-root': [
    policy([
      { ...DEPLOY, until: 'later', mfa: 'long' },
      { ...ROOT, requestable: true, mfa: 'long' },
    ]),
    ...join(BOB),
    { do: 'verify', login: BOB },
    { do: 'requestAccess', login: BOB, id: 'first', rule: 'root', targets: ['web:ssh'] },
    shell('terminal', BOB, 'root'),
    { do: 'decide', id: 'first', decision: 'approve' },
    shell('terminal', BOB, 'root', 'root'),
    shell('terminal', BOB, 'deploy', 'deploy'),
    open('http-connect', BOB, 'web:ssh', { keep: 'end-to-end' }),
    { do: 'decide', id: 'first', decision: 'revoke' },
    shell('gateway-shell', BOB, 'root'),
    policy([DEPLOY, { ...ROOT, until: 'later' }], { cutOpenConnections: false }),
    shell('gateway-shell', BOB, 'root', 'root'),
    { do: 'expireRule', rule: 'root' },
    { do: 'close', connection: 'deploy' },
  ],
  'certificate-of-other-port': [
    policy([
      rule('host', 'allow', 'bob', { nodes: ['web:ssh'], logins: ['deploy'] }),
      rule('container', 'allow', 'bob', { nodes: ['web:ssh2'], logins: ['root'] }),
    ]),
    ...join(BOB),
    shell('ssh-other-port', BOB, 'root'),
    shell('ssh-other-port', BOB, 'deploy', undefined, 'web:ssh2'),
    shell('terminal', BOB, 'root', undefined, 'web:ssh2'),
    shell('gateway-shell', BOB, 'deploy'),
    policy([
      rule('host', 'allow', 'bob', { nodes: ['web:ssh'], logins: ['root', 'deploy'] }),
      rule('container', 'allow', 'bob', { nodes: ['web:ssh2'], logins: ['root'] }),
    ]),
    shell('ssh', BOB, 'root'),
    shell('ssh', BOB, 'deploy'),
  ],
} satisfies Record<string, readonly Step[]>;

const signOn = (...signOnGroups: readonly string[]): Step => ({ do: 'logIn', login: SAM, signOnGroups });

const IDENTITY_OPENINGS = {
  'reused-name': [
    policy([DEPLOY, rule('watched', 'record', 'everyone', { nodes: ['web:ssh'] })], {
      admins: ['group:leads'],
      groups: { leads: ['alice'] },
    }),
    ...join(ALICE),
    ...join(BOB),
    shell('terminal', BOB, 'deploy'),
    open('http-connect', BOB, 'web:ssh'),
    { check: 'recording', login: BOB, of: 'bob' },
    { check: 'downloadLink', login: BOB },
    { do: 'removeUser', user: 'bob' },
    { check: 'downloadLink', login: BOB },
    { check: 'changePasskeys', login: BOB },
    ...approvePasskey(BOB),
    { do: 'addUser', user: 'bob', groups: [] },
    ...join('bob/phone'),
    echo(BOB),
    { check: 'recording', login: 'bob/phone', of: 'bob' },
    { check: 'recording', login: ALICE, of: 'bob' },
    { check: 'administer', login: ALICE },
    { check: 'administer', login: 'bob/phone' },
    { check: 'audit', login: 'bob/phone' },
    { check: 'watchClaims', login: 'bob/phone' },
    policy([DEPLOY], { auditors: ['bob'] }),
    { check: 'audit', login: 'bob/phone' },
    { check: 'watchClaims', login: 'bob/phone' },
    { check: 'watchClaims', login: BOB },
    { check: 'recording', login: 'bob/phone', of: 'bob' },
    { check: 'administer', login: 'bob/phone' },
    { check: 'audit', login: BOB },
    { check: 'audit', login: ALICE },
  ],
  'rights-of-a-removed-name': [
    ...join(ALICE),
    signOn(),
    ...['alice', 'sam'].map((user): Step => ({ do: 'removeUser', user })),
    ...[
      { rules: [], admins: ['alice', 'sam'] },
      { rules: [], auditors: ['group:leads'], groups: { leads: ['alice', 'sam'] } },
      { rules: [{ ...ROOT, subjects: ['alice', 'sam'] }] },
      { rules: [DEPLOY], apps: true as const },
    ].flatMap((each): Step[] => [
      { do: 'setPolicy', policy: each },
      { do: 'addUser', user: 'alice', groups: [] },
      { do: 'addUser', user: 'alice', groups: [], as: 'service' },
      { do: 'invite', user: 'alice', groups: [] },
      signOn(),
    ]),
    { do: 'setPolicy', policy: { rules: [DEPLOY, rule('no', 'deny', 'alice', { nodes: ['web:echo'] })] } },
    { do: 'addUser', user: 'alice', groups: [] },
    { do: 'logIn', login: PHONE },
    signOn(),
    ...[PHONE, SAM].flatMap((login): Step[] => [
      echo(login),
      shell('terminal', login, 'root'),
      { check: 'audit', login },
    ]),
  ],
  'missing-groups-claim': [
    ...[
      rule('no', 'deny', 'group:ops', { nodes: ['web:echo'] }),
      rule('no', 'seal', 'group:ops', { nodes: ['web:echo'] }),
      rule('no', 'allow', 'group:ops', { nodes: ['web:echo'], mfa: 'long' }),
      { name: 'no', effect: 'deny', subjects: ['group:ops'], apps: ['first'] } as const,
    ].flatMap((restriction): Step[] => [
      policy([DEPLOY, restriction]),
      signOn(),
      echo(SAM),
      { do: 'logIn', login: SAM, signOnGroups: ['ops'], omitsClaim: true },
      echo(SAM),
      open('proxy-socks', SAM, 'web:echo'),
      open('proxy-http', SAM, 'web:http'),
      open('web-app', SAM, 'web:http'),
    ]),
    policy([DEPLOY], { requireMfa: ['group:ops'] }),
    { do: 'logIn', login: SAM, signOnGroups: ['ops'], omitsClaim: true },
  ],
  'keys-without-scim': [
    policy([{ ...DEPLOY, publish: true }]),
    signOn(),
    { do: 'addSshKey', user: 'sam' },
    publish(SAM),
    ...[
      { do: 'backdateSignOn', user: 'sam', days: 6 } as const,
      { do: 'backdateSignOn', user: 'sam', days: 8 } as const,
      signOn(),
    ].flatMap((change, index): Step[] => [
      change,
      shell('gateway-key', 'sam', 'deploy'),
      { ...PUBLISHED, keep: `visitor ${index}` },
    ]),
  ],
  credentials: [
    policy([EVERYTHING]),
    { do: 'invite', user: 'bob', groups: ['dev'] },
    { check: 'invitation', user: 'bob' },
    { do: 'revokeUser', user: 'bob' },
    { check: 'invitation', user: 'bob' },
    { do: 'resetUser', user: 'bob' },
    { do: 'acceptInvitation', user: 'bob' },
    { check: 'invitation', user: 'bob' },
    { do: 'logIn', login: BOB },
    { check: 'changePasskeys', login: BOB },
    ...approvePasskey(BOB),
    { do: 'addSshKey', user: 'bob' },
    shell('gateway-key', 'bob', 'deploy', 'key'),
    publish(BOB),
    { ...PUBLISHED, keep: 'published' },
    { do: 'verify', login: BOB },
    { do: 'passwd', login: BOB },
    PUBLISHED,
    { do: 'removeSshKey', user: 'bob' },
    shell('gateway-key', 'bob', 'deploy'),
    { do: 'resetMfa', user: 'bob' },
    PUBLISHED,
    { do: 'setPassword', user: 'bob' },
  ],
  'own-account': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    { do: 'logIn', login: PHONE },
    { do: 'addSshKey', user: 'alice', login: ALICE },
    echo(ALICE, 'laptop'),
    echo(PHONE, 'phone'),
    publish(ALICE),
    { do: 'verify', login: ALICE },
    { do: 'removeTotp', login: PHONE },
    { do: 'removeTotp', login: ALICE },
    { do: 'endLogin', login: PHONE, by: ALICE },
    ...[ALICE, PHONE].flatMap(approvePasskey),
    echo(PHONE),
    { do: 'logIn', login: PHONE },
    shell('gateway-key', 'alice', 'deploy', 'key'),
    { do: 'removeSshKey', user: 'alice', login: PHONE },
    shell('gateway-key', 'alice', 'deploy'),
    echo(ALICE),
    PUBLISHED,
  ],
  'changed-user': [
    policy([EVERYTHING, rule('own', 'allow', 'group:ops', { nodes: ['web:ssh2'] })]),
    ...join(ALICE, 'ops'),
    { do: 'disableUser', user: 'alice' },
    { do: 'replaceUser', user: 'alice', logins: ['deploy'] },
    { do: 'logIn', login: PHONE },
    { do: 'setGroup', user: 'alice', group: 'dev', isMember: true },
    { do: 'logIn', login: PHONE },
    { do: 'enableUser', user: 'alice' },
    echo(ALICE),
    { do: 'logIn', login: PHONE },
    shell('terminal', PHONE, 'deploy', 'terminal', 'web:ssh2'),
    echo(PHONE, 'echo'),
    { do: 'setGroup', user: 'alice', group: 'dev', isMember: false },
  ],
  forms: [
    policy([]),
    ...join(ALICE, 'dev'),
    echo(ALICE),
    { do: 'editPolicy', grant: rule('form', 'allow', 'group:dev', { nodes: ['web'], logins: ['deploy'] }) },
    echo(ALICE, 'echo'),
    shell('terminal', ALICE, 'deploy', 'terminal'),
    shell('terminal', ALICE, 'root'),
    { do: 'editPolicy', revoke: 'form', subject: 'alice' },
    { do: 'editPolicy', role: 'admin', subject: 'alice' },
    { do: 'editPolicy', revoke: 'form', subject: 'group:dev' },
    echo(ALICE),
    { do: 'editPolicy', grant: rule('ask', 'allow', 'alice', { nodes: ['web'], requestable: true }), isRecorded: true },
    echo(ALICE),
    { do: 'editPolicy', revoke: 'ask', subject: 'alice' },
    { do: 'editPolicy', revoke: 'ask-recorded', subject: 'alice' },
  ],
  'applied-files': [
    apply({ do: 'setPolicy', policy: { rules: [EVERYTHING], apps: true } }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    ...join(CI, 'dev'),
    { do: 'addSshKey', user: 'bob' },
    publish(ALICE),
    { ...PUBLISHED, keep: 'unpublished' },
    apply({ do: 'unpublish', login: ALICE, place: 'published-tcp' }),
    echo(ALICE, 'regrouped'),
    apply({ do: 'replaceUser', user: 'alice', groups: ['ops'] }),
    apply({ do: 'replaceUser', user: 'alice', groups: ['dev'] }),
    publish(ALICE),
    ...[ALICE, BOB, CI].map((login) => echo(login, login)),
    { do: 'backUp' },
    apply({ do: 'disableUser', user: 'alice' }),
    apply({ do: 'removeSshKey', user: 'bob' }),
    { do: 'apply', change: { do: 'removeUser', user: 'ci' }, isComplete: true },
    { do: 'restore' },
    ...[ALICE, BOB, CI].map((login) => echo(login)),
    shell('gateway-key', 'bob', 'deploy'),
    apply({ do: 'enableUser', user: 'alice' }),
    PUBLISHED,
    { do: 'logIn', login: ALICE },
    policy([{ ...EVERYTHING, labels: { role: 'web' } }]),
    apply({ do: 'label', on: 'web', key: 'role', value: 'web' }),
    echo(ALICE, 'relabelled'),
    apply({ do: 'label', on: 'web', key: 'role' }),
  ],
  'removed-label': [
    policy([{ name: 'prod', effect: 'allow', subjects: ['alice'], labels: { env: 'prod' } }]),
    ...join(ALICE),
    open('http-connect', ALICE, 'app:echo', { keep: 'app' }),
    { do: 'label', on: 'tokyo', key: 'env' },
    { do: 'renewTokyo' },
    open('http-connect', ALICE, 'app:echo'),
    { do: 'label', on: 'tokyo', key: 'env', value: 'prod' },
    open('http-connect', ALICE, 'app:echo', { keep: 'app' }),
    { do: 'revokeTokyo', command: 'identities revoke' },
    { do: 'renewTokyo' },
    { do: 'readmitTokyo' },
  ],
  'removed-workload-rule': [
    policy([EVERYTHING]),
    ...join(CI, 'dev'),
    publish(CI),
    echo(CI, 'job'),
    { do: 'backUp' },
    { do: 'removeAccountRule', user: 'ci' },
    PUBLISHED,
    { do: 'restore' },
    echo(CI),
    PUBLISHED,
  ],
  ...SITE_OPENINGS,
  restore: [
    policy([EVERYTHING], { admins: ['dave'] }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    ...join(CI, 'dev'),
    { do: 'rotateApiKey', user: 'ci' },
    { do: 'invite', user: 'carol', groups: ['dev'] },
    publish(BOB),
    echo(BOB, 'echo'),
    { do: 'backUp' },
    { do: 'acceptInvitation', user: 'carol' },
    { do: 'disableUser', user: 'alice' },
    ...approvePasskey(CI),
    { do: 'removeApiKey', user: 'ci' },
    { do: 'unpublish', login: BOB, place: 'published-tcp' },
    { do: 'restore' },
    { check: 'invitation', user: 'carol' },
    echo(ALICE),
    { do: 'logIn', login: PHONE },
    echo(CI),
    { do: 'logIn', login: CI },
    PUBLISHED,
    echo(BOB),
    publish(BOB),
    { do: 'backUp' },
    ...join('dave/laptop'),
    { do: 'restore', noReplay: true },
    echo(BOB),
    PUBLISHED,
    { do: 'logIn', login: BOB },
    echo(BOB),
    { check: 'changePasskeys', login: 'dave/laptop' },
    ...approvePasskey('dave/laptop'),
    { check: 'administer', login: 'dave/laptop' },
  ],
  rollback: [
    policy([EVERYTHING]),
    ...[ALICE, BOB, CI, 'dave/laptop'].flatMap((login) => join(login, 'dev')),
    { do: 'backUp', isSnapshot: true },
    { do: 'resetUser', user: 'bob' },
    { do: 'revokeUser', user: 'dave' },
    { do: 'removeApiKey', user: 'ci' },
    { do: 'restore', isAutomatic: true },
    echo(ALICE),
    ...[BOB, CI, 'dave/laptop'].flatMap((login): Step[] => [echo(login), { do: 'logIn', login }]),
  ],
  handover: [
    policy([EVERYTHING, CLUSTER, DEPLOY]),
    ...join(ALICE, 'dev'),
    ...join(BOB),
    { do: 'addSshKey', user: 'alice', login: ALICE },
    ...PREPARE_PATHS,
    ...everyPath(true),
    shell('terminal', BOB, 'deploy', 'of-bob'),
    { do: 'handOverAgent' },
    policy([EVERYTHING, CLUSTER, ROOT]),
    { do: 'handOverAgent' },
    policy([ROOT]),
  ],
  restarts: [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    open('proxy-socks', ALICE, 'db:echo', { keep: 'resumable' }),
    { do: 'restartProxy' },
    { do: 'restartAgent' },
    echo(ALICE),
  ],
} satisfies Record<string, readonly Step[]>;

const setActive = (user: string, isActive: boolean): Step => ({ do: 'scimSetActive', user, isActive });
const setMember = (group: string, isMember: boolean): Step => ({ do: 'scimSetGroup', user: 'sam', group, isMember });

const SCIM_OPENINGS = {
  'scim-deactivation': [
    policy([EVERYTHING, DEPLOY]),
    setActive('sam', false),
    signOn('dev'),
    setActive('sam', true),
    signOn('dev'),
    ...join(ALICE, 'dev'),
    { do: 'addSshKey', user: 'sam' },
    publish(SAM),
    ...approvePasskey(SAM),
    echo(SAM, 'echo'),
    shell('gateway-key', 'sam', 'deploy', 'shell'),
    echo(ALICE, 'alice'),
    setActive('sam', false),
    setActive('alice', false),
    PUBLISHED,
    signOn('dev'),
    setActive('sam', true),
    setActive('alice', true),
    echo(SAM),
    shell('gateway-key', 'sam', 'deploy'),
    { do: 'logIn', login: ALICE },
    signOn('dev'),
    setActive('sam', false),
    { do: 'disableUser', user: 'sam' },
    setActive('sam', true),
    signOn('dev'),
    { do: 'enableUser', user: 'sam' },
    { do: 'addSshKey', user: 'sam' },
    apply({ do: 'disableUser', user: 'sam' }),
    setActive('sam', false),
    setActive('sam', true),
    signOn('dev'),
  ],
  'scim-groups': [
    policy([EVERYTHING, DEPLOY, rule('no-echo', 'deny', 'group:ops', { nodes: ['web:echo'] })]),
    signOn('dev', 'ops'),
    open('http-connect', SAM, 'db:echo', { keep: 'db' }),
    shell('terminal', SAM, 'deploy', 'terminal'),
    setMember('ops', false),
    echo(SAM),
    setMember('dev', false),
    setMember('dev', true),
    open('http-connect', SAM, 'db:echo'),
    signOn('dev'),
    echo(SAM, 'echo'),
    ...join(ALICE, 'dev'),
    { do: 'backUp' },
    setMember('dev', false),
    setActive('alice', false),
    { do: 'restore' },
    open('http-connect', SAM, 'db:echo'),
    echo(ALICE),
    { do: 'logIn', login: ALICE },
    { do: 'scimDelete', user: 'sam' },
    signOn('dev'),
    setActive('sam', true),
    signOn('dev'),
  ],
} satisfies Record<string, readonly Step[]>;

/** Opens connections under the old root and under the new one, and then retires or distrusts the old root. */
function endRotation(end: 'retireCa' | 'distrustCa', isTried: (attempt: Attempt) => boolean): readonly Step[] {
  return [
    policy([EVERYTHING, CLUSTER], { cutOpenConnections: false }),
    ...join(ALICE, 'dev'),
    { do: 'addSshKey', user: 'alice', login: ALICE },
    ...PREPARE_PATHS,
    ...everyPath(true).filter(isTried),
    open('http-connect', ALICE, 'app:echo', { keep: 'tokyo' }),
    // The rotation makes the root proxy renew what it tells apps, as it otherwise does after five minutes.
    { do: 'setGroup', user: 'alice', group: 'ops', isMember: true },
    { do: 'rotateCa' },
    { do: 'setGroup', user: 'alice', group: 'ops', isMember: false },
    open('web-app', ALICE, 'web:http'),
    ...join(BOB, 'dev'),
    { do: 'rotateCa' },
    open('standby', BOB, 'web:echo', { keep: 'standby' }),
    { do: 'logIn', login: PHONE },
    ...everyPath(true, PHONE, '-new').filter(isTried),
    open('http-connect', PHONE, 'app:echo', { keep: 'tokyo-new' }),
    watch(BOB, 'terminal-new', 'watcher'),
    { do: end },
    ...(end === 'distrustCa' ? [echo(ALICE), { check: 'downloadLink', login: BOB } as const] : []),
    open('proxy-socks', BOB, 'web:echo'),
    shell('terminal', PHONE, 'root'),
    shell('gateway-key', 'alice', 'root'),
    PUBLISHED,
  ];
}

const LASTING = ['dora/phone', 'emil/phone'];
const FRITZ = 'fritz/phone';
const LASTS = policy([EVERYTHING], { apps: 'lasting' });
const appCookie = (login: string) => ({ check: 'appCookie', login }) as const;

/** Ends a sign-in that has outlasted its login, and then restores the app's setting. */
function endLongSignIn(...changes: readonly Step[]): readonly Step[] {
  return [
    LASTS,
    { do: 'restartRegistry', isBrief: true },
    ADD_CLIENT,
    ...join(FRITZ, 'dev'),
    appCookie(FRITZ),
    signInToApp(FRITZ, { isPrompt: true, keep: FRITZ }),
    { do: 'restartRegistry', isBrief: false },
    { do: 'lapse' },
    appCookie(FRITZ),
    ...[...changes, LASTS].flatMap((change) => [change, appCookie(FRITZ)]),
  ];
}

/** These spend most of their time waiting for something to expire. */
const WAITING_OPENINGS = {
  'shortened-lifetimes': [
    policy([EVERYTHING, DEPLOY], { admins: ['alice'], requireMfa: ['group:ops'], apps: 'lasting' }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    ...join(CI, 'dev'),
    ...join('carol/laptop', 'dev'),
    publish(CI),
    { do: 'publish', login: 'carol/laptop', place: 'published-host', target: 'web:http' },
    { do: 'restartRegistry', isBrief: true },
    ADD_CLIENT,
    ...[...LASTING, FRITZ].flatMap((login) => [
      ...join(login, 'dev'),
      appCookie(login),
      signInToApp(login, { isPrompt: true, keep: login }),
    ]),
    { do: 'logIn', login: SAM, signOnGroups: ['dev', 'ops'] },
    { do: 'addSshKey', user: 'sam' },
    { do: 'disableUser', user: 'alice' },
    { do: 'removeUser', user: 'bob' },
    { do: 'removeApiKey', user: 'ci' },
    { do: 'passwd', login: 'carol/laptop' },
    { open: 'published-host', target: 'web:http' },
    { do: 'restartRegistry', isBrief: false },
    { do: 'lapse' },
    signInToApp(FRITZ),
    { check: 'administer', login: ALICE },
    { check: 'changePasskeys', login: ALICE },
    ...approvePasskey(ALICE),
    ...[ALICE, BOB, CI, 'carol/laptop', SAM].map((login) => echo(login)),
    open('proxy-socks', BOB, 'web:echo'),
    PUBLISHED,
    { open: 'published-host', target: 'web:http' },
    shell('gateway-key', 'sam', 'deploy'),
    policy([EVERYTHING, DEPLOY, rule('container', 'allow', 'group:ops', { nodes: ['web:ssh2'], mfa: 'long' })], {
      apps: 'lasting',
    }),
    shell('gateway-key', 'sam', 'deploy'),
    shell('gateway-key', 'sam', 'deploy', undefined, 'web:ssh2'),
    shell('gateway-key', 'sam', 'root'),
    ...[
      policy([], { apps: 'lasting' }),
      policy([{ ...EVERYTHING, mfa: 'long' }], { apps: 'lasting' }),
      LASTS,
      { do: 'disableUser', user: 'dora' } as const,
      { do: 'resetUser', user: 'emil' } as const,
    ].flatMap((change) => [
      change,
      ...LASTING.flatMap((login) => [appCookie(login), open('web-app', login, 'web:http')]),
    ]),
    ...[LASTS, policy([EVERYTHING]), LASTS].flatMap((change) => [change, appCookie(FRITZ)]),
  ],
  'raised-absence': [
    { check: 'lateRenewal', isRevoked: true },
    { check: 'lateRenewal', isRevoked: false },
  ],
  'long-absence': [
    { check: 'lateReturn', decisions: ['deny', 'approve'] },
    { check: 'lateReturn', decisions: ['approve', 'remove'] },
    { check: 'lateReturn', decisions: ['mark'], isRolledBack: true },
  ],
  standby: [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    open('standby', ALICE, 'web:echo', { keep: 'by-rule' }),
    policy([EVERYTHING, DEPLOY]),
    policy([]),
    open('standby', ALICE, 'web:echo'),
    policy([EVERYTHING], { cutOpenConnections: false }),
    open('standby', ALICE, 'web:echo', { keep: 'by-login' }),
    { do: 'logOut', login: ALICE },
  ],
  // Starting a process for each path would slow down the other deployment of the short run.
  'distrusted-root': endRotation('distrustCa', ({ open: path }) => !PATHS[path].isSlow),
} satisfies Record<string, readonly Step[]>;

function toSequences(openings: Readonly<Record<string, readonly Step[]>>): readonly Sequence[] {
  return Object.entries(openings).map(([name, steps]) => ({ name, replay: `--opening ${name}`, steps: () => steps }));
}

export const OPENINGS = {
  busy: toSequences({ ...PATH_OPENINGS, ...IDENTITY_OPENINGS, ...SCIM_OPENINGS }),
  /** These run on the second deployment, while the first follows the busy openings and the random sequence. */
  waiting: toSequences({
    ...RECORDING_OPENINGS,
    ...REQUEST_OPENINGS,
    ...DATABASE_OPENINGS,
    ...DELEGATION_OPENINGS,
    ...KEY_OPENINGS,
    ...APP_OPENINGS,
    ...WEB_OPENINGS,
    ...OPENID_OPENINGS,
    ...BROWSER_OPENINGS,
    ...PIN_OPENINGS,
    ...LASTING_OPENINGS,
    ...WAITING_OPENINGS,
  }),
  /** These need `--site-proxy`. */
  siteProxy: toSequences({
    'cut-off-site-proxy': [
      policy([EVERYTHING], { admins: ['alice'] }),
      ...join(ALICE, 'dev'),
      ...join(BOB, 'dev'),
      ...join(SAM, 'dev'),
      { do: 'publish', login: ALICE, place: 'published-host', target: 'web:http' },
      { do: 'publish', login: ALICE, place: 'published-app', target: 'web:http', key: 'link' },
      { do: 'publish', login: ALICE, place: 'published-passthrough', target: 'web:echo' },
      { do: 'setUplink', uplink: 'up' },
      open('web-app', ALICE, 'web:http', { keep: 'app' }),
      open('published-host', '', 'web:http', { keep: 'host' }),
      open('published-app', 'link', 'web:http', { keep: 'link' }),
      open('published-passthrough', '', 'web:echo', { keep: 'passthrough' }),
      echo(ALICE, 'through-server'),
      { do: 'setUplink', uplink: 'cut' },
      { do: 'disableUser', user: 'bob' },
      { do: 'setUplink', uplink: 'cut for an hour' },
      { do: 'disableUser', user: 'sam' },
      { do: 'setUplink', uplink: 'up' },
      ...[ALICE, BOB, SAM].map((login) => open('web-app', login, 'web:http')),
    ],
  }),
  /** The short run leaves these out. */
  long: toSequences({
    'distrusted-root-on-every-path': endRotation('distrustCa', () => true),
    'retired-root': endRotation('retireCa', ({ open: path }) => !PATHS[path].isSlow),
    'site-owner-on-every-path': restrictSite(() => true),
    'site-owner-with-recording': restrictSite(
      ({ open: path }) => path === 'ssh' || path === 'db-forward',
      rule('commands', 'record', 'alice', { nodes: ['web:ssh'], channels: ['command'] }),
      rule('statements', 'record', 'alice', { nodes: ['orders:sql'] }),
    ),
    'spellings-on-every-path': respell(() => true),
    'pins-on-every-path': pinOnPaths((key) => everyPath(true, ALICE, key).filter(({ as }) => as === ALICE)),
    'app-added-again': endLongSignIn({ do: 'setApp', isPresent: false }),
    'sign-in-lengthened-again': endLongSignIn(policy([EVERYTHING], { apps: 'shortened' })),
    ...LONG_RECORDING_OPENINGS,
    ...LONG_REQUEST_OPENINGS,
    ...LONG_DATABASE_OPENINGS,
    ...LONG_DELEGATION_OPENINGS,
    ...LONG_LASTING_OPENINGS,
    ...LONG_APP_OPENINGS,
    ...LONG_WEB_OPENINGS,
    ...LONG_SITE_OPENINGS,
    'withdrawn-node-on-every-path': [
      policy([EVERYTHING, CLUSTER], { cutOpenConnections: false }),
      { do: 'label', on: 'berlin', key: 'env', value: 'test' },
      ...join(ALICE, 'dev'),
      { do: 'addSshKey', user: 'alice', login: ALICE },
      ...PREPARE_PATHS,
      ...everyPath(true),
      open('standby', ALICE, 'web:echo', { keep: 'standby' }),
      { check: 'sessions' },
      { do: 'offer', host: 'web', isOffered: false },
      ...everyPath(false),
    ],
  }),
} as const;
