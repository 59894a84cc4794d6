import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CookieOwners, GUEST } from './cookie-owners.ts';

const OWNED = '__Host-xylem-owner=alice';

/** Returns the Set-Cookie headers that the browser receives in addition to the app's. */
function respond(owner: string, sent: string, path: string, ...set: readonly string[]): string[] {
  const headers = new CookieOwners(owner, sent, path).mark(set.map((cookie) => ['Set-Cookie', cookie]));
  return headers.map(([, value]) => value).filter((value) => !set.includes(value));
}

const markerOf = (owner: string, cookie: string, path = '/'): string =>
  respond(owner, '', path, cookie)[0]?.split(';')[0] ?? '';
/** Shortens the headers that expire the app's cookies to name, Path and scope. */
const summarize = (cookies: readonly string[]): string[] =>
  cookies
    .filter((cookie) => !cookie.includes('xylem-owner.'))
    .map((cookie) => cookie.replace('=0; Path=', ' ').replace('; Max-Age=0; SameSite=None; Secure', ''));

test("a cookie that a handover would miss is marked, hidden from the next user's requests, and expired", () => {
  for (const [cookie, path, expired] of [
    ['id=1; Path=/api', '/', 'id /api'],
    ['id=1; path=/a; PATH = /b/', '/', 'id /b/'],
    ['id=1', '/app/login?next=/a/b', 'id /app'],
    ['id=1; Path=relative', '/app/login', 'id /app'],
    ['id=1; Domain=.Apps.example', '/', 'id /; Domain=apps.example'],
    ['id=1; Secure; Partitioned', '/', 'id /; Partitioned'],
    ['bare; Path=/a', '/', ' /a'],
  ] as const) {
    const [marker, name] = [markerOf('alice', cookie, path), expired.split(' ')[0] ?? ''];
    assert.deepEqual(summarize(respond('bob', marker, '/')), [expired], cookie);
    assert.match(respond('bob', marker, '/')[1] ?? '', new RegExp(`^${marker.split('=')[0]}=0; .*Max-Age=0`));
    assert.deepEqual(respond('alice', marker, '/'), []);
    const hides = (owner: string, each = name): boolean => new CookieOwners(owner, marker, '/').hides(each);
    assert.deepEqual([hides('bob'), hides('alice'), hides('bob', 'other')], [true, false, false], cookie);
  }
  for (const cookie of ['id=1', 'id=1; Path=/', '__Host-xylem-post=1; Path=/a'])
    assert.deepEqual(respond('alice', '', '/login', cookie), []);
});

test("a marker has its cookie's attributes, and an expiry precedes the app's new cookie", () => {
  const cookie = 'id=; Path=/a; Max-Age=0; SameSite=Strict';
  assert.match(respond('alice', '', '/', cookie)[0] ?? '', /; Path=\/a; Max-Age=0; SameSite=Strict; HttpOnly$/);
  const headers = new CookieOwners('bob', markerOf('alice', cookie), '/a').mark([['Set-Cookie', 'id=2; Path=/a']]);
  assert.deepEqual(summarize(headers.map(([, value]) => value)), ['id /a', 'id=2; Path=/a']);
});

test("a script's cookie is marked once a request shows that it may have another Path", () => {
  assert.deepEqual(respond('alice', `${OWNED}; id=1`, '/a/b'), []);
  assert.deepEqual(respond('alice', `id=1; ${OWNED}`, '/'), []);
  const marker = respond('alice', `id=1; ${OWNED}`, '/a/b?c')[0]?.split(';')[0];
  assert.deepEqual(respond('alice', `id=1; ${OWNED}; ${marker}`, '/a/c'), []);
  assert.deepEqual(summarize(respond('bob', `${marker}`, '/')), ['id /', 'id /a', 'id /a/', 'id /a/b']);
  const many = Array.from({ length: 40 }, (_, n) => `c${n}=1`).join('; ');
  assert.equal(respond('alice', `${many}; ${OWNED}`, '/a').length, 16);
});

test("a handover expires the presented cookies, but not the new owner's cookie for the domain", () => {
  const sent = `deep=1; ${OWNED}; __Host-xylem=s; id=1; sso=1; ${markerOf('bob', 'sso=1; Domain=apps.example')}`;
  const headers = new CookieOwners('bob', sent, '/a?b').expireOthers(['apps.example']);
  const domain = '; Domain=apps.example';
  assert.deepEqual(summarize(headers.map(([, value]) => value)), [
    ...['deep /', 'deep /a', `deep /${domain}`, `deep /a${domain}`],
    ...['id /', `id /${domain}`, 'sso /'],
  ]);
});

test("a guest is sent only a guest's cookies where a member has entered, and expires none", () => {
  const [own, alices] = [markerOf(GUEST, 'id=1'), markerOf('alice', 'id=1; Path=/a')];
  for (const [sent, isHidden] of [
    ['id=1', false],
    [`${OWNED}; id=1`, true],
    [`${OWNED}; id=1; ${own}`, false],
    [`id=2; ${OWNED}; id=1; ${own}`, true],
    [`id=1; ${alices}`, true],
  ] as const) {
    assert.equal(new CookieOwners(GUEST, sent, '/a').hides('id'), isHidden, sent);
    assert.deepEqual(respond(GUEST, sent, '/a'), []);
  }
  assert.deepEqual(summarize(respond('alice', own, '/')), ['id /']);
});

test('a marker that is malformed, or that another host could have set for a __Host- cookie, is ignored', () => {
  const genuine = markerOf(GUEST, '__Host-id=1; Path=/; Secure');
  assert.equal(respond('bob', genuine, '/').length, 2);
  const broken = [markerOf('alice', 'id=1; Path=/a\tb'), markerOf('alice', 'id=1; Domain=a b')];
  for (const marker of [genuine.replace('__Host-', ''), 'xylem-owner.a=', 'xylem-owner.a=b.e30', ...broken])
    assert.deepEqual(respond('bob', marker, '/'), [], marker);
});
