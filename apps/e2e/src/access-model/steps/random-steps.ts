/** Seeded random sequences. They depend only on the seed and on the oracle, so a seed always gives the same steps. */
import { expectStep } from '../oracle/oracle.ts';
import { isShare } from '../oracle/shares.ts';
import { isLoginValid } from '../oracle/state.ts';
import type { State } from '../oracle/state.ts';
import { FILE_ACTIONS } from '../oracle/steps.ts';
import type { Action, Actions, Attempt, Check, Checks, Step } from '../oracle/steps.ts';
import {
  ACCOUNTS,
  DATABASES,
  HOME_KEY,
  LABELS_UNDER_WILDCARD,
  PATHS,
  PLACES,
  PUBLIC_KEY,
  REDIRECTS,
  ROUTED_URLS,
  SIGNING_KEYS,
  WITHDRAWABLE,
  isDatabase,
  keysOf,
} from '../oracle/world.ts';
import type { Sequence } from '../run.ts';
import {
  CAST,
  GROUPS,
  LABELS,
  NAMES,
  OTHER_GROUPS,
  editDatabaseRules,
  editPolicy,
  editApps,
  editWebWork,
  proposeForm,
} from './random-policy.ts';
import { Random } from './random.ts';

interface Source {
  readonly random: Random;
  readonly state: State;
  /** The number of the step. */
  readonly index: number;
}

/** How often to propose a step, and its arguments. The oracle discards proposals that make no sense. */
type Proposer<Arguments> = readonly [weight: number | ((source: Source) => number), (source: Source) => Arguments];

const LOGINS = ['alice/laptop', 'alice/phone', 'bob/laptop', 'bob/phone', 'sam/laptop', 'ci/job'];
const REQUESTABLE = ['web:ssh', 'web:ssh2', 'web:echo', 'web:http', 'db:echo', 'app:echo', 'kubernetes:api'] as const;
const MAX_CONNECTIONS = 16;
const TRIES_PER_ACTION = 3;
const CANDIDATES = 40;
/** Steps that wait for many seconds or use the database come after this many others, which keeps short runs short. */
const FIRST_SLOW_STEP = 400;

const none = (): object => ({});
const ofUser = ({ random }: Source) => ({ user: random.pick(NAMES) });
/** Holds for every second action. */
const isEven = ({ index }: Source): boolean => Math.floor(index / (TRIES_PER_ACTION + 1)) % 2 === 0;
const ofReset = (source: Source) => ({ ...ofUser(source), keepPublications: isEven(source) });
const KEYS = ['hook', 'phone'];
/** Short runs leave the limits by source to the opening `sources-and-certificates`. */
const hasSources = ({ index }: Source): boolean => index >= FIRST_SLOW_STEP;
const listKeys = (source: Source) => (hasSources(source) ? [...KEYS, HOME_KEY] : KEYS);
function keyAt(source: Source, place: string): { key?: string } {
  const { random } = source;
  if (place === 'published-app' && hasSources(source) && random.chance(0.3)) return { key: PUBLIC_KEY };
  const hasKey = place === 'published-app' || (place === 'published-host' && random.chance(0.7));
  return hasKey ? { key: random.pick(listKeys(source)) } : {};
}
const ofLogin = ({ random }: Source) => ({ login: random.pick(LOGINS) });
const someGroups = (random: Random) => [...(random.chance(0.4) ? OTHER_GROUPS : []), ...random.some(GROUPS)];
const withGroups = ({ random }: Source) => ({ user: random.pick(CAST.passwords), groups: someGroups(random) });
const ofNewUser = (source: Source) => ({
  ...withGroups(source),
  ...(isEven(source) && { inherits: true as const }),
});
const isInactive = ({ provisioned }: State, user: string) => (provisioned.get(user) ?? true) !== true;
const slow = (weight: number) => (source: Source) => (source.index < FIRST_SLOW_STEP ? 0 : weight);

const ACTIONS: { readonly [Kind in keyof Actions]: Proposer<Actions[Kind]> } = {
  reset: [0, none],
  // Most actions do not apply to a delegated login, so it has its own openings.
  revokeDelegation: [0, ofLogin],
  delegate: [0, (source) => ({ ...ofLogin(source), to: 'alice/script', target: 'web:echo' })],
  setPolicy: [
    30,
    ({ random, state, index }) => {
      const isSlow = index >= FIRST_SLOW_STEP && random.chance(0.45);
      const edit = isSlow ? random.pick([editDatabaseRules, editApps, editWebWork]) : editPolicy;
      return { policy: edit(random, state.policy) };
    },
  ],
  editPolicy: [6, ({ random, state, index }) => proposeForm(random, state.policy, `form-${index}`)],
  setApp: [1, ({ state, index }) => ({ isPresent: state.policy.apps === undefined, isReviewed: index % 2 === 0 })],
  addClient: [10, () => ({ redirects: REDIRECTS })],
  setClient: [1, ({ random }) => (random.chance(0.5) ? { hasNewSecret: true } : { redirects: random.some(REDIRECTS) })],
  removeClient: [0.5, none],
  expireRule: [8, ({ random, state }) => ({ rule: random.pickName(state.policy.rules.map(({ name }) => name)) })],
  label: [
    6,
    ({ random }) => {
      const on = random.pick(['berlin', 'tokyo', 'web', 'db']);
      const key = on === 'berlin' || on === 'tokyo' ? 'env' : 'role';
      return { on, key, ...(random.chance(0.7) && { value: random.pick(LABELS[key]) }) };
    },
  ],
  offer: [
    ({ state }) => (state.withdrawn.size > 0 ? 30 : 2),
    ({ random, state }) => ({ host: random.pick(WITHDRAWABLE), isOffered: state.withdrawn.size > 0 }),
  ],
  restrictSite: [
    (source) => slow(Object.keys(source.state.owner).length > 0 ? 40 : 4)(source),
    ({ random }) => ({
      owner: {
        ...(random.chance(0.25) && { openOnly: (['web', 'db'] as const).filter(() => random.chance(0.5)) }),
        ...(random.chance(0.4) && { lockedTo: SIGNING_KEYS.filter(() => random.chance(0.6)) }),
      },
    }),
  ],
  createAccount: [8, (source) => ({ ...ofLogin(source), isOwn: source.random.chance(0.4) })],
  deleteAccounts: [
    ({ state }) => ([...state.unixAccounts.values()].some(({ fate }) => fate === 'running') ? 0 : 5),
    none,
  ],
  addUser: [
    20,
    (source) => {
      const isService = source.random.chance(0.3);
      // Only a name that was removed needs an administrator before its first sign-on.
      const isSso = source.state.removed.has(CAST.sso) && source.random.chance(0.3);
      return {
        ...ofNewUser(source),
        ...(isService && { user: CAST.service, as: 'service' }),
        ...(isSso && { user: CAST.sso, as: 'sso' }),
      };
    },
  ],
  invite: [8, ofNewUser],
  acceptInvitation: [20, ofUser],
  replaceUser: [
    2,
    (source) => {
      const { user, groups } = withGroups(source);
      return source.random.chance(0.5)
        ? { user, groups }
        : { user, logins: ACCOUNTS.filter(() => source.random.chance(0.5)) };
    },
  ],
  setGroup: [
    3,
    ({ random }) => ({ user: random.pick(NAMES), group: random.pick(GROUPS), isMember: random.chance(0.6) }),
  ],
  setPassword: [1, ofReset],
  disableUser: [1, ofUser],
  enableUser: [20, ofUser],
  resetUser: [1, ofReset],
  resetMfa: [2, ofReset],
  revokeUser: [1, ofUser],
  removeUser: [1, ofUser],
  scimSetActive: [
    ({ state }) => (isInactive(state, CAST.sso) ? 15 : 1),
    (source) => {
      const { user } = isInactive(source.state, CAST.sso) ? { user: CAST.sso } : ofUser(source);
      return { user, isActive: isInactive(source.state, user) };
    },
  ],
  scimDelete: [1, ofUser],
  scimSetGroup: [2, ({ random }) => ({ user: CAST.sso, group: random.pick(GROUPS), isMember: random.chance(0.3) })],
  backdateSignOn: [slow(1), ({ random }) => ({ user: CAST.sso, days: random.pick([6, 8]) })],
  addApiKey: [20, () => ({ user: CAST.service })],
  rotateApiKey: [1, () => ({ user: CAST.service })],
  removeAccountRule: [slow(0.7), () => ({ user: CAST.service })],
  removeApiKey: [0.7, () => ({ user: CAST.service })],
  addSshKey: [
    8,
    (source) => {
      const { user } = ofUser(source);
      return { user, ...(source.random.chance(0.5) && { login: `${user}/laptop` }) };
    },
  ],
  removeSshKey: [1, ofUser],
  logIn: [
    ({ state }) => 3 + 6 * LOGINS.filter((login) => isLoginValid(state, login) !== true).length,
    ({ random, state, index }) => {
      const login = random.weighted(LOGINS, (each) => (isLoginValid(state, each) === true ? 1 : 10));
      const signed = index >= FIRST_SLOW_STEP && random.chance(0.5) && { signWith: random.pick(SIGNING_KEYS) };
      const omitsClaim = index >= FIRST_SLOW_STEP && random.chance(0.2) && { omitsClaim: true as const };
      return {
        login,
        ...signed,
        ...(login.startsWith(CAST.sso) && { signOnGroups: someGroups(random), ...omitsClaim }),
      };
    },
  ],
  logOut: [1.5, ofLogin],
  signIn: [
    slow(12),
    ({ random }) => ({ user: random.pick(CAST.passwords), via: random.pick(['form', 'dialog', 'invitation']) }),
  ],
  signOut: [slow(1.5), none],
  pin: [
    slow(3),
    ({ random }) => ({
      login: random.pick(LOGINS),
      ...random.pick([
        { isStrict: random.chance(0.4) },
        { site: 'berlin' },
        { site: 'berlin', key: random.pick(['own', 'own', 'other']) },
      ]),
    }),
  ],
  verify: [3, ofLogin],
  // These need two logins of one user, or a recent verification, so they have their own opening.
  endLogin: [0, (source) => ({ ...ofLogin(source), by: 'alice/phone' })],
  removeTotp: [0, ofLogin],
  passwd: [1, ofLogin],
  requestAccess: [
    ({ state }) => (state.policy.rules.some(({ requestable }) => requestable) ? 12 : 0),
    (source) => {
      const { random, state, index } = source;
      const rule = random.pickName(state.policy.rules.filter(({ requestable }) => requestable).map(({ name }) => name));
      const key = random.pick(keysOf(LABELS));
      const scopes = [{ targets: random.some(REQUESTABLE, 0.1) }, { labels: { [key]: random.pick(LABELS[key]) } }, {}];
      return { ...ofLogin(source), id: `request-${index}`, rule, ...random.pick(scopes) };
    },
  ],
  extendAccess: [
    8,
    (source) => ({
      ...ofLogin(source),
      id: `request-${source.index}`,
      of: source.random.pickName(source.state.requests.keys()),
    }),
  ],
  outlastRequests: [0, none],
  decide: [
    25,
    ({ random, state }) => ({
      id: random.pickName(state.requests.keys()),
      decision: random.pick(['approve', 'approve', 'approve', 'approve', 'deny', 'revoke']),
    }),
  ],
  publish: [
    (source) => (hasSources(source) ? 50 : 12),
    (source) => {
      const { random } = source;
      const place = random.pick(PLACES);
      const limit = hasSources(source) &&
        place !== 'published-app' &&
        random.chance(0.4) && { isForHome: true as const };
      return {
        ...ofLogin(source),
        place,
        target: random.pick(PATHS[place].targets),
        ...keyAt(source, place),
        ...limit,
      };
    },
  ],
  unpublish: [
    (source) => (hasSources(source) ? 25 : 3),
    (source) => {
      const place = source.random.pick(PLACES);
      return { ...ofLogin(source), place, ...keyAt(source, place) };
    },
  ],
  expirePublication: [slow(20), (source) => ({ ...ofLogin(source), place: source.random.pick(PLACES) })],
  startShare: [
    slow(12),
    ({ random }) => ({
      login: random.pick(LOGINS),
      ...(random.chance(0.5) && { to: [random.pick(['bob', 'group:dev', 'group:ops'])] }),
      ...(random.chance(0.5) && { key: random.pick(['saved', 'new']) }),
      ...(random.chance(0.2) && { isPublic: true }),
    }),
  ],
  endShare: [
    slow(5),
    ({ random }) => ({ owner: random.pick(NAMES), by: random.pick(['ctrl-c', 'admin-dir', ...LOGINS]) }),
  ],
  apply: [
    8,
    (source) => {
      const kind = source.random.pick(FILE_ACTIONS);
      // The opening `applied-files` removes a user with complete files, and a publication with `--prune`.
      return {
        change: { do: kind, ...ACTIONS[kind][1](source) } as Actions['apply']['change'],
        isComplete: kind !== 'removeUser',
      };
    },
  ],
  // The proxy never runs, so it would hold up a CA rotation. It has its own opening.
  addSiteProxy: [0, none],
  // Only one topology has an uplink. It has its own opening.
  setUplink: [0, () => ({ uplink: 'up' })],
  renewTokyo: [0.7, none],
  revokeTokyo: [0.5, ({ random }) => ({ command: random.pick(['identities revoke', 'machines rm', 'sites rm']) })],
  readmitTokyo: [6, (source) => (isEven(source) ? { isNewcomer: true } : {})],
  // The end of a site follows that of its token by seconds, which only the openings wait for.
  addTokyoToken: [0, none],
  endTokyoToken: [0, none],
  rotateCa: [(source) => (source.state.caPhase === 'steady' ? slow(0.6)(source) : 10), none],
  retireCa: [({ state }) => (state.caPhase === 'signing' ? 10 : 0), none],
  distrustCa: [({ state }) => (state.caPhase === 'signing' ? 10 : 0), none],
  restartRegistry: [
    ({ state }) => (state.isBrief ? 15 : 1),
    ({ random, state, index }) => ({ isBrief: index >= FIRST_SLOW_STEP && !state.wasBrief && random.chance(0.3) }),
  ],
  restartProxy: [0.5, none],
  restartAgent: [0.3, none],
  handOverAgent: [0.5, none],
  lapse: [({ state }) => (state.isBrief ? 0 : 6), none],
  backUp: [(source) => 0.5 + slow(2.5)(source), (source) => (isEven(source) ? { isSnapshot: true } : {})],
  revokeKeys: [slow(2), ({ random }) => ({ except: random.pick(KEYS) })],
  applyOldFiles: [slow(2), none],
  restore: [
    10,
    ({ random, state }) => {
      const plain = state.backup?.isSnapshot === true ? ({ isAutomatic: true } as const) : {};
      return random.pick<Actions['restore']>([
        plain,
        plain,
        { withPolicy: true },
        { withPolicy: true },
        { noReplay: true },
      ]);
    },
  ],
  close: [
    ({ state }) => (state.connections.size < MAX_CONNECTIONS ? 0 : 25),
    ({ random, state }) => ({ connection: random.pickName(state.connections.keys()) }),
  ],
};

const CHECKS: { readonly [Kind in keyof Checks]: Proposer<Checks[Kind]> } = {
  administer: [1, ofLogin],
  audit: [1, ofLogin],
  // After a restart, an auditor too sees no claim until the registry has recorded one, so only an opening checks this.
  watchClaims: [0, ofLogin],
  approvePasskey: [1, (source) => ({ ...ofLogin(source), via: source.random.chance(0.5) ? 'grpc' : 'signed-request' })],
  // Only an opening can make sure that the cookie is obtained in time.
  appCookie: [0, ofLogin],
  // Only an opening can make sure that a check precedes each replacement of the key.
  signingKey: [0, ofLogin],
  // Only an opening has a client without a secret.
  replacedToken: [0, (source) => ({ ...ofLogin(source), isLate: false })],
  changePasskeys: [1, ofLogin],
  downloadLink: [1, ofLogin],
  invitation: [1, ofUser],
  recording: [1, (source) => ({ ...ofLogin(source), of: source.random.pick(NAMES) })],
  report: [4, (source) => (source.random.chance(0.2) ? ofLogin(source) : {})],
  hostReport: [2, ({ random }) => ({ by: random.pick(['name', 'labels']) })],
  sessions: [0.5, none],
  certificate: [
    1.5,
    (source) => ({
      ...ofLogin(source),
      target: source.random.pick(PATHS.ssh.targets),
      server: source.random.pick(['ssh', 'ssh2']),
      account: source.random.pick(ACCOUNTS),
    }),
  ],
  // Only an opening can make sure that a visit has put the site into the audit log.
  shareSite: [0, (source) => ({ ...ofLogin(source), owner: 'alice', via: 'connect' })],
  siteProxy: [0, none],
  lateRenewal: [slow(0.005), ({ random }) => ({ isRevoked: random.chance(0.5) })],
  lateReturn: [
    slow(0.005),
    ({ random }) => ({
      decisions: (['mark', 'unmark', 'approve', 'deny', 'remove', 'approve'] as const).filter(() => random.chance(0.5)),
      isRolledBack: random.chance(0.5),
    }),
  ],
};

function propose<Kind extends string>(source: Source, table: Readonly<Record<Kind, Proposer<object>>>): [Kind, object] {
  const kind = source.random.weighted(keysOf(table), (each) => {
    const [weight] = table[each];
    return typeof weight === 'number' ? weight : weight(source);
  });
  return [kind, table[kind][1](source)];
}

function chooseAction(source: Source): Action {
  for (;;) {
    const [kind, fields] = propose(source, ACTIONS);
    const action = { do: kind, ...fields } as Action;
    const { isAllowed } = expectStep(source.state, action);
    if (isAllowed === true || (isAllowed === false && source.random.chance(0.15))) return action;
  }
}

function proposeTry(source: Source): Attempt | Check {
  const { random, state, index } = source;
  if (random.chance(0.15)) {
    const [kind, fields] = propose(source, CHECKS);
    return { check: kind, ...fields } as Check;
  }
  const open = random.weighted(keysOf(PATHS), (path) =>
    PATHS[path].isWebWork
      ? slow(1)(source)
      : path === 'standby' || PATHS[path].targets.some(isDatabase)
        ? slow(0.2)(source)
        : PATHS[path].isSlow
          ? 0.3
          : 1,
  );
  const { targets, by, needsAccount, channels = [] } = PATHS[open];
  const attempt = {
    open,
    target: random.pick(targets),
    ...((open === 'published-host' || open === 'published-app') && { as: random.pick(['', ...listKeys(source)]) }),
    ...(by === 'anyone' && hasSources(source) && random.chance(0.5) && { isFromHome: true as const }),
    ...(by !== 'anyone' && { as: random.pick(by === 'login' ? LOGINS : NAMES) }),
    ...(open === 'web-app' && state.browser !== undefined && random.chance(0.6) && { as: state.browser }),
    ...((open === 'published-host' || open === 'published-app') && { isRespelled: index % 2 === 0 }),
    ...(open === 'web-app' && state.policy.secondApp && random.chance(0.5) && { isSecondApp: true as const }),
    ...(open === 'web-app-wildcard' && { label: random.pick(LABELS_UNDER_WILDCARD) }),
    ...(open === 'web-app-route' && { url: random.pick(ROUTED_URLS) }),
    ...(isShare(open) && { owner: random.pickName(state.shares.keys()) }),
    ...(open === 'openid' &&
      random.pick([{}, {}, { redirect: 'other' }, { withOldSecret: true }, { flaw: 'http' }] as const)),
    ...(needsAccount && { account: random.pick(ACCOUNTS) }),
    ...(targets.some(isDatabase) && { database: random.pick(DATABASES) }),
    ...(channels.length > 1 && { channel: random.pick(channels) }),
    ...(open !== 'terminal-reattach' &&
      open !== 'ping' &&
      state.connections.size < MAX_CONNECTIONS &&
      random.chance(0.6) && { keep: `c${index}` }),
  };
  if (open !== 'terminal-reattach' && open !== 'terminal-watch') return attempt;
  const terminal = random.pickName(
    [...state.connections].flatMap(([name, { path }]) => (path === 'terminal' ? name : [])),
  );
  const { target = attempt.target, needs = [] } = state.connections.get(terminal) ?? {};
  const account = needsAccount && ACCOUNTS.find((each) => needs.includes(each));
  return { ...attempt, terminal, target, ...(account && { account }) };
}

/** Prefers what the last action has changed, and then what is allowed, because most random attempts are refused. */
function chooseTry(source: Source, earlier: State): Step {
  const candidates = Array.from({ length: CANDIDATES }, () => proposeTry(source));
  const weigh = (step: Step): number => {
    const [{ isAllowed }, { isAllowed: wasAllowed }] = [expectStep(source.state, step), expectStep(earlier, step)];
    if (isAllowed === undefined) return 0;
    return wasAllowed === !isAllowed ? 20 : isAllowed ? 3 : 1;
  };
  return candidates.some(weigh) ? source.random.weighted(candidates, weigh) : chooseTry(source, earlier);
}

/** Starts from a policy that allows much, so that there is access to lose. */
const PRELUDE: readonly Step[] = [
  {
    do: 'setPolicy',
    policy: {
      apps: true,
      rules: [
        {
          name: 'rule-0',
          effect: 'allow',
          subjects: ['group:dev', 'group:ops'],
          leaves: ['*'],
          nodes: ['*'],
          networks: ['subnet'],
          logins: ['deploy', 'app', '{user}'],
          publish: true,
        },
        { name: 'rule-1', effect: 'allow', subjects: ['group:ops'], leaves: ['berlin'], kubernetesGroups: ['viewers'] },
      ],
    },
  },
  { do: 'addUser', user: 'alice', groups: ['ops'] },
  { do: 'addUser', user: 'bob', groups: ['dev'] },
  ...['alice/laptop', 'bob/laptop', 'alice/phone'].map((login) => ({ do: 'logIn', login }) as const),
];

function* generate(seed: number, count: number, state: State): Iterable<Step> {
  const random = new Random(seed);
  yield* PRELUDE.slice(0, count);
  for (let index = PRELUDE.length + 1; index <= count;) {
    const earlier = structuredClone(state);
    yield chooseAction({ random, state, index: index++ });
    for (let tries = 0; tries < TRIES_PER_ACTION && index <= count; tries += 1)
      yield chooseTry({ random, state, index: index++ }, earlier);
  }
}

/** Returns the first `count` steps of a seed. */
export function randomSequence(seed: number, count: number): Sequence {
  return {
    name: `seed ${seed}`,
    replay: `--seed ${seed} --steps ${count}`,
    steps: (state) => generate(seed, count, state),
  };
}
