/** The openings for sign-ins to the first app with OpenID Connect. */
import type { Rule } from '../oracle/state.ts';
import type { Step } from '../oracle/steps.ts';
import { ADD_CLIENT, ALICE, BOB, CI, EVERYTHING, PHONE, SAM } from './phrases.ts';
import { apply, join, policy, rule, signInToApp } from './phrases.ts';

const APP: Rule = { name: 'app', effect: 'allow', subjects: ['group:dev'], apps: ['first'] };
const LOG_IN: Step = { do: 'logIn', login: ALICE };
const SIGN_ON: Step = { do: 'logIn', login: SAM, signOnGroups: ['dev'] };
const NEW_SECRET: Step = { do: 'setClient', hasNewSecret: true };
const NO_SECRET: Step = { do: 'setClient', hasNoSecret: true };
const ONLY_OTHER: Step = { do: 'setClient', redirects: ['other'] };
const WITH_LOOPBACK: Step = { do: 'setClient', redirects: ['main', 'other', 'loopback'] };
const EVERY_WAY = [{}, { redirect: 'other' }, { withOldSecret: true }, { flaw: 'no-pkce' }, { flaw: 'http' }] as const;
const EVERY_PORT = [{ redirect: 'loopback' }, { redirect: 'loopback', flaw: 'port' }, { flaw: 'port' }] as const;

const tryEveryPort = (): readonly Step[] => EVERY_PORT.map((more) => signInToApp(ALICE, more));
const tryEveryWay = (): readonly Step[] => EVERY_WAY.map((more) => signInToApp(ALICE, more));
const signingKey = (login: string): Step => ({ check: 'signingKey', login });
const keep = (login: string): Step => signInToApp(login, { keep: login });

/** Makes a change under a kept sign-in, tries a new sign-in, and then restores the access. */
function around(login: string, change: Step, ...repairs: readonly Step[]): readonly Step[] {
  return [keep(login), change, signInToApp(login), ...repairs];
}

export const OPENID_OPENINGS = {
  'openid-users': [
    policy([APP], { cutOpenConnections: false }),
    ...join(ALICE, 'dev'),
    signInToApp(ALICE),
    ADD_CLIENT,
    ...join(BOB, 'dev'),
    keep(BOB),
    ...around(ALICE, { do: 'logOut', login: ALICE }, LOG_IN, { do: 'logIn', login: PHONE }),
    ...around(PHONE, { do: 'endLogin', login: PHONE, by: ALICE }),
    ...around(ALICE, { do: 'disableUser', user: 'alice' }, { do: 'enableUser', user: 'alice' }),
    signInToApp(ALICE),
    LOG_IN,
    ...around(ALICE, { do: 'revokeUser', user: 'alice' }, LOG_IN),
    ...around(ALICE, { do: 'setPassword', user: 'alice' }, LOG_IN),
    ...around(ALICE, { do: 'passwd', login: ALICE }, LOG_IN, { do: 'addSshKey', user: 'alice' }),
    ...around(ALICE, { do: 'removeSshKey', user: 'alice' }, LOG_IN, { do: 'verify', login: ALICE }),
    ...around(ALICE, { do: 'resetMfa', user: 'alice' }, LOG_IN),
    ...around(ALICE, { do: 'resetUser', user: 'alice' }, { do: 'acceptInvitation', user: 'alice' }, LOG_IN),
    ...around(
      ALICE,
      { do: 'removeUser', user: 'alice' },
      { do: 'addUser', user: 'alice', groups: ['dev'], inherits: true },
    ),
    signInToApp(ALICE),
    ...join(CI, 'dev'),
    signInToApp(CI),
    SIGN_ON,
    ...around(SAM, { do: 'scimSetGroup', user: 'sam', group: 'dev', isMember: false }),
    { do: 'scimSetGroup', user: 'sam', group: 'dev', isMember: true },
    SIGN_ON,
    ...around(SAM, { do: 'scimSetActive', user: 'sam', isActive: false }),
    ...around(BOB, { do: 'setGroup', user: 'bob', group: 'dev', isMember: false }),
  ],
  'openid-rules': [
    policy([APP]),
    ADD_CLIENT,
    ...join(ALICE, 'dev'),
    ...[
      policy([], { cutOpenConnections: false }),
      policy([APP, { ...APP, name: 'no', effect: 'deny' }]),
      ...(['deny', 'seal', 'record'] as const).map((effect) =>
        policy([APP, rule('no', effect, 'alice', { nodes: ['web:http'] })]),
      ),
      policy([APP, rule('no', 'deny', 'alice', { networks: ['subnet'] })]),
      policy([{ ...APP, mfa: 'long' }]),
    ].flatMap((change) => around(ALICE, change, policy([APP]))),
    policy([{ ...APP, mfa: 'long' }]),
    { do: 'verify', login: ALICE },
    ...around(ALICE, policy([{ ...APP, mfa: 'short' }]), policy([{ ...APP, until: 'later' }])),
    ...around(ALICE, { do: 'expireRule', rule: APP.name }, policy([{ ...APP, requestable: true }])),
    { do: 'requestAccess', login: ALICE, id: 'app', rule: APP.name },
    { do: 'decide', id: 'app', decision: 'approve' },
    ...around(ALICE, { do: 'decide', id: 'app', decision: 'revoke' }),
    { do: 'requestAccess', login: ALICE, id: 'brief', rule: APP.name, isBrief: true },
    { do: 'decide', id: 'brief', decision: 'approve' },
    ...around(ALICE, { do: 'decide', id: 'brief', decision: 'revoke' }),
    { do: 'label', on: 'web', key: 'role', value: 'front' },
    policy([rule('front', 'allow', 'alice', { labels: { role: 'front' } })]),
    ...around(ALICE, { do: 'label', on: 'web', key: 'role' }, policy([EVERYTHING])),
    keep(ALICE),
    ...[NEW_SECRET, ONLY_OTHER, { do: 'removeClient' } as const].flatMap((change) => [change, ...tryEveryWay()]),
    ADD_CLIENT,
    ...around(ALICE, { do: 'setApp', isPresent: false }, { do: 'setApp', isPresent: true }),
    signInToApp(ALICE),
    ADD_CLIENT,
    ...around(ALICE, apply({ do: 'setPolicy', policy: { rules: [EVERYTHING] } })),
  ],
  'openid-no-secret': [
    policy([APP]),
    ADD_CLIENT,
    ...join(ALICE, 'dev'),
    keep(ALICE),
    NO_SECRET,
    { check: 'replacedToken', login: ALICE, isLate: false },
    WITH_LOOPBACK,
    ...tryEveryWay(),
    ...tryEveryPort(),
    ...join(BOB, 'dev'),
    ...around(BOB, { do: 'logOut', login: BOB }, { do: 'logIn', login: BOB }),
    ...around(BOB, { do: 'disableUser', user: 'bob' }),
    ...around(ALICE, policy([]), policy([APP])),
    keep(ALICE),
    { do: 'backUp' },
    NEW_SECRET,
    ...tryEveryWay(),
    ...tryEveryPort(),
    // The steps above pass the time of the grace period.
    { check: 'replacedToken', login: ALICE, isLate: true },
    { do: 'restore' },
    signInToApp(ALICE, { withOldSecret: true }),
  ],
  'openid-keys': [
    policy([APP]),
    ADD_CLIENT,
    ...join(ALICE, 'dev'),
    signingKey(ALICE),
    ...(['retireCa', 'distrustCa'] as const).flatMap((end): Step[] => [
      { do: 'rotateCa' },
      LOG_IN,
      keep(ALICE),
      { do: 'rotateCa' },
      { do: 'logIn', login: PHONE },
      keep(PHONE),
      signingKey(PHONE),
      { do: end },
      signingKey(PHONE),
    ]),
    signingKey(ALICE),
    keep(PHONE),
    { do: 'backUp' },
    { do: 'restore' },
    signingKey(PHONE),
  ],
  'openid-restored': [
    policy([APP]),
    ADD_CLIENT,
    ...join(ALICE, 'dev'),
    keep(ALICE),
    { do: 'backUp', isSnapshot: true },
    ONLY_OTHER,
    { do: 'restore' },
    ...tryEveryWay(),
    { do: 'backUp' },
    NEW_SECRET,
    { do: 'restore' },
    signInToApp(ALICE, { redirect: 'other', withOldSecret: true }),
    ADD_CLIENT,
    { do: 'backUp' },
    { do: 'removeClient' },
    { do: 'restore' },
    signInToApp(ALICE),
  ],
} satisfies Record<string, readonly Step[]>;
