/** Openings in which tokyo loses its only machine. */
import type { Attempt, Step } from '../oracle/steps.ts';
import { ALICE, EVERYTHING, join, open, policy } from './phrases.ts';

/** One publication leads to berlin, and must outlast the end of tokyo. */
const PUBLISH: readonly Step[] = [
  policy([EVERYTHING], { admins: ['alice'], appSite: 'tokyo' }),
  ...join(ALICE, 'dev'),
  { do: 'publish', login: ALICE, place: 'published-tcp', target: 'app:echo' },
  { do: 'publish', login: ALICE, place: 'published-host', target: 'app:http' },
  { do: 'publish', login: ALICE, place: 'published-app', target: 'app:http', key: 'link' },
  { do: 'publish', login: ALICE, place: 'published-passthrough', target: 'web:echo' },
];
const VISITS: readonly Attempt[] = [
  open('published-tcp', '', 'app:echo', { keep: 'port' }),
  open('published-host', '', 'app:http', { keep: 'host' }),
  open('published-app', 'link', 'app:http', { keep: 'link' }),
  open('published-passthrough', '', 'web:echo'),
];
const ADD_PROXY: Step = { do: 'addSiteProxy' };
const RENEW_PROXY: Step = { check: 'siteProxy' };
const REMOVE_MACHINE: Step = { do: 'revokeTokyo', command: 'machines rm' };
const REMOVE_SITE: Step = { do: 'revokeTokyo', command: 'sites rm' };
const RETURN: Step = { do: 'readmitTokyo' };
const NEWCOMER: Step = { do: 'readmitTokyo', isNewcomer: true };

export const SITE_OPENINGS = {
  'last-machine': [
    ...[...PUBLISH, ADD_PROXY, ...VISITS],
    ...[REMOVE_MACHINE, ...VISITS],
    ...[RETURN, RENEW_PROXY, ...VISITS],
    ADD_PROXY,
    { do: 'addTokyoToken' },
    ...[REMOVE_MACHINE, RENEW_PROXY],
    { do: 'endTokyoToken' },
    ...[RENEW_PROXY, NEWCOMER, ...VISITS],
  ],
} satisfies Record<string, readonly Step[]>;

export const LONG_SITE_OPENINGS = {
  'removed-site': [
    ...[...PUBLISH, ADD_PROXY],
    { do: 'revokeTokyo', command: 'identities revoke' },
    ...[RENEW_PROXY, NEWCOMER, ...VISITS],
    ...[REMOVE_SITE, RENEW_PROXY],
    ...[RETURN, RENEW_PROXY, ...VISITS],
  ],
  'removed-empty-site': [...PUBLISH, REMOVE_MACHINE, REMOVE_SITE, RETURN, ...VISITS],
  'reused-site-name': [...PUBLISH, ADD_PROXY, REMOVE_MACHINE, RENEW_PROXY, NEWCOMER, RENEW_PROXY, ...VISITS],
  'awaited-machine': [
    ...[...PUBLISH, ADD_PROXY],
    { do: 'addTokyoToken' },
    ...[REMOVE_MACHINE, NEWCOMER],
    { do: 'endTokyoToken' },
    ...[RENEW_PROXY, ...VISITS],
    { do: 'addTokyoToken', isBrief: true },
    ...[REMOVE_MACHINE, RENEW_PROXY],
    { do: 'endTokyoToken' },
    ...[RETURN, RENEW_PROXY, ...VISITS],
  ],
} satisfies Record<string, readonly Step[]>;
