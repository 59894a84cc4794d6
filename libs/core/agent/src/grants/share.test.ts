import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrantBench } from '../testing/grants.ts';
import { findShareDenial } from './share.ts';

const HOST = '3000-alice-k3v7q2xa.share.example';
const TARGET = { leaf: 'xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa', node: 'share', port: 3000 };
const SHARE = { ...TARGET, host: HOST, user: 'alice', audience: [], isPublic: false };

for (const [what, share, dial, isAdmitted] of [
  ['a request for its host name', {}, {}, true],
  ['a dial that names no app', {}, { app: undefined }, false],
  ['a request for another app', {}, { app: 'wiki.example' }, false],
  ['a sealed dial', {}, { isSealed: true }, false],
  ['another port', {}, { port: 22 }, false],
  ['another node', {}, { node: 'other' }, false],
  ['a policy that is marked for another host name', { host: 'other.share.example' }, {}, false],
  ['a policy that is marked for another site', { leaf: 'xylem-share-bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb' }, {}, false],
  ['a policy that is not marked', undefined, {}, false],
] as const) {
  test(`a share's agent ${isAdmitted ? 'admits' : 'refuses'} ${what}`, () => {
    const listed = { ...SHARE, ...share };
    const shares = share && new Map([[listed.leaf, listed]]);
    assert.equal(findShareDenial(HOST, { shares }, { ...TARGET, app: HOST, ...dial }) === undefined, isAdmitted);
  });
}

test("a share's agent refuses what an ordinary policy allows", async () => {
  const bench = new GrantBench([{ name: 'share', ports: [{ port: 3000, address: 'localhost:3000' }] }]);
  await bench.sign({ rules: [{ nodes: ['*'] }] });
  const dials = [{ who: { $case: 'certificate' } }, { who: { $case: 'session' }, app: HOST }];
  const decide = () =>
    Promise.all(dials.map(async (userRequest) => (await bench.issue({ ...TARGET, userRequest })).kind));
  assert.deepEqual(await decide(), ['granted', 'granted']);
  bench.shareHost = HOST;
  assert.deepEqual(await decide(), ['refused', 'refused']);
});
