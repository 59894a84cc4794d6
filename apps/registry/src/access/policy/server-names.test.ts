import assert from 'node:assert/strict';
import { test } from 'node:test';
import { POLICY_KEY, identityKey, userKey } from '@xylem/pki';
import { decodeDistributedPolicy } from '@xylem/policy';
import { ADDRESSES_KEY, NO_ADDRESSES } from '../../store/records/public-address-record.ts';
import { StoreMirror } from '../../store/mirror.ts';
import { ActivePolicy } from './active-policy.ts';
import { getServerNameSettings } from './server-names.ts';

const HOST = 'x.example';
const ADDRESS = `${HOST}:443`;
const rule = (publish: string) =>
  `{ name: web, allow: [alice], sites: [home], nodes: ['web:80'], publish: ['${publish}'] }`;
const WILDCARD = `rules: [${rule('*.example')}]`;
const publication = { at: HOST, leaf: 'home', node: 'web', port: 80, sinceMs: 0 };

/** What the store holds under the name, as an earlier release or a restore may have left it. */
const HOLDERS = {
  wildcard: [WILDCARD, [publication]],
  passthrough: [WILDCARD, [{ ...publication, passthrough: true }]],
  named: [`rules: [${rule(HOST)}]`, [publication]],
  administrator: [`admins: [alice]\n${WILDCARD}`, [publication]],
  app: [`rules: [{ name: x, allow: [alice], apps: [${HOST}] }]\napps: { ${HOST}: 'web.home:80' }`, []],
  options: [`rules: []\napps: { ${HOST}: { upstream: 'http://web.home:80', hostHeader: web } }`, []],
  shared: [`rules: []\napps: { ${HOST}: 'web.home:80' }`, [{ ...publication, at: `${HOST}/alice` }]],
};
const ALL = Object.keys(HOLDERS);
const PROXY = {
  identity: 'proxy/x',
  generation: 1,
  key: '',
  previousKey: '',
  issuedAtMs: 0,
  notAfterMs: 0,
  root: '',
  trust: 1,
  address: '',
};

function open(t, [yaml, published], settings = {}) {
  const mirror = new StoreMirror({ list: () => assert.fail(), openWatch: () => undefined, onLost: () => undefined });
  const notices: string[] = [];
  const serverNames = getServerNameSettings({ domain: 'xylem.internal', ...settings });
  const policy = new ActivePolicy(mirror, {
    serverNames,
    onNotice: (text) => notices.push(text),
    onUnreadable: (detail) => assert.fail(detail),
    now: Date.now,
  });
  t.after(() => [policy, mirror].forEach((each) => each.close()));
  let revision = 0n;
  const put = (key, record) => {
    const kv = { key, value: JSON.stringify(record), modRevision: (revision += 1n) };
    mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 0, revision, events: [{ type: 'put', kv }] });
    policy.refresh();
  };
  put(POLICY_KEY, { version: 1, setBy: '', setAtMs: 0, text: '0'.repeat(32), history: [], yaml });
  put(userKey('alice'), { name: 'alice', groups: [], disabled: false, changedBy: '', changedAtMs: 0, published });
  const isServed = () => {
    const { distributed, appsWithOptions } = policy.rules;
    const isApp = decodeDistributedPolicy(distributed).apps?.has(HOST);
    return Boolean(isApp) || appsWithOptions !== '' || policy.servedPublications.length > 0;
  };
  return { put, isServed, notices };
}

const OF_USERS = ['wildcard', 'passthrough', 'named'];

for (const [name, { settings, addresses, proxy }, withheld] of [
  ['a free name', { proxy: PROXY }, []],
  ['the configured address', { settings: { root: ADDRESS } }, OF_USERS],
  ['an ACME name', { settings: { acme: { names: [HOST] } } }, OF_USERS],
  [
    'the redirect URL of single sign-on',
    { settings: { oidc: { redirectUrl: `https://${HOST}/signed-in` } } },
    OF_USERS,
  ],
  ['the internal domain', { settings: { domain: HOST } }, OF_USERS],
  ["a root proxy's internal name", { settings: { domain: 'example' }, proxy: PROXY }, OF_USERS],
  ['another name in the internal domain', { settings: { domain: 'example' } }, []],
  ["another registry's address", { addresses: { roots: { r2: ADDRESS } } }, OF_USERS],
  ['an announced address', { addresses: { announced: ['X.example.:443'] } }, OF_USERS],
  ['an earlier address', { addresses: { earlier: [ADDRESS], retired: [`${HOST}:7200`] } }, OF_USERS],
  ['a retired address', { addresses: { retired: [ADDRESS] } }, ['wildcard', 'passthrough']],
] as const)
  test(`what root proxies are not told to serve at ${name}`, (t) => {
    const found = ALL.filter((holder) => {
      const { put, isServed } = open(t, HOLDERS[holder], settings);
      put(ADDRESSES_KEY, { ...NO_ADDRESSES, ...addresses });
      if (proxy !== undefined) put(identityKey(proxy.identity), proxy);
      return !isServed();
    });
    assert.deepEqual(found, withheld);
  });

test('an app at a name of the server is reported once', (t) => {
  const { put, notices } = open(t, HOLDERS.app);
  for (const revision of [1, 2]) put(ADDRESSES_KEY, { ...NO_ADDRESSES, revision, earlier: [ADDRESS] });
  assert.match(
    notices.join('\n'),
    /^an app has a name of the server: x.example is reserved.*addresses rm x.example:443$/,
  );
});
