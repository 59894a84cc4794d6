import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService, admin } from '@xylem/wire/admin';
import { openUserBench } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';
import { findCookieConflict } from './cookie-scope.ts';

test('a share conflicts with the hosts of its registrable domain', () => {
  for (const [domain, host, isConflict] of [
    ['share.example.com', 'wiki.example.com', true],
    ['share.example.com', 'example.com', true],
    ['example.com', '*.preview.example.com', true],
    ['share.example.co.uk', 'wiki.example.co.uk', true],
    ['example-share.co.uk', 'wiki.example.co.uk', false],
    ['share-example.com', 'wiki.example.com', false],
    ['shares.duckdns.org', 'home.duckdns.org', false],
    ['share.home.duckdns.org', 'home.duckdns.org', true],
    ['share.localhost', 'localhost', false],
    ['share.example', '192.0.2.1', false],
  ] as const)
    assert.equal(findCookieConflict([domain], host) !== undefined, isConflict, `${domain} ${host}`);
});

test('shares cannot be in the domain of the server or an app, whichever comes first', async (t) => {
  const bench = await openUserBench(t, await embedded(t), { root: 'xylem.corp.example:443' });
  let expectedVersion = 0n;
  for (const [domain, app, problem] of [
    ['share.corp.example', 'wiki.apps.example', /could set cookies for xylem.corp.example/],
    ['share.apps.example', 'wiki.apps.example', /could set cookies for wiki.apps.example/],
    ['share.dev.example', 'wiki.apps.example', /^$/],
    ['share.apps.example', 'wiki.apps.example', /could set cookies for wiki.apps.example/],
    ['share.dev.example', 'wiki.dev.example', /could set cookies for wiki.dev.example/],
  ] as const) {
    const yaml = `rules: []\napps: { ${app}: 'web.berlin:80' }\nsharing: [{ allow: [everyone], domain: ${domain} }]`;
    const { problems } = await bench.call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false });
    assert.match(problems.join(), problem);
    if (problems.length === 0) expectedVersion += 1n;
  }
  const address = admin.AddAddressRequest.fromPartial({ address: 'xylem.dev.example:443' });
  await assert.rejects(bench.call(AdminService.addAddress, address), /could set cookies for xylem.dev.example/);
});
