/** The openings for the browser that two people share. */
import { browserLoginOf } from '../oracle/state.ts';
import type { Actions, Step } from '../oracle/steps.ts';
import { EVERYTHING, open, policy } from './phrases.ts';
import { GROUPS } from './random-policy.ts';

const SIGN_OUT: Step = { do: 'signOut' };
const signIn = (user: string, via: Actions['signIn']['via']): Step => ({ do: 'signIn', user, via });
const visit = (user: string, keep?: string): Step =>
  open('web-app', browserLoginOf(user), 'web:http', keep === undefined ? {} : { keep });
const AS_ALICE: readonly Step[] = [
  policy([EVERYTHING]),
  { do: 'addUser', user: 'alice', groups: ['dev'] },
  signIn('alice', 'form'),
  visit('alice', 'first login'),
];

export const BROWSER_OPENINGS = {
  'browser-sign-out': [
    ...AS_ALICE,
    signIn('alice', 'dialog'),
    SIGN_OUT,
    visit('alice'),
    signIn('alice', 'form'),
    visit('alice'),
  ],
  'browser-next-user': [
    ...AS_ALICE,
    { do: 'invite', user: 'bob', groups: GROUPS },
    signIn('bob', 'invitation'),
    visit('bob', 'second user'),
    policy([EVERYTHING], { groups: { editors: ['bob'] } }),
    visit('bob'),
    SIGN_OUT,
    visit('bob'),
    signIn('alice', 'form'),
    visit('alice'),
    { do: 'removeUser', user: 'alice' },
    { do: 'addUser', user: 'alice', groups: ['dev'], inherits: true },
    signIn('alice', 'form'),
    visit('alice'),
  ],
} satisfies Record<string, readonly Step[]>;
