import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, request as httpRequest } from 'node:http';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { createRemoteJWKSet, jwtVerify } from 'jose';
import { WebSocket, WebSocketServer } from 'ws';
import { RawClient } from '../../testing/raw-client.ts';
import { claimedBy, World } from '../../testing/world.ts';
import type { WorldProxy } from '../../testing/world.ts';

const HOST = 'wiki.apps.example';
const POLICY = `apps:
  ${HOST}: { upstream: 'wiki.berlin:80', plainIdentityHeaders: true }
  other.apps.example: other.berlin:80
  panel.apps.example: { upstream: 'other.berlin:80', embedOrigins: 'http://${HOST}' }
rules:
  - { name: all, allow: [alice], leaves: ['*'], nodes: [wiki] }
sharing: [{ allow: [alice], domain: share.example }]
`;

interface SendOptions {
  readonly method?: string;
  readonly body?: string | Buffer;
  readonly host?: string;
}

/** Creates an app that knows nothing about Xylem. */
function startWiki(users: unknown[]) {
  const sockets = new WebSocketServer({ noServer: true });
  const used = new WeakSet<Socket>();
  const server = createServer((request, response) => {
    users.push(request.headers['xylem-user']);
    switch (request.url) {
      case '/events':
        response.writeHead(200, { 'content-type': 'text/event-stream' });
        return void response.write('data: first\n\n');
      case '/upload': {
        const hash = createHash('sha256');
        request.on('data', (piece: Buffer) => hash.update(piece));
        return void request.on('end', () => response.end(hash.digest('hex')));
      }
      case '/first':
        if (used.has(request.socket)) return void request.socket.destroy();
        return void response.end('first');
      case '/last':
        response.once('finish', () => setImmediate(() => request.socket.end()));
        return void response.end('last');
      case '/odd':
        return void request.socket.end('HTTP/1.1 200 \u0001\r\nConnection: close\r\n\r\nodd');
      case '/cut':
        request.socket.write('HTTP/1.0 200 OK\r\n\r\nhalf');
        return void setTimeout(() => request.socket.resetAndDestroy(), 50);
      case '/again':
        return void response.writeHead(302, { location: '/again' }).end();
      case '/cookies':
        response.setHeader('set-cookie', ['a=1; Domain=apps.example; Path=/', '__Host-xylem=x; Path=/; Secure', 'b=2']);
        response.setHeader('clear-site-data', '"cookies"');
        return void response.end();
      default:
        used.add(request.socket);
        return void response.end(JSON.stringify(request.headers));
    }
  });
  server.on('upgrade', (request, socket, head) => {
    if (request.url === '/odd') return void socket.end('HTTP/1.1 099 odd\r\n\r\n');
    if (request.url === '/attach')
      return void text(request).then((body) => {
        socket.write(`HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n<${body}>`);
        socket.pipe(socket);
      });
    sockets.handleUpgrade(request, socket, head, (open) => {
      open.on('message', (data: Buffer) => open.send(`${request.headers.origin} said ${data.toString()}`));
    });
  });
  return server;
}

function listLinks(html: string): readonly string[] {
  return html.match(/(?<=<a href=")[^"]*/g) ?? [html];
}

describe('an app', () => {
  let world: World;
  let proxy: WorldProxy;
  /** The Xylem-User header of each request that the app received. */
  const users: unknown[] = [];
  const wiki = startWiki(users);
  /** The app's session cookie for alice. */
  let cookie = '';

  before(async () => {
    world = await World.create(undefined, POLICY);
    await new Promise<void>((resolve) => wiki.listen(0, '127.0.0.1', resolve));
    const address = wiki.address();
    world.nodes.set('wiki', typeof address === 'object' && address !== null ? address.port : 0);
    proxy = await world.proxy('p1');
    await world.agent('berlin', 'a1');
    await eventually('the root proxy is claimed', () => claimedBy(proxy, 'a1'));
    cookie = await signIn();
  });
  after(async () => {
    await world.close();
    wiki.closeAllConnections();
    wiki.close();
  });

  async function send(
    path: string,
    headers: OutgoingHttpHeaders = {},
    { method = 'GET', body = '', host = HOST }: SendOptions = {},
  ): Promise<IncomingMessage> {
    const to = { host: '127.0.0.1', port: proxy.ports.public, path, method, setHost: false };
    const request = httpRequest({ ...to, headers: { host, ...headers }, signal: AbortSignal.timeout(WAIT_MS) });
    request.end(body);
    const [response] = await once(request, 'response');
    return response;
  }

  const page = (): string => `http://127.0.0.1:${world.balancerPort}`;

  /** Requests a sign-in pass, as the web UI does for a signed-in user. */
  async function passFor(host: string): Promise<string> {
    const headers = { authorization: `Bearer ${world.token('alice')}` };
    const response = await send('/api/app', headers, { method: 'POST', body: JSON.stringify({ host }), host: 'page' });
    return String(JSON.parse(await text(response))['pass']);
  }

  async function signIn(origin = page(), pass?: string): Promise<string> {
    const body = new URLSearchParams({ pass: pass ?? (await passFor(HOST)), path: '/start?x=1' }).toString();
    const response = await send('/.xylem/enter', { origin }, { method: 'POST', body });
    assert.deepEqual(listLinks(await text(response)), [`http://${HOST}/start?x=1`]);
    return response.headers['set-cookie']?.map((each) => each.split(';', 1)[0]).join('; ') ?? '';
  }

  test('is dialled within the trace that the browser started', async () => {
    const traceparent = `00-${'c'.repeat(32)}-${'d'.repeat(16)}-01`;
    // This must be the first request, because later ones reuse its connection.
    await send('/a', { 'proxy-authorization': `Bearer ${world.token('alice')}`, traceparent });
    assert.ok(proxy.log.some((line) => line.event === 'connection.opened' && line['trace_id'] === 'c'.repeat(32)));
  });

  test('redirects browsers to the sign-in page, and tells other clients how to authenticate', async () => {
    const person = await send('/a?b=c', { accept: 'text/html', 'upgrade-insecure-requests': '1' });
    assert.equal(person.statusCode, 302);
    assert.equal(person.headers.location, `${page()}/open/${HOST}#${encodeURIComponent('/a?b=c')}`);
    // The pass may be posted only to the web UI's port, because other ports may be untrusted.
    const policyAt = async (path: string): Promise<string> =>
      String((await send(path, {}, { host: 'page:1234' })).headers['content-security-policy']);
    assert.match(await policyAt(`/open/${HOST}`), /form-action https:\/\/wiki\.apps\.example:1234 http:/);
    assert.match(
      await policyAt(`/open/${HOST}:666`),
      /connect-src 'self'( https?:\/\/\*:1234\/\.xylem\/leave){2}; form-action 'none'/,
    );
    const program = await send('/a');
    assert.equal(program.statusCode, 401);
    assert.match(await text(program), /Xylem-Authorization: Bearer/);
    const authorization = { 'proxy-authorization': `Bearer ${world.token('alice')}`, authorization: 'app credentials' };
    const received = JSON.parse(await text(await send('/a', authorization))) as Record<string, string>;
    assert.deepEqual([received['authorization'], received['proxy-authorization']], ['app credentials', undefined]);
  });

  test("the web UI sends a program no page and no 404 at an unknown name, which may have been an app's", async () => {
    for (const [path, expected] of [
      ['/', [421, 200]],
      ['/healthz', [200, 200]],
      ['/v1/secret/data', [421, 404]],
      ['/assets/app.js', [421, 404]],
      ['/xylem/notes.txt', [421, 404]],
      ['/v1/status', [401, 401]],
    ] as const) {
      const answers = await Promise.all(['gone.apps.example', 'page'].map((host) => send(path, {}, { host })));
      const statuses = answers.map((answer) => answer.resume().statusCode);
      assert.deepEqual(statuses, expected, path);
    }
  });

  test('accepts a token in Xylem-Authorization, and never receives it', async () => {
    const token = world.token('alice');
    const headers = { 'xylem-authorization': `Bearer ${token}`, 'proxy-authorization': 'Negotiate abc' };
    const received = await text(await send('/a', headers));
    assert.match(received, /"xylem-user":"alice"/);
    assert.ok(!received.includes(token));
  });

  test('does not fall back to other credentials if Xylem-Authorization is refused', async () => {
    const valid = `Bearer ${world.token('alice')}`;
    for (const [value, expected] of [
      [`Bearer ${world.token('bob')}`, /^403 /],
      ['Bearer a.b.c', /^401 /],
      ['', /^401 .*unsupported Xylem-Authorization scheme/s],
      [[valid, valid], /^401 .*more than one Xylem-Authorization/s],
    ] as const) {
      const response = await send('/a', { 'xylem-authorization': value, 'proxy-authorization': valid, cookie });
      assert.match(`${response.statusCode} ${await text(response)}`, expected);
    }
  });

  test('keeps its own /readyz and /healthz, which the root proxy answers for other hosts', async () => {
    for (const path of ['/readyz', '/healthz', '/readyz?exclude=writes']) {
      assert.match(await text(await send(path, { cookie })), /"xylem-user":"alice"/);
      assert.equal((await send(path)).resume().statusCode, 401);
      const check = await send(path, {}, { host: '10.0.0.11:7208' });
      assert.deepEqual(
        [check.statusCode, check.headers['cache-control'], await text(check)],
        [200, 'no-store', 'ok\n'],
      );
    }
  });

  test('receives a signed identity, but neither forged headers nor the session cookie', async () => {
    const forged = { 'xylem-user': 'mallory', xylem_user: 'mallory', 'x-forwarded-for': '6.6.6.6' };
    const own = `own=${'1'.repeat(10_000)}`;
    const response = await send('/', { cookie: `${cookie}; ${own}`, ...forged });
    const received = JSON.parse(await text(response)) as Record<string, string>;
    assert.equal(received['host'], HOST);
    assert.equal(received['cookie'], own);
    assert.deepEqual([received['xylem-user'], received['xylem_user']], ['alice', undefined]);
    assert.equal(received['x-forwarded-for'], '127.0.0.1');
    const keys = createRemoteJWKSet(new URL(`http://127.0.0.1:${proxy.ports.public}/.well-known/jwks.json`));
    const { payload } = await jwtVerify(received['xylem-assertion'] ?? '', keys, { audience: HOST });
    assert.equal(payload.sub, 'alice');
  });

  test('supports WebSockets, server-sent events and streamed uploads', async () => {
    const origin = `http://${HOST}`;
    const url = `ws://127.0.0.1:${proxy.ports.public}/live`;
    const socket = new WebSocket(url, { headers: { host: HOST, cookie }, origin, handshakeTimeout: WAIT_MS });
    await once(socket, 'open');
    socket.send('hello');
    const [echoed] = await once(socket, 'message');
    assert.equal(String(echoed), `${origin} said hello`);
    socket.terminate();

    const events = await send('/events', { cookie });
    const [first] = await once(events, 'data');
    assert.equal(String(first), 'data: first\n\n');
    events.destroy();

    const body = randomBytes(20_000_000);
    const response = await send('/upload', { cookie, 'transfer-encoding': 'chunked' }, { method: 'POST', body });
    assert.equal(await text(response), createHash('sha256').update(body).digest('hex'));
  });

  test('may close an idle connection just as it is reused', async () => {
    for (const _time of [1, 2, 3]) {
      await text(await send('/', { cookie }));
      assert.equal(await text(await send('/first', { cookie })), 'first');
    }
  });

  test('may half-close a connection after a response', async () => {
    assert.equal(await text(await send('/last', { cookie })), 'last');
    await new Promise((resolve) => setTimeout(resolve, 100));
    assert.equal(await text(await send('/first', { cookie })), 'first');
  });

  test('that resets a response without a length causes an aborted response', async () => {
    const response = await send('/cut', { cookie });
    await assert.rejects(text(response), /aborted/);
  });

  test('rejects users whom the policy does not allow', async () => {
    const authorization = { 'proxy-authorization': `Bearer ${world.token('bob')}` };
    const response = await send('/', authorization);
    assert.equal(response.statusCode, 403);
    assert.match(await text(response), /bob/);
  });

  test('A40: that redirects to itself has its redirect passed on, not followed', async () => {
    const response = await send('/again', { cookie });
    assert.deepEqual([response.statusCode, response.headers.location], [302, '/again']);
  });

  test('A40: that sends an invalid status line does not crash the root proxy', async () => {
    assert.equal(await text(await send('/odd', { cookie })), 'odd');
    const upgrade = { cookie, connection: 'upgrade', upgrade: 'websocket' };
    assert.equal((await send('/odd', upgrade)).statusCode, 502);
  });

  test("receives nothing from a browser until the previous owner's data has been cleared", async () => {
    const [session, owner] = cookie.split('; ');
    const headers = { cookie: `id=bob; __Host-xylem-owner=bob; ${session}` };
    const served = users.length;
    const response = (await send('//a?b', headers, { method: 'POST' })).resume();
    assert.deepEqual([response.statusCode, response.headers.location], [307, `http://${HOST}//a?b`]);
    assert.equal(response.headers['clear-site-data'], '"cache", "storage"');
    assert.match(String(response.headers['set-cookie']), new RegExp(`^id=0; Path=/; Max-Age=0.*,${owner};`));
    const link = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
    assert.match(await text(await send('/', { ...headers, ...link })), /Sign in to continue/);
    assert.equal((await send('/live', { ...headers, connection: 'upgrade', upgrade: 'websocket' })).statusCode, 307);
    assert.equal(users.length, served);
    const adopted = (await send('/', { cookie: `id=alice; ${session}` })).resume();
    assert.deepEqual([adopted.statusCode, adopted.headers['clear-site-data']], [200, undefined]);
    assert.equal(adopted.headers['set-cookie']?.[0]?.split(';')[0], owner);
  });

  test('has its cache cleared by the web UI, and by no other origin', async () => {
    const leave = async (origin: string, method = 'POST'): Promise<unknown[]> => {
      const { statusCode, headers } = (await send('/.xylem/leave', { origin }, { method })).resume();
      return [statusCode, headers['clear-site-data']];
    };
    assert.deepEqual(await leave(page()), [204, '"cache"']);
    assert.deepEqual(await leave(page(), 'GET'), [403, undefined]);
    assert.deepEqual(await leave('http://other.apps.example'), [403, undefined]);
  });

  test('the cache of a share that has ended is cleared too', async () => {
    const options = { method: 'POST', host: '3000-alice-k3v7q2xa.share.example' };
    const { statusCode, headers } = (await send('/.xylem/leave', { origin: page() }, options)).resume();
    assert.deepEqual([statusCode, headers['clear-site-data']], [204, '"cache"']);
  });

  test('A40: can set cookies only for its own host, and cannot set the session cookie', async () => {
    const { headers } = await send('/cookies', { cookie });
    assert.deepEqual(headers['set-cookie'], ['a=1; Path=/', 'b=2']);
    assert.equal(headers['clear-site-data'], undefined);
  });

  test('A40: receives no cross-origin requests except navigations', async () => {
    const other = { cookie, origin: 'http://other.apps.example' };
    assert.equal((await send('/upload', other, { method: 'POST' })).statusCode, 403);
    const fetched = { cookie, 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'no-cors', 'sec-fetch-dest': 'image' };
    assert.equal((await send('/', fetched)).statusCode, 403);
    const link = { cookie, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
    assert.equal((await send('/', link)).statusCode, 200);
    const url = `ws://127.0.0.1:${proxy.ports.public}/live`;
    const socket = new WebSocket(url, { headers: { host: HOST, cookie }, origin: other.origin });
    const [error] = await once(socket, 'error');
    assert.match(String(error), /403/);
  });

  test('receives the body of an upgrade request, and the data that follows it after the switch', async () => {
    const head = `POST /attach HTTP/1.1\r\nHost: ${HOST}\r\nCookie: ${cookie}\r\nOrigin: http://${HOST}\r\n`;
    for (const body of ['body', 'b'.repeat(300_000)]) {
      const client = await RawClient.connect(proxy.ports.public);
      client.say(
        `${head}Connection: Upgrade\r\nUpgrade: websocket\r\nContent-Length: ${body.length}\r\n\r\n${body}early`,
      );
      await client.waitToReceive(`<${body}>early`);
      client.say('late');
      await client.waitToReceive('earlylate');
      client.socket.resetAndDestroy();
    }
  });

  test('A38: closes the connection if an upgrade is pipelined behind an unanswered request', async () => {
    const head = `HTTP/1.1\r\nHost: ${HOST}\r\n`;
    for (const first of ['/', `http://${HOST}/`]) {
      const client = await RawClient.connect(proxy.ports.public);
      client.say(`GET / ${head}\r\n`);
      await client.waitToReceive('Sign in');
      client.say(`GET ${first} ${head}\r\nGET / ${head}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n`);
      await client.closes();
    }
    assert.equal((await send('/', { cookie })).statusCode, 200);
  });

  test('A45: never receives a request that was smuggled in the body of another', async () => {
    const hidden = `GET / HTTP/1.1\r\nHost: ${HOST}\r\nXylem-User: mallory\r\n\r\n`;
    for (const connection of ['content-length', 'close, transfer-encoding']) {
      const length = connection === 'content-length' ? { 'content-length': hidden.length } : {};
      const coding = connection === 'content-length' ? {} : { 'transfer-encoding': 'chunked' };
      const response = await send('/', { cookie, connection, ...length, ...coding }, { body: hidden });
      assert.equal(response.statusCode, 200);
      await text(response);
    }
    await text(await send('/', { cookie }));
    assert.deepEqual([...new Set(users)], ['alice']);
    const headers = { cookie, connection: 'upgrade', upgrade: 'websocket', 'content-length': hidden.length };
    assert.equal((await send('/live', headers, { body: hidden })).statusCode, 400);
    assert.deepEqual([...new Set(users)], ['alice']);
  });

  test('answers an entry with a page that leads on, and that asks the app for no icon', async () => {
    const [panel, open] = ['panel.apps.example', `${page()}/open/`];
    const probed = `http://${panel}:${world.balancerPort}/.xylem/enter`;
    for (const [fields, links, connectsTo] of [
      [{}, [`http://${HOST}/`], ''],
      [{ path: '.example/' }, [`http://${HOST}/`], ''],
      [{ isGuest: 'true', path: '/a' }, [`http://${HOST}/a`], ''],
      [{ embedder: panel }, [open + panel], ''],
      [{ embedder: panel, probes: 'true' }, [probed, open + panel, open + HOST], ` ${probed}`],
    ] as const) {
      const body = new URLSearchParams({ pass: await passFor(HOST), ...fields }).toString();
      const response = await send('/.xylem/enter', { origin: page() }, { method: 'POST', body });
      const html = await text(response);
      assert.deepEqual(listLinks(html), links);
      assert.match(html, /<link rel="icon" href="data:,">/);
      assert.ok(response.headers['content-security-policy']?.includes(`connect-src 'self'${connectsTo};`));
    }
  });

  test('gives its users no access to an app that it may embed', async () => {
    const host = 'panel.apps.example';
    const body = new URLSearchParams({ pass: await passFor(host), embedder: HOST }).toString();
    const { headers } = (await send('/.xylem/enter', { origin: page() }, { method: 'POST', body, host })).resume();
    const picture = { 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'no-cors', referer: `http://${HOST}/` };
    for (const [sent, status] of [
      [cookie, 401],
      [headers['set-cookie']?.[0]?.split(';', 1)[0], 403],
    ] as const) {
      const response = await send('/', { ...picture, cookie: sent }, { host });
      assert.equal(response.statusCode, status);
      assert.doesNotMatch(await text(response), /Cross-site/);
    }
  });

  test('A40: accepts sign-ins only from the web UI, and its cookie is valid for no other host', async () => {
    const pass = await passFor(HOST);
    const body = new URLSearchParams({ pass, path: '/' }).toString();
    const from = async (origin: string, host = HOST): Promise<number | undefined> =>
      (await send('/.xylem/enter', { origin }, { method: 'POST', body, host })).statusCode;
    assert.equal(await from('http://other.apps.example'), 403);
    const long = { method: 'POST', body: 'x'.repeat(100_000) };
    assert.equal(
      (await send('/.xylem/enter', { origin: page() }, long)).statusCode,
      413,
      'unauthenticated requests must stay small',
    );
    assert.notEqual(await from(page(), 'other.apps.example'), 200);
    assert.equal((await send('/', { cookie }, { host: 'other.apps.example' })).statusCode, 401);
    assert.equal((await send('/api/session', { cookie }, { host: 'page' })).statusCode, 401);
  });
});
