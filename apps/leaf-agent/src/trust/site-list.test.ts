import assert from 'node:assert/strict';
import { test } from 'node:test';
import { verifySiteList } from './gossip-verification.ts';

const list = { site: 'home', revision: 5n, proxies: [] };

for (const [name, verdict, leaf, expected] of [
  ['signed for this site', { kind: 'verified', content: list }, 'home', list],
  [
    'signed for another site',
    { kind: 'verified', content: list },
    'office',
    'the list of site proxies is for another site',
  ],
  [
    'not signed',
    { kind: 'refused', detail: 'forged' },
    'home',
    'cannot verify the signed list of site proxies: forged',
  ],
] as const) {
  test(`A290: a list of site proxies that is ${name}`, async () => {
    assert.equal(await verifySiteList({ siteProxies: async () => verdict }, '', leaf), expected);
  });
}
