/** The openings for the database node. */
import type { Rule } from '../oracle/state.ts';
import type { Attempt, Step } from '../oracle/steps.ts';
import type { Database } from '../oracle/world.ts';
import { ALICE, BOB, EVERYTHING, PHONE } from './phrases.ts';
import { echo, join, open, policy, rule } from './phrases.ts';

const ORDERS = 'orders:sql';
const READER = rule('reader', 'allow', 'group:dev', { nodes: ['*'], databaseRoles: ['reader'] });
const WRITER = rule('writer', 'allow', 'alice', { nodes: ['orders'], databaseRoles: ['writer'], databases: ['sh*'] });
const ON_REQUEST: Rule = { ...WRITER, databaseSessionRole: 'writer', requestable: true };
const RECORDED = rule('recorded', 'record', 'alice', { nodes: [ORDERS] });
const SEALED = rule('sealed', 'seal', 'alice', { nodes: [ORDERS] });

function query(database: Database, keep?: string, login: string = ALICE): Attempt {
  return open('db-forward', login, ORDERS, { database, ...(keep !== undefined && { keep }) });
}

/** Creates a delegated login, which opens a session and leaves a table. */
function delegate(name: string, login: string = ALICE): readonly Step[] {
  return [{ do: 'delegate', login, to: `alice/${name}`, target: ORDERS }, query('shop', name, `alice/${name}`)];
}

export const DATABASE_OPENINGS = {
  'database-roles': [
    policy([READER, WRITER]),
    ...join(ALICE, 'dev'),
    open('db-connect', ALICE, ORDERS, { database: 'archive', keep: 'psql' }),
    query('shop', 'writing'),
    query('archive', 'reading'),
    open('http-connect', ALICE, ORDERS),
    echo(ALICE),
    policy([READER]),
    query('shop'),
    policy([{ ...WRITER, databaseSessionRole: 'writer' }, RECORDED]),
    query('archive'),
    query('shop'),
    { check: 'report' },
    policy([WRITER, { ...RECORDED, parameters: true }]),
    query('shop', 'recorded'),
    policy([EVERYTHING]),
    query('shop'),
    open('db-connect', ALICE, ORDERS),
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_DATABASE_OPENINGS = {
  'database-conditions': [
    policy([{ ...READER, databaseSessionRole: 'reader' }, ON_REQUEST], { cutOpenConnections: false }),
    ...join(ALICE, 'dev'),
    query('shop', 'standing'),
    { do: 'requestAccess', login: ALICE, id: 'write', rule: WRITER.name, targets: [ORDERS] },
    { do: 'decide', id: 'write', decision: 'approve' },
    query('shop', 'approved'),
    query('archive'),
    { check: 'report' },
    { do: 'decide', id: 'write', decision: 'revoke' },
    policy([READER, { ...WRITER, until: 'later' }]),
    query('shop', 'expiring'),
    { do: 'expireRule', rule: WRITER.name },
    policy([READER, { ...EVERYTHING, mfa: 'long' }]),
    query('shop'),
    policy([{ ...READER, mfa: 'long' }]),
    query('shop'),
    { do: 'verify', login: ALICE },
    query('shop'),
    policy([READER, RECORDED, SEALED]),
    query('shop'),
    policy([READER, { ...RECORDED, parameters: true }, SEALED], { recordings: 'encrypted' }),
    query('shop', 'encrypted'),
    policy([READER, rule('not-alice', 'deny', 'alice', { nodes: ['*'] })]),
    query('shop'),
    policy([{ ...READER, labels: { env: 'prod' } }]),
    { do: 'label', on: 'berlin', key: 'env', value: 'prod' },
    query('shop', 'labelled'),
    { do: 'label', on: 'berlin', key: 'env' },
  ],
  'database-delegates': [
    policy([WRITER]),
    ...join(ALICE, 'dev'),
    { do: 'logIn', login: PHONE },
    query('shop', 'own'),
    ...delegate('revoked'),
    ...delegate('orphaned', PHONE),
    ...delegate('last'),
    { do: 'logOut', login: 'alice/revoked' },
    { do: 'logOut', login: PHONE },
    policy([{ ...WRITER, delegate: false }]),
    policy([{ ...WRITER, databaseSessionRole: 'writer' }]),
    query('shop', 'again', 'alice/last'),
    { do: 'disableUser', user: 'alice' },
  ],
  'database-sessions': [
    policy([READER, { ...RECORDED, nodes: ['*'] }]),
    ...join(ALICE, 'dev'),
    ...join(BOB, 'dev'),
    query('shop', 'of-alice'),
    query('shop', 'of-bob', BOB),
    { do: 'restartProxy' },
    { do: 'disableUser', user: 'bob' },
    query('shop', undefined, BOB),
    { do: 'enableUser', user: 'bob' },
    { do: 'logIn', login: BOB },
    query('shop', 'enabled-again', BOB),
    { do: 'handOverAgent' },
    query('shop', 'uncut'),
    policy([], { cutOpenConnections: false }),
    query('shop'),
    { do: 'logOut', login: ALICE },
  ],
} satisfies Record<string, readonly Step[]>;
