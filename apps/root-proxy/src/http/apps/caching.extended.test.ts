/** Puts a real caching nginx in front of a root proxy, as a CDN would be. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { freeAddress, guardChild, installDebianPackages, programPath } from '@xylem/testkit';
import { get, HOSTS, pathFor, startCacheableApp } from '../../testing/cacheable-app.ts';

/** Each of these makes nginx store a response. Without any header, `proxy_cache_valid` does. */
const INVITATIONS: readonly Record<string, string>[] = [
  {},
  { 'Cache-Control': 'public, max-age=600' },
  { 'Cache-Control': 's-maxage=600' },
  { Expires: 'Wed, 21 Oct 2037 07:28:00 GMT' },
  { 'X-Accel-Expires': '600', 'Cache-Control': 'private' },
  { status: '301', Location: '/secret' },
  { status: '404' },
];

function nginxConfig(home: string, listen: string, upstreamPort: number): string {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${home}/tmp;`,
  );
  return `daemon off; master_process off; pid ${home}/pid; events {}
    http { access_log off; ${temporary.join(' ')} proxy_cache_path ${home}/cache keys_zone=cdn:1m;
      server { listen ${listen}; location / {
        proxy_pass http://127.0.0.1:${upstreamPort}; proxy_http_version 1.1; proxy_set_header Host $host;
        proxy_cache cdn; proxy_cache_key $host$request_uri; proxy_cache_valid any 10m;
      } } }`;
}

test('nginx caches a published host, and nothing of a protected app', { timeout: 900_000 }, async (t) => {
  await installDebianPackages('nginx-light');
  const app = await startCacheableApp();
  const [home, address] = [app.world.tempDir, await freeAddress()];
  const port = Number(address.split(':')[1]);
  writeFileSync(join(home, 'nginx.conf'), nginxConfig(home, address, app.proxy.ports.public));
  const args = ['-e', join(home, 'error.log'), '-c', join(home, 'nginx.conf')];
  const nginx = spawn(programPath('nginx', 'nginx-light'), args, { stdio: 'inherit' });
  const exited = once(nginx, 'exit');
  guardChild(nginx, home);
  t.after(async () => {
    nginx.kill();
    await exited;
    await app.close();
  });
  while ((await get(port, '/', { host: HOSTS.published }).catch(() => undefined)) === undefined) {
    assert.equal(nginx.exitCode, null, 'nginx has exited');
    await delay(20, undefined, { signal: t.signal });
  }

  for (const headers of INVITATIONS) {
    const [path, what] = [pathFor(headers), JSON.stringify(headers)];
    const first = await get(port, path, { host: HOSTS.published });
    assert.equal((await get(port, path, { host: HOSTS.published })).body, first.body, `nginx stores ${what}`);
    for (const host of [HOSTS.protected, HOSTS.http2, HOSTS.configured]) {
      assert.equal((await get(port, path, { host })).statusCode, 401);
      assert.match((await get(port, path, { host, ...app.signedIn })).body, /^secret/, 'the refusal was not stored');
      assert.equal((await get(port, path, { host })).statusCode, 401, `${host} ${what}`);
    }
  }
});
