import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { after, before, test } from 'node:test';
import { get, HOSTS, pathFor, startCacheableApp } from '../../testing/cacheable-app.ts';
import type { CacheableApp } from '../../testing/cacheable-app.ts';

const DATE = 'Wed, 21 Oct 2037 07:00:00 GMT';
const IN_AN_HOUR = 'Wed, 21 Oct 2037 08:00:00 GMT';
const FOR_SHARED_CACHES = {
  'cache-control': 'public, max-age=60, s-maxage=600',
  expires: IN_AN_HOUR,
  'surrogate-control': 'max-age=600',
  'cdn-cache-control': 'max-age=600',
  'cloudflare-cdn-cache-control': 'max-age=600',
  'akamai-cache-control': 'max-age=600',
  'x-litespeed-cache-control': 'public',
  'edge-control': 'cache-maxage=600',
  'x-accel-expires': '600',
};

/** What the app sends, and the Cache-Control header that the client must receive. */
const REWRITES: readonly (readonly [Record<string, string>, string])[] = [
  [{}, 'private'],
  [{ 'Cache-Control': 'PUBLIC, Max-Age="31536000", immutable' }, 'private, max-age=31536000, immutable'],
  [{ 'Cache-Control': 's-maxage=600, proxy-revalidate, community="UCI"' }, 'private'],
  [{ 'Cache-Control': 'private="Set-Cookie, X-User", max-age=60' }, 'private, max-age=60'],
  [{ 'Cache-Control': 'no-cache="Set-Cookie", must-revalidate' }, 'private, no-cache, must-revalidate'],
  [{ 'Cache-Control': 'no-store, no-transform' }, 'private, no-store, no-transform'],
  [{ 'Cache-Control': 'x="unterminated, public' }, 'private'],
  [{ Connection: 'Cache-Control', 'Cache-Control': 'public' }, 'private'],
  [{ Date: DATE, Expires: IN_AN_HOUR }, 'private, max-age=3600'],
  [{ Date: IN_AN_HOUR, Expires: DATE }, 'private, max-age=0'],
  [{ Expires: '3600' }, 'private, max-age=0'],
  [{ status: '304' }, 'private, no-cache'],
];

let app: CacheableApp;
before(async () => void (app = await startCacheableApp()));
after(() => app.close());

function cacheHeaders(headers: IncomingHttpHeaders): object {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => name in FOR_SHARED_CACHES));
}

async function overHttp1(path: string, headers: OutgoingHttpHeaders): Promise<[unknown, object]> {
  const response = await get(app.proxy.ports.public, path, headers);
  return [response.statusCode, cacheHeaders(response.headers)];
}

async function overHttp2(path: string, { host, ...headers }: OutgoingHttpHeaders): Promise<[unknown, object]> {
  const tls = { servername: HOSTS.http2, rejectUnauthorized: false, ALPNProtocols: ['h2', 'http/1.1'] };
  const session = connectHttp2(`https://127.0.0.1:${app.proxy.ports.public}`, tls);
  const stream = session.request({ ':path': path, ':authority': host, ...headers });
  const [received] = (await once(stream, 'response')) as [IncomingHttpHeaders];
  session.destroy();
  return [received[':status'], cacheHeaders(received)];
}

test("A90: no header of a protected app or of its policy entry lets a shared cache store the app's responses", async () => {
  for (const send of [overHttp1, overHttp2])
    for (const host of [HOSTS.protected, HOSTS.http2, HOSTS.configured])
      for (const status of [200, 206, 301, 304, 404, 500]) {
        const path = pathFor({ ...FOR_SHARED_CACHES, status: String(status) });
        const expected = [status, { 'cache-control': 'private, max-age=60' }];
        assert.deepEqual(await send(path, { host, ...app.signedIn }), expected, `${send.name} ${host}`);
      }
});

test('A90: a protected response is private however the app words it, and browsers keep their instructions', async () => {
  for (const [sent, expected] of REWRITES) {
    const [, headers] = await overHttp1(pathFor(sent), { host: HOSTS.protected, ...app.signedIn });
    assert.deepEqual(headers, { 'cache-control': expected }, JSON.stringify(sent));
  }
});

test('a page of a protected app is always revalidated', async () => {
  const page = { host: HOSTS.protected, 'sec-fetch-dest': 'document', ...app.signedIn };
  for (const [sent, expected] of [
    [{}, 'private, no-cache'],
    [{ 'Cache-Control': 'max-age=60, immutable, stale-while-revalidate=60' }, 'private, no-cache'],
    [{ 'Cache-Control': 'no-store, no-transform' }, 'private, no-cache, no-store, no-transform'],
  ] as const)
    assert.deepEqual(await overHttp1(pathFor(sent), page), [200, { 'cache-control': expected }]);
});

test('A90: a protected app cannot send caching instructions as trailers', async () => {
  for (const trailer of ['Cache-Control', 'CDN-Cache-Control']) {
    const own = { host: HOSTS.protected, te: 'trailers', ...app.signedIn };
    assert.deepEqual({ ...(await get(app.proxy.ports.public, pathFor({ trailer }), own)).trailers }, { sum: '1' });
  }
});

test("A91: no cache may store the root proxy's own answers for a protected app, or those of the web UI", async () => {
  const noStore = { 'cache-control': 'no-store' };
  const bob = { 'proxy-authorization': `Bearer ${app.world.token('bob')}` };
  for (const send of [overHttp1, overHttp2]) {
    const host = HOSTS.protected;
    assert.deepEqual(await send('/report.pdf', { host }), [401, noStore]);
    assert.deepEqual(await send('/report.pdf', { host, 'sec-fetch-mode': 'navigate' }), [302, noStore]);
    assert.deepEqual(await send('/report.pdf', { host, ...bob }), [403, noStore]);
    assert.deepEqual(await send('/.xylem/enter', { host }), [403, noStore]);
  }
  // A gRPC error has the status 200. If it were stored, everyone would get an empty document.
  const grpc = { host: HOSTS.protected, 'content-type': 'application/grpc' };
  assert.deepEqual(await overHttp2('/report.pdf', grpc), [200, noStore]);
  const authorization = `Bearer ${app.world.token('alice')}`;
  assert.deepEqual(await overHttp1('/api/session', { authorization }), [200, noStore]);
  assert.deepEqual(await overHttp1('/api/session', {}), [401, noStore]);
});

test('a published host keeps the caching headers of its app', async () => {
  for (const send of [overHttp1, overHttp2]) {
    assert.deepEqual(await send(pathFor(FOR_SHARED_CACHES), { host: HOSTS.published }), [200, FOR_SHARED_CACHES]);
    assert.deepEqual(await send('/', { host: HOSTS.published }), [200, {}]);
  }
});
