import assert from 'node:assert/strict';
import { test } from 'node:test';
import { POLICY_KEY, userKey } from '@xylem/pki';
import { ADDRESSES_KEY, NO_ADDRESSES } from '../../store/records/public-address-record.ts';
import { assertHostAvailable, findHostConflict, listPublications } from './host-names.ts';

const publish = (at: string, more = {}) => ({ at, leaf: 'home', node: 'web', port: 80, sinceMs: 0, ...more });
const user = (name: string, disabled: boolean, published: object[]) => ({
  ...{ name, groups: [], disabled, changedBy: '', changedAtMs: 0, published },
});
const ALICE = user('alice', false, [publish('blog.example'), publish('2222'), publish('keyed.example/a1')]);
const yaml =
  "{ admins: ['group:ops'], rules: [{ name: r, allow: [alice], sites: [home], nodes: [web], publish: [named.example] }], apps: { wiki.example: 'web.home:80' } }";
const RECORDS = {
  [userKey('alice')]: ALICE,
  [userKey('bob')]: user('bob', true, [publish('disabled.example')]),
  [userKey('root')]: { ...user('root', false, []), groups: ['ops'] },
  [POLICY_KEY]: { version: 1, setBy: '', setAtMs: 0, text: '0'.repeat(32), history: [], yaml },
  [ADDRESSES_KEY]: {
    ...NO_ADDRESSES,
    announced: ['Announced.example:443', ':'],
    earlier: ['earlier.example:443'],
    retired: ['retired.example:443', 'named.example:443'],
  },
};

function openStore(records: object) {
  const read = (key, decode) => ({ record: records[key] && decode(JSON.stringify(records[key])) });
  const list = (prefix, decode) =>
    Object.keys(records).flatMap((key) => (key.startsWith(prefix) ? read(key, decode) : []));
  return { read, list };
}

const [FREE, RESERVED] = [/^free$/, /is reserved for the Xylem web UI/];

/** What the server, an app and a publication are told when they claim a name. */
for (const [host, ...answers] of [
  ['new.example', FREE, FREE, FREE],
  ['2222', FREE, FREE, FREE],
  ['configured.example', FREE, RESERVED, RESERVED],
  ['ANNOUNCED.example', FREE, RESERVED, RESERVED],
  ['earlier.example', FREE, /xylem addresses rm earlier.example:443$/, RESERVED],
  ['retired.example', FREE, FREE, /no wildcard grants it/],
  ['named.example', FREE, FREE, FREE],
  ['wiki.example', /taken by an app.*xylem apps rm wiki/, FREE, /taken by an app.*xylem apps share wiki/],
  ['Blog.example', /published by alice.*xylem publish rm blog/, FREE, FREE],
  ['disabled.example', FREE, FREE, FREE],
  ['keyed.example', FREE, FREE, FREE],
])
  test(`who may claim the host name ${host}`, async () => {
    const deps = { store: openStore(RECORDS), hosts: ['Configured.example'] };
    for (const [index, claimant] of ['server', 'app', 'publication'].entries())
      assert.match((await findHostConflict(deps, claimant, host, 'alice')) ?? 'free', answers[index], claimant);
  });

test('an administrator may publish at a retired name', async () => {
  assert.equal(
    await findHostConflict({ store: openStore(RECORDS) }, 'publication', 'retired.example', 'root'),
    undefined,
  );
});

test('a taken name is refused, and every name is free in an empty store', async () => {
  const claim = (records: object) => assertHostAvailable({ store: openStore(records) }, 'publication', 'wiki.example');
  await assert.rejects(claim(RECORDS), { code: 'exists' });
  await claim({});
});

test("an app's keys are listed under the name of the app", () => {
  const published = [publish('blog.example'), publish('wiki.example/a1', { keys: [{ name: 'ci' }] })];
  assert.deepEqual(listPublications([user('alice', false, published), user('bob', true, published)]), [
    { at: 'blog.example', to: 'web.home:80', user: 'alice', keyNames: [], isApp: false },
    { at: 'wiki.example', to: 'web.home:80', user: 'alice', keyNames: ['ci'], isApp: true },
  ]);
});
