/** The openings for delegated logins. */
import type { Step } from '../oracle/steps.ts';
import type { Target } from '../oracle/world.ts';
import { ALICE, CLUSTER, DEPLOY, EVERYTHING, PHONE, ROOT } from './phrases.ts';
import { approvePasskey, join, open, policy, rule, shell } from './phrases.ts';

const [SQL, SSH, ECHO, OTHER] = ['alice/sql', 'alice/ssh', 'alice/echo', 'alice/other'];
const READER = rule('reader', 'allow', 'alice', { nodes: ['orders'], databaseRoles: ['reader'] });
const WRITER = { ...READER, name: 'writer', databaseRoles: ['writer'], databaseSessionRole: 'writer' };

function delegate(to: string, target: Target, only?: string, login: string = ALICE): Step {
  return { do: 'delegate', login, to, target, ...(only !== undefined && { only }) };
}

function echo(login: string, keep?: string): Step {
  return open('proxy-socks', login, 'web:echo', keep === undefined ? {} : { keep });
}

export const DELEGATION_OPENINGS = {
  delegation: [
    policy([DEPLOY, READER, WRITER]),
    ...join(ALICE, 'dev'),
    delegate(SQL, 'orders:sql', 'reader'),
    delegate(SSH, 'web:ssh'),
    ...approvePasskey(SSH),
    delegate(OTHER, 'web:ssh', 'root'),
    delegate(OTHER, 'web:ssh', 'deploy', SSH),
    policy([DEPLOY, ROOT, READER, WRITER]),
    open('db-forward', SQL, 'orders:sql', { keep: 'sql' }),
    shell('ssh', SSH, 'deploy', 'shell'),
    shell('ssh', SSH, 'root'),
    shell('ssh', SQL, 'deploy'),
    open('ssh-local', SSH, 'web:echo', { account: 'deploy' }),
    echo(SSH),
    open('connect', SSH, 'web:echo'),
    open('proxy-socks', SSH, 'web:ssh'),
    policy([DEPLOY, { ...READER, delegate: false }, WRITER]),
    delegate(OTHER, 'orders:sql', 'reader'),
    delegate(ECHO, 'web:echo', 'deploy'),
    delegate(ECHO, 'web:echo'),
    echo(ECHO, 'revoked'),
    echo(ALICE, 'parent'),
    { do: 'revokeDelegation', login: ECHO },
    echo(ECHO),
    { do: 'delegate', login: SSH, to: OTHER, target: 'web:echo', viaApi: true },
    { do: 'delegate', login: ALICE, to: OTHER, target: 'orders:sql', viaApi: true, only: 'reader' },
    { do: 'delegate', login: ALICE, to: OTHER, target: 'web:echo', viaApi: true },
    echo(OTHER, 'revoked by its user'),
    open('proxy-socks', OTHER, 'web:ssh'),
    { do: 'revokeDelegation', login: OTHER, by: ALICE },
    echo(OTHER),
    { do: 'logIn', login: ALICE },
    { do: 'logOut', login: ALICE },
    shell('ssh', SSH, 'deploy'),
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_DELEGATION_OPENINGS = {
  'delegation-and-restore': [
    policy([EVERYTHING]),
    ...join(ALICE, 'dev'),
    { do: 'logIn', login: PHONE },
    delegate(ECHO, 'web:echo'),
    delegate(OTHER, 'web:echo', undefined, PHONE),
    delegate(SSH, 'web:ssh', 'deploy', PHONE),
    { do: 'logIn', login: ALICE },
    echo(ECHO, 'earlier'),
    { do: 'backUp' },
    { do: 'logOut', login: ALICE },
    { do: 'revokeDelegation', login: SSH },
    { do: 'restore' },
    echo(ECHO),
    shell('ssh', SSH, 'deploy'),
    echo(OTHER),
  ],
  'delegation-with-conditions': [
    policy([EVERYTHING, CLUSTER, rule('recorded', 'record', 'alice', { nodes: ['web:ssh'], channels: ['command'] })]),
    { do: 'addUser', user: 'alice', groups: ['dev'] },
    { do: 'logIn', login: ALICE, signWith: 'first' },
    { do: 'logIn', login: PHONE },
    delegate(ECHO, 'web:echo'),
    delegate(OTHER, 'web:echo', undefined, PHONE),
    delegate(SSH, 'web:ssh', 'deploy'),
    delegate(SQL, 'kubernetes:api'),
    open('kubectl', SQL, 'kubernetes:api'),
    echo(ECHO, 'signed'),
    echo(OTHER, 'unsigned'),
    { do: 'restrictSite', owner: { lockedTo: ['first'] } },
    { do: 'handOverAgent' },
    shell('ssh', SSH, 'deploy'),
    shell('up-ssh', SSH, 'deploy'),
    shell('resident-ssh', SSH, 'root'),
    shell('resident-ssh', ALICE, 'deploy'),
    shell('resident-ssh', PHONE, 'deploy'),
    echo(OTHER),
    policy([{ ...EVERYTHING, delegate: false }]),
    { do: 'restrictSite', owner: {} },
    policy([EVERYTHING]),
    { do: 'backUp' },
    { do: 'logOut', login: ECHO },
    { do: 'restore' },
    echo(ECHO),
    echo(OTHER, 'restored'),
    { do: 'disableUser', user: 'alice' },
    echo(OTHER),
  ],
} satisfies Record<string, readonly Step[]>;
