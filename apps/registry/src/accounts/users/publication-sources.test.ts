import assert from 'node:assert/strict';
import { test } from 'node:test';
import { userKey } from '@xylem/pki';
import { replayGrants } from '../../backup/replay/publications-and-requests.ts';
import { keyedHostsKey } from './keyed-hosts.ts';
import { addPublication, describeKeyChange } from './publication-keys.ts';
import { parseSources } from './publication-sources.ts';
import { decodeUser } from '../../store/records/user-record.ts';

const HOST = { at: 'ci.example', leaf: 'berlin', node: 'web', port: 80, sinceMs: 1 };
const sources = ['192.0.2.0/24'];
const keys = [{ name: 'hook', hash: 'a'.repeat(64), sinceMs: 1, expiresAtMs: 8e12 }];

test('sources are addresses or networks, and a mistake never means everyone', () => {
  assert.deepEqual(parseSources(['2001:DB8::/32', '192.0.2.7', '192.0.2.7/32']), ['192.0.2.7/32', '2001:db8::/32']);
  assert.deepEqual(parseSources(['any']), []);
  assert.throws(() => parseSources(['192.0.2.7/24']), /write 192.0.2.0\/24 for the subnet/);
  for (const texts of [[], [''], ['home.example'], ['any', '::1'], ['10.0.0.0/33'], ['10.0.0.0/'], ['::1,::2']])
    assert.throws(() => parseSources(texts), /source/, String(texts));
});

test('publishing again keeps the sources unless it names others', () => {
  for (const [earlier, wanted, expected] of [
    [{ sources }, { port: 81 }, { port: 81, sources }],
    [{ sources }, { keys }, { keys, sources }],
    [{ sources }, { sources: [] }, {}],
    [{ keys }, { sources }, { keys, sources }],
  ])
    assert.deepEqual(addPublication([{ ...HOST, ...earlier }], { ...HOST, ...wanted }), [{ ...HOST, ...expected }]);
});

test('a restore removes a publication that was limited after the backup, and keeps old files from recreating it', () => {
  for (const before of [HOST, { ...HOST, keys }]) {
    const { details, change } = describeKeyChange(before, { ...before, sources });
    const user = { name: 'ann', groups: [], published: [before], disabled: false, changedBy: '', changedAtMs: 0 };
    const written = new Map<string, string>();
    const store = {
      list: () => new Map([['ann', user]]),
      get: (key, decode) => decode(written.get(key) ?? '[]'),
      put: (key, value) => written.set(key, value),
      includes: () => false,
      withdrawn: new Set(),
    };
    replayGrants(store, [
      { kind: 'user.published', actor: 'user/ann', subject: HOST.at, values: details, textLists: {}, change },
    ]);
    assert.deepEqual(decodeUser(written.get(userKey('ann'))).published, []);
    assert.match(written.get(keyedHostsKey('ann')), /"ci.example limited"/);
  }
});
