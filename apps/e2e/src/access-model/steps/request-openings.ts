/** The openings for requests of several nodes, labels or a rule, and for their extensions. Each reads the report. */
import type { RequestScope } from '../oracle/state.ts';
import type { Actions, Attempt, Step } from '../oracle/steps.ts';
import { ALICE, BOB, CLUSTER, DEPLOY, EVERYTHING } from './phrases.ts';
import { join, open, policy, rule, shell } from './phrases.ts';

const ON_CALL = { ...EVERYTHING, name: 'on-call', requestable: true } as const;
const REPORT: Step = { check: 'report' };

function decide(id: string, decision: Actions['decide']['decision']): Step {
  return { do: 'decide', id, decision };
}

function approved(
  id: string,
  more: Omit<RequestScope, 'rule'> & { isBrief?: true },
  login: string = ALICE,
): readonly Step[] {
  return [{ do: 'requestAccess', login, id, rule: ON_CALL.name, ...more }, decide(id, 'approve')];
}

function extend(id: string, of: string, login: string = ALICE): Step {
  return { do: 'extendAccess', login, id, of };
}

/** Tries each host, and keeps what is allowed. */
function everyHost(prefix: string, login: string = ALICE): readonly Attempt[] {
  const targets = ['web:echo', 'db:echo', 'app:echo', 'address:echo'] as const;
  return targets.map((target) => open('http-connect', login, target, { keep: `${prefix} ${target}` }));
}

export const REQUEST_OPENINGS = {
  'wider-requests': [
    policy([ON_CALL], { auditors: ['alice'] }),
    ...join(ALICE, 'dev'),
    { do: 'label', on: 'web', key: 'role', value: 'front' },
    ...approved('labels', { labels: { role: 'front' } }),
    ...everyHost('labels'),
    { do: 'label', on: 'db', key: 'role', value: 'front' },
    { do: 'label', on: 'web', key: 'role' },
    ...everyHost('moved'),
    { check: 'report', login: ALICE },
    ...approved('nodes', { targets: ['web:echo', 'app:echo'] }),
    extend('longer', 'nodes'),
    decide('longer', 'approve'),
    ...everyHost('nodes'),
    decide('longer', 'revoke'),
    REPORT,
    ...approved('rule', {}),
    ...everyHost('rule'),
    policy([{ ...ON_CALL, leaves: ['berlin'] }, rule('keep-out', 'deny', 'alice', { nodes: ['db'] })]),
    { check: 'report', login: ALICE },
    REPORT,
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_REQUEST_OPENINGS = {
  'request-for-removed-site': [
    policy([ON_CALL]),
    ...join(ALICE, 'dev'),
    ...approved('tokyo', { targets: ['app:echo'] }),
    ...approved('berlin', { targets: ['web:echo'] }),
    { do: 'revokeTokyo', command: 'sites rm' },
    { do: 'readmitTokyo' },
    ...everyHost('new-tokyo'),
    ...approved('awaited', { targets: ['app:echo'] }),
    { do: 'addTokyoToken' },
    { do: 'revokeTokyo', command: 'machines rm' },
    { do: 'endTokyoToken' },
    { do: 'readmitTokyo' },
    ...everyHost('returned'),
    REPORT,
  ],
  'extended-requests': [
    policy([ON_CALL], { cutOpenConnections: false }),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    ...approved('alice', { isBrief: true }),
    ...approved('bob', { isBrief: true }, BOB),
    extend('stolen', 'alice', BOB),
    extend('granted', 'alice'),
    extend('of-pending', 'granted'),
    extend('undecided', 'bob', BOB),
    decide('granted', 'approve'),
    ...everyHost('alice'),
    ...everyHost('bob', BOB),
    { do: 'outlastRequests' },
    ...everyHost('alice-later'),
    ...everyHost('bob-later', BOB),
    REPORT,
    extend('denied', 'granted'),
    decide('denied', 'deny'),
    extend('second', 'granted'),
    decide('second', 'approve'),
    { do: 'backUp' },
    decide('granted', 'revoke'),
    { do: 'restore' },
    ...everyHost('restored'),
    REPORT,
  ],
  'requests-under-rules': [
    policy([
      { ...DEPLOY, until: 'later' },
      { ...CLUSTER, requestable: true },
      ON_CALL,
      rule('recorded', 'record', 'everyone', { nodes: ['web'] }),
    ]),
    ...join(ALICE, 'dev'),
    { do: 'requestAccess', login: ALICE, id: 'nothing', rule: ON_CALL.name, labels: { role: 'front' } },
    { do: 'requestAccess', login: ALICE, id: 'too-much', rule: ON_CALL.name, targets: ['web:ssh', 'kubernetes:api'] },
    { do: 'label', on: 'berlin', key: 'env', value: 'prod' },
    { do: 'requestAccess', login: ALICE, id: 'cluster', rule: CLUSTER.name, labels: { env: 'prod' } },
    decide('cluster', 'approve'),
    ...approved('prod', { labels: { env: 'prod' } }),
    ...everyHost('prod'),
    shell('ssh', ALICE, 'root'),
    open('ssh', ALICE, 'web:ssh', { account: 'root', channel: 'terminal', keep: 'recorded' }),
    open('kubectl-exec', ALICE, 'kubernetes:api', { keep: 'pod' }),
    REPORT,
    { do: 'setGroup', user: 'alice', group: 'dev', isMember: false },
    extend('suspended', 'prod'),
    REPORT,
    { do: 'setGroup', user: 'alice', group: 'dev', isMember: true },
    ...everyHost('resumed'),
    { do: 'label', on: 'berlin', key: 'env', value: 'test' },
    REPORT,
  ],
} satisfies Record<string, readonly Step[]>;
