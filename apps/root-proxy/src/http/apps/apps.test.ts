import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, request as askHttp } from 'node:http';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { createRemoteJWKSet, jwtVerify } from 'jose';
import { WebSocket, WebSocketServer } from 'ws';
import { RawClient } from '../../testing/raw-client.ts';
import { claimedBy, eventually, World } from '../../testing/world.ts';
import type { WorldProxy } from '../../testing/world.ts';

const DEADLINE_MS = 10_000;
const HOST = 'wiki.apps.example';
const POLICY = `apps:
  ${HOST}: wiki.berlin:80
  other.apps.example: other.berlin:80
rules:
  - { name: all, allow: [alice], leaves: ['*'], nodes: [wiki] }
`;

interface Asked {
  readonly method?: string;
  readonly body?: string | Buffer;
  readonly host?: string;
}

/** An app that nobody has changed for Xylem. */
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
    sockets.handleUpgrade(request, socket, head, (open) => {
      open.on('message', (data: Buffer) => open.send(`${request.headers.origin} said ${data.toString()}`));
    });
  });
  return server;
}

describe('an app', { timeout: 60_000 }, () => {
  let world: World;
  let proxy: WorldProxy;
  /** As the app heard it, of each request. */
  const users: unknown[] = [];
  const wiki = startWiki(users);
  /** What a browser keeps for the app once its user has signed in. */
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

  async function ask(
    path: string,
    headers: OutgoingHttpHeaders = {},
    { method = 'GET', body = '', host = HOST }: Asked = {},
  ): Promise<IncomingMessage> {
    const to = { host: '127.0.0.1', port: proxy.ports.public, path, method, setHost: false };
    const request = askHttp({ ...to, headers: { host, ...headers }, signal: AbortSignal.timeout(DEADLINE_MS) });
    request.end(body);
    const [response] = await once(request, 'response');
    return response;
  }

  const page = (): string => `http://127.0.0.1:${world.balancerPort}`;

  /** As the page does it for a user who is signed in there. */
  async function passFor(host: string): Promise<string> {
    const headers = { authorization: `Bearer ${world.token('alice')}` };
    const answer = await ask('/api/app', headers, { method: 'POST', body: JSON.stringify({ host }), host: 'page' });
    return String(JSON.parse(await text(answer))['pass']);
  }

  async function signIn(origin = page(), pass?: string): Promise<string> {
    const body = new URLSearchParams({ pass: pass ?? (await passFor(HOST)), path: '/start?x=1' }).toString();
    const answer = await ask('/.xylem/enter', { origin }, { method: 'POST', body });
    assert.equal(answer.headers['refresh'], `0; url=http://${HOST}/start?x=1`, await text(answer));
    return answer.headers['set-cookie']?.[0]?.split(';', 1)[0] ?? '';
  }

  test('is reached within the trace that the browser has begun', async () => {
    const traceparent = `00-${'c'.repeat(32)}-${'d'.repeat(16)}-01`;
    // The first request: later ones use its connection.
    await ask('/a', { 'proxy-authorization': `Bearer ${world.token('alice')}`, traceparent });
    assert.ok(proxy.log.some((line) => line.event === 'connection.opened' && line['trace_id'] === 'c'.repeat(32)));
  });

  test('asks a person to sign in at the page, and tells a program how to', async () => {
    const person = await ask('/a?b=c', { accept: 'text/html' });
    assert.equal(person.statusCode, 302);
    assert.equal(person.headers.location, `${page()}/open/${HOST}#${encodeURIComponent('/a?b=c')}`);
    // A form with the pass may go to the port of the page alone: any other may belong to a stranger.
    const policyAt = async (path: string): Promise<string> =>
      String((await ask(path, {}, { host: 'page:1234' })).headers['content-security-policy']);
    assert.match(await policyAt(`/open/${HOST}`), /form-action https:\/\/wiki\.apps\.example:1234 http:/);
    assert.match(await policyAt(`/open/${HOST}:666`), /form-action 'none'/);
    const program = await ask('/a');
    assert.equal(program.statusCode, 401);
    assert.match(await text(program), /Proxy-Authorization: Bearer/);
    const authorization = { 'proxy-authorization': `Bearer ${world.token('alice')}`, authorization: 'of the app' };
    const heard = JSON.parse(await text(await ask('/a', authorization))) as Record<string, string>;
    assert.deepEqual([heard['authorization'], heard['proxy-authorization']], ['of the app', undefined]);
  });

  test('learns who the user is from a signed header, and nothing that opens anything else', async () => {
    const forged = { 'xylem-user': 'mallory', xylem_user: 'mallory', 'x-forwarded-for': '6.6.6.6' };
    const own = `own=${'1'.repeat(10_000)}`;
    const answer = await ask('/', { cookie: `${cookie}; ${own}`, ...forged });
    const heard = JSON.parse(await text(answer)) as Record<string, string>;
    assert.equal(heard['host'], HOST);
    assert.equal(heard['cookie'], own);
    assert.deepEqual([heard['xylem-user'], heard['xylem_user']], ['alice', undefined]);
    assert.equal(heard['x-forwarded-for'], '127.0.0.1');
    const keys = createRemoteJWKSet(new URL(`http://127.0.0.1:${proxy.ports.public}/.well-known/jwks.json`));
    const { payload } = await jwtVerify(heard['xylem-assertion'] ?? '', keys, { audience: HOST });
    assert.equal(payload.sub, 'alice');
  });

  test('gets WebSockets, and sends events and takes uploads as they come', async () => {
    const origin = `http://${HOST}`;
    const url = `ws://127.0.0.1:${proxy.ports.public}/live`;
    const socket = new WebSocket(url, { headers: { host: HOST, cookie }, origin, handshakeTimeout: DEADLINE_MS });
    await once(socket, 'open');
    socket.send('hello');
    const [said] = await once(socket, 'message');
    assert.equal(String(said), `${origin} said hello`);
    socket.terminate();

    const events = await ask('/events', { cookie });
    const [first] = await once(events, 'data');
    assert.equal(String(first), 'data: first\n\n');
    events.destroy();

    const body = randomBytes(20_000_000);
    const answer = await ask('/upload', { cookie, 'transfer-encoding': 'chunked' }, { method: 'POST', body });
    assert.equal(await text(answer), createHash('sha256').update(body).digest('hex'));
  });

  test('may close its idle connections whenever it likes', async () => {
    for (const _time of [1, 2, 3]) {
      await text(await ask('/', { cookie }));
      assert.equal(await text(await ask('/first', { cookie })), 'first');
    }
  });

  test('may say that it answers no more, and leave its end of the connection open', async () => {
    assert.equal(await text(await ask('/last', { cookie })), 'last');
    await new Promise((resolve) => setTimeout(resolve, 100));
    assert.equal(await text(await ask('/first', { cookie })), 'first');
  });

  test('that is lost in the middle of an answer without a length leaves no answer that looks whole', async () => {
    const answer = await ask('/cut', { cookie });
    await assert.rejects(text(answer), /aborted/);
  });

  test('is there for those whom the policy lets in', async () => {
    const authorization = { 'proxy-authorization': `Bearer ${world.token('bob')}` };
    const answer = await ask('/', authorization);
    assert.equal(answer.statusCode, 403);
    assert.match(await text(answer), /bob/);
  });

  test('A40: that redirects to itself is asked once for each request', async () => {
    const answer = await ask('/again', { cookie });
    assert.deepEqual([answer.statusCode, answer.headers.location], [302, '/again']);
  });

  test('A40: that answers what no server answers harms nobody', async () => {
    assert.equal(await text(await ask('/odd', { cookie })), 'odd');
    const upgrade = { cookie, connection: 'upgrade', upgrade: 'websocket' };
    assert.equal((await ask('/odd', upgrade)).statusCode, 502);
  });

  test('A40: sets cookies for its own host alone, and none of ours', async () => {
    const { headers } = await ask('/cookies', { cookie });
    assert.deepEqual(headers['set-cookie'], ['a=1; Path=/', 'b=2']);
    assert.equal(headers['clear-site-data'], undefined);
  });

  test('A40: hears nothing that the page of another site or app sends in the name of its user', async () => {
    const other = { cookie, origin: 'http://other.apps.example' };
    assert.equal((await ask('/upload', other, { method: 'POST' })).statusCode, 403);
    const fetched = { cookie, 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'no-cors', 'sec-fetch-dest': 'image' };
    assert.equal((await ask('/', fetched)).statusCode, 403);
    const link = { cookie, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
    assert.equal((await ask('/', link)).statusCode, 200);
    const url = `ws://127.0.0.1:${proxy.ports.public}/live`;
    const socket = new WebSocket(url, { headers: { host: HOST, cookie }, origin: other.origin });
    const [error] = await once(socket, 'error');
    assert.match(String(error), /403/);
  });

  test('A38: a stranger who asks for a WebSocket behind an unanswered request loses the connection', async () => {
    const head = `HTTP/1.1\r\nHost: ${HOST}\r\n`;
    for (const first of ['/', `http://${HOST}/`]) {
      const client = await RawClient.connect(proxy.ports.public);
      client.say(`GET / ${head}\r\n`);
      await client.hears('Sign in');
      client.say(`GET ${first} ${head}\r\nGET / ${head}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n`);
      await client.closes();
    }
    assert.equal((await ask('/', { cookie })).statusCode, 200);
  });

  test('A45: hears of no request that its user has hidden in the body of another one', async () => {
    const hidden = `GET / HTTP/1.1\r\nHost: ${HOST}\r\nXylem-User: mallory\r\n\r\n`;
    for (const connection of ['content-length', 'close, transfer-encoding']) {
      const length = connection === 'content-length' ? { 'content-length': hidden.length } : {};
      const coding = connection === 'content-length' ? {} : { 'transfer-encoding': 'chunked' };
      const answer = await ask('/', { cookie, connection, ...length, ...coding }, { body: hidden });
      assert.equal(answer.statusCode, 200);
      await text(answer);
    }
    await text(await ask('/', { cookie }));
    assert.deepEqual([...new Set(users)], ['alice']);
    const headers = { cookie, connection: 'upgrade', upgrade: 'websocket', 'content-length': hidden.length };
    assert.equal((await ask('/live', headers)).statusCode, 400);
  });

  test('A40: a browser cannot be signed in by another page, and what it keeps opens one app', async () => {
    const pass = await passFor(HOST);
    const body = new URLSearchParams({ pass, path: '/' }).toString();
    const from = async (origin: string, host = HOST): Promise<number | undefined> =>
      (await ask('/.xylem/enter', { origin }, { method: 'POST', body, host })).statusCode;
    assert.equal(await from('http://other.apps.example'), 403);
    const long = { method: 'POST', body: 'x'.repeat(100_000) };
    assert.equal(
      (await ask('/.xylem/enter', { origin: page() }, long)).statusCode,
      413,
      'strangers may hold thousands',
    );
    assert.notEqual(await from(page(), 'other.apps.example'), 200);
    assert.equal((await ask('/', { cookie }, { host: 'other.apps.example' })).statusCode, 401);
    assert.equal((await ask('/api/session', { cookie }, { host: 'page' })).statusCode, 401);
  });
});
