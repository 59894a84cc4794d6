import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { ServerLocator } from './server-locator.ts';

const SERVER = { host: 'x.test', port: 443 };
const [OLD, NEW, ATTIC, OTHER] = ['203.0.113.1', '203.0.113.2', '10.0.0.2', '10.0.0.3'];
const { signal } = new AbortController();

function makeDirectory(t) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-locator-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

const locate = (locator, local, port = SERVER.port) =>
  locator.wrap(async () => local ?? Promise.reject(new Error('no DNS')), port)(SERVER.host, signal);

for (const [name, reached, local, authority, expected, port] of [
  ['an ordinary answer comes first', [OLD], [NEW], ['unasked'], [NEW, OLD]],
  ['without DNS, the last address serves', [OLD], undefined, [], [OLD]],
  ['a wildcard record is bypassed', [OLD], [ATTIC, 'fd00::2'], [], [OLD, ATTIC]],
  ["a wildcard record does not hide the server's new address", [OLD], [ATTIC], [NEW], [NEW, OLD, ATTIC]],
  ['an agent that has joined through the site proxy finds the server', [ATTIC], [ATTIC], [NEW], [NEW, ATTIC]],
  ["the site proxy's addresses do not replace the server's", [OLD, ATTIC, OTHER], undefined, [], [OLD]],
  ["the server's address replaces the site proxy's", [ATTIC, OLD, NEW], undefined, [], [NEW]],
  ["a server on another port of the site proxy's machine is dialled", [], [ATTIC], ['unasked'], [ATTIC], 7_200],
])
  test(`after an agent's restart, ${name as string}`, async (t) => {
    const options = { directory: makeDirectory(t), askAuthority: async () => authority };
    const earlier = new ServerLocator(options);
    for (const ip of reached) earlier.remember(SERVER, ip);
    earlier.addSiteProxies([`${ATTIC}:443`]);
    assert.deepEqual(await locate(new ServerLocator(options), local, port), expected);
  });

test('a site without a site proxy keeps no file and no address', async (t) => {
  const directory = makeDirectory(t);
  const locator = new ServerLocator({ directory });
  locator.remember(SERVER, OLD);
  assert.deepEqual([await locate(locator, [NEW]), readdirSync(directory)], [[NEW], []]);
});

test('a site proxy never dials itself, and shares one authoritative answer among its connections', async (t) => {
  const askAuthority = t.mock.fn(async () => [NEW]);
  const locator = new ServerLocator({ own: ['[::]:443', `${ATTIC}:443`], askAuthority });
  for (const own of [ATTIC, '127.0.0.1']) assert.deepEqual(await locate(locator, [own]), [NEW]);
  assert.equal(askAuthority.mock.callCount(), 1);
});

test('a site proxy that finds only itself names the remedy, whatever its file holds', async (t) => {
  const directory = makeDirectory(t);
  for (const text of ['{', 'null', '{"siteProxies":[],"servers":{"x.test":"nonsense"}}']) {
    writeFileSync(join(directory, 'server-ips.json'), text);
    const locator = new ServerLocator({ directory, own: [`${ATTIC}:443`], askAuthority: async () => [] });
    await assert.rejects(locate(locator, [ATTIC]), /sends x\.test to this site proxy.*server=\/x\.test\/#/);
  }
});
