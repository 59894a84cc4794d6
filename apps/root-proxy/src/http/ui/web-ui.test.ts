// @test-alone: it measures the memory or the descriptors of its process.
import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { WebSocket } from 'ws';
import { claimedBy, World } from '../../testing/world.ts';
import type { WorldProxy } from '../../testing/world.ts';

/** A simulated browser, whose requests include its Origin and the session cookie that it received. */
class Browser {
  readonly origin: string;
  cookie = '';

  constructor({ ports }: WorldProxy) {
    this.origin = `http://127.0.0.1:${ports.public}`;
  }

  async ask(
    method: 'GET' | 'POST',
    path: string,
    body?: string | Buffer<ArrayBuffer>,
    origin = this.origin,
  ): Promise<Response> {
    const headers = { origin, cookie: this.cookie };
    const signal = AbortSignal.timeout(WAIT_MS);
    const response = await fetch(`${this.origin}${path}`, {
      method,
      headers,
      signal,
      ...(body === undefined ? {} : { body }),
    });
    const [cookie] = response.headers.getSetCookie();
    if (cookie !== undefined) this.cookie = cookie.split(';', 1)[0] ?? '';
    return response;
  }

  /** Resolves with the next pushed message, or with the close code of the socket. */
  async waitToReceive(path: string, origin = this.origin): Promise<Buffer | number> {
    const options = { headers: { cookie: this.cookie }, origin, handshakeTimeout: WAIT_MS };
    const socket = new WebSocket(`${this.origin.replace('http', 'ws')}${path}`, options);
    const signal = AbortSignal.timeout(WAIT_MS);
    try {
      const [first] = await Promise.race([once(socket, 'message', { signal }), once(socket, 'close', { signal })]);
      return first;
    } finally {
      socket.terminate();
    }
  }
}

describe('the web UI', () => {
  let world: World;
  let p1: WorldProxy;
  let p2: WorldProxy;

  before(async () => {
    world = await World.create();
    await world.echoNode('web');
    [p1, p2] = [await world.proxy('p1'), await world.proxy('p2')];
    await world.agent('berlin', 'a1');
    await eventually('both are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
    await eventually('they know each other', () => p1.status().peers.length + p2.status().peers.length === 2);
  });
  after(() => world.close());

  /** Signs in as `npm start` does: the user's client requests a one-time link, and the browser opens it. */
  async function linkOf(proxy: WorldProxy): Promise<string> {
    const headers = { authorization: `Bearer ${world.token('alice')}` };
    const answer = await fetch(`http://127.0.0.1:${proxy.ports.public}/api/link`, { method: 'POST', headers });
    return JSON.stringify(await answer.json());
  }

  async function signedIn(proxy: WorldProxy): Promise<Browser> {
    const browser = new Browser(proxy);
    const answer = await browser.ask('POST', '/api/sign-in', await linkOf(proxy));
    assert.equal(answer.status, 200);
    return browser;
  }

  /** Returns a root proxy's session response, which describes the user and the proxy. */
  async function whoIs(browser: Browser, at = ''): Promise<readonly unknown[]> {
    const { user, proxy } = JSON.parse(await (await browser.ask('GET', `${at}/api/session`)).text());
    return [user, proxy];
  }

  test("A41: a cookie is valid only on the root proxy that issued it, and other root proxies require the browser's key", async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const key = publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
    const browser = new Browser(p1);
    const body = JSON.stringify({ ...JSON.parse(await linkOf(p1)), key });
    const { pass } = JSON.parse(await (await browser.ask('POST', '/api/sign-in', body)).text());
    assert.deepEqual(await whoIs(browser), ['alice', 'p1']);

    const thief = new Browser(p2);
    thief.cookie = browser.cookie;
    assert.equal((await thief.ask('GET', '/api/session')).status, 401);
    const returns = async (from: WorldProxy, by: KeyObject): Promise<number> => {
      const { challenge } = JSON.parse(await (await new Browser(from).ask('GET', '/api/challenge')).text());
      const signed = Buffer.from(`xylem-browser\np2\n${challenge}`);
      const signature = sign('sha256', signed, { key: by, dsaEncoding: 'ieee-p1363' }).toString('base64');
      return (await thief.ask('POST', '/api/sign-in', JSON.stringify({ challenge, pass, signature }))).status;
    };
    assert.equal(await returns(p2, generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey), 401);
    assert.equal(await returns(p1, privateKey), 401);
    assert.equal(await returns(p2, privateKey), 200);
    assert.deepEqual(await whoIs(thief), ['alice', 'p2']);
  });

  test('sets a Content-Security-Policy that blocks foreign scripts', async () => {
    const browser = new Browser(p1);
    for (const path of ['/', '/mesh']) {
      const answer = await browser.ask('GET', path);
      assert.match(answer.headers.get('content-security-policy') ?? '', /default-src 'none'; script-src 'self';/);
      assert.match(await answer.text(), /<script type="module" src="\/assets\/page-[A-Z0-9]+\.js">/);
    }
    assert.equal((await browser.ask('GET', '/assets/none.js')).status, 404);
  });

  test("preloads a screen's code only for a browser that has a session cookie", async () => {
    for (const browser of [new Browser(p1), await signedIn(p1)]) {
      const answer = await browser.ask('GET', '/mesh');
      assert.equal(answer.headers.get('cache-control'), 'no-store');
      assert.equal((await answer.text()).includes('/assets/lazy-screens-'), browser.cookie !== '');
    }
  });

  test("cuts a window off from its opener, except on the way of an app's sign-in", async () => {
    for (const [method, path, expected] of [
      ['GET', '/open/wiki.example', 'unsafe-none'],
      ['GET', '/openid/authorize?client_id=a', 'unsafe-none'],
      ['POST', '/openid/authorize', 'unsafe-none'],
      ['GET', '/signed-in?code=a', 'unsafe-none'],
      ['GET', '/', 'same-origin'],
      ['GET', '/apps?/open/', 'same-origin'],
      ['GET', '/device', 'same-origin'],
      ['GET', '/signed-in/users', 'same-origin'],
      ['GET', '/at/p1/open/wiki.example', 'same-origin'],
      ['GET', '/at/p2/open/wiki.example', 'same-origin'],
    ] as const) {
      const { headers } = await fetch(`http://127.0.0.1:${p1.ports.public}${path}`, { method, redirect: 'manual' });
      assert.equal(headers.get('cross-origin-opener-policy'), expected, path);
    }
  });

  test('reveals nothing to unauthenticated clients', async () => {
    const browser = new Browser(p1);
    for (const path of ['session', 'program']) assert.equal((await browser.ask('GET', `/api/${path}`)).status, 401);
    assert.equal((await browser.ask('POST', `/rpc${AccessService.getStatus.path}`, '')).status, 401);
    assert.equal(await browser.waitToReceive(`/live${AccessService.getStatus.path}`), 4_401);
  });

  test('signs a browser in with a one-time link, through the root proxy that issued it', async () => {
    const link = await linkOf(p1);
    const browser = new Browser(p2);
    // The load balancer may route the browser to a different root proxy than the one that issued the link.
    const answer = await browser.ask('POST', '/at/p1/api/sign-in', link);
    assert.equal(answer.status, 200, await answer.text());
    assert.match(browser.cookie, /^xylem=/);
    assert.deepEqual(await whoIs(browser, '/at/p1'), ['alice', 'p1']);
    // p1 vouches for its user to the other root proxies.
    assert.deepEqual(await whoIs(browser, '/at/p1/at/p2'), ['alice', 'p2']);
    assert.equal((await new Browser(p1).ask('POST', '/api/sign-in', link)).status, 401);
  });

  test('returns the data that the user may see, both on request and as a subscription', async () => {
    const browser = await signedIn(p1);
    const answer = await browser.ask('POST', `/rpc${AccessService.listNodes.path}`, '');
    const nodes: access.ListNodesResponse = AccessService.listNodes.responseDeserialize(
      Buffer.from(await answer.arrayBuffer()),
    );
    assert.deepEqual(
      nodes.leaves.map(({ leaf }) => leaf),
      ['berlin'],
    );
    const heard = await browser.waitToReceive(`/live${AccessService.getStatus.path}`);
    assert.ok(Buffer.isBuffer(heard));
    assert.equal(AccessService.getStatus.responseDeserialize(heard).answeredBy, 'p1');
    assert.equal((await browser.ask('POST', `/rpc${AccessService.dial.path}`, '')).status, 501);
  });

  test('A40: rejects cross-origin requests', async () => {
    const browser = await signedIn(p1);
    const other = 'http://127.0.0.1:1';
    assert.equal((await browser.ask('POST', `/rpc${AccessService.getStatus.path}`, '', other)).status, 403);
    await assert.rejects(browser.waitToReceive(`/live${AccessService.getStatus.path}`, other), /403/);
    assert.equal((await browser.ask('POST', '/api/sign-out', '', other)).status, 403);
    assert.equal((await browser.ask('GET', '/api/session')).status, 200);
  });

  test('A38: survives malformed URLs and headers', async () => {
    const browser = new Browser(p1);
    assert.equal((await browser.ask('GET', '//')).status, 200);
    for (const path of ['//', '/terminals/open/%', '/at/p2/terminals/open/%']) {
      await assert.rejects(browser.waitToReceive(path), /404|hang up/);
    }
    const socket = connect(p1.ports.public, '127.0.0.1');
    socket.write('GET /at/p2/ HTTP/1.1\r\nHost: page\r\nTrailer: x\r\n\r\n');
    const [answer] = await once(socket, 'data', { signal: AbortSignal.timeout(WAIT_MS) });
    socket.destroy();
    assert.match(String(answer), /^HTTP\/1.1 200 /);
  });

  test('A38: buffers one copy of a file, however many unauthenticated clients request it without reading', async () => {
    const page = await (await new Browser(p1).ask('GET', '/')).text();
    const request = `GET ${/\/assets\/page-\w+\.js/.exec(page)?.[0] ?? ''} HTTP/1.1\r\nHost: page\r\n\r\n`;
    const earlier = process.memoryUsage().arrayBuffers;
    const sockets = Array.from({ length: 100 }, () => connect(p1.ports.public, '127.0.0.1'));
    for (const socket of sockets) socket.write(request.repeat(16));
    // By the time of the first response, all pipelined requests have been read.
    await Promise.all(sockets.map((socket) => once(socket, 'readable', { signal: AbortSignal.timeout(WAIT_MS) })));
    const held = process.memoryUsage().arrayBuffers - earlier;
    for (const socket of sockets) socket.destroy();
    assert.ok(held < 20_000_000, `${held} bytes`);
  });

  test('A38: disconnects an unauthenticated client that pipelines hundreds of requests', async () => {
    const socket = connect(p1.ports.public, '127.0.0.1').on('error', () => undefined);
    socket.write('GET /api/challenge HTTP/1.1\r\nHost: page\r\n\r\n'.repeat(100));
    socket.resume();
    await once(socket, 'close', { signal: AbortSignal.timeout(WAIT_MS) });
  });

  test('A34: reads one WebSocket message per event loop iteration from a browser that sends thousands', async () => {
    const headers = { authorization: `Bearer ${world.token('alice')}` };
    const url = `ws://127.0.0.1:${p1.ports.public}/live${AccessService.getStatus.path}`;
    const socket = new WebSocket(url, { headers });
    await once(socket, 'open', { signal: AbortSignal.timeout(WAIT_MS) });
    let [answers, turns] = [0, 0];
    socket.on('pong', () => (answers += 1));
    // An empty, masked PING frame.
    const ping = Buffer.from([0x89, 0x80, 0, 0, 0, 0]);
    (Reflect.get(socket, '_socket') as Socket).write(Buffer.concat(Array.from({ length: 500 }, () => ping)));
    const deadline = performance.now() + WAIT_MS;
    for (; answers < 500 && performance.now() < deadline; turns += 1) await new Promise(setImmediate);
    socket.terminate();
    assert.ok(answers === 500 && turns > 250, `${answers} answers in ${turns} turns`);
  });

  test('A38: closes the connection to another root proxy after its response', async () => {
    const browser = new Browser(p1);
    const sockets = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length;
    const earlier = sockets();
    for (let asked = 0; asked < 30; asked += 1) {
      assert.equal((await browser.ask('GET', '/at/p2/api/session')).status, 401);
    }
    await eventually('their ends', () => sockets() < earlier + 30, PROMPTLY);
  });

  test('A38: rate limits unauthenticated sign-in attempts before they reach a registry', async () => {
    const browser = new Browser(p2);
    const statuses = new Set<number>();
    while (!statuses.has(429) && statuses.size < 3) {
      const guess = JSON.stringify({ link: `p2.${statuses.size}` });
      statuses.add((await browser.ask('POST', '/api/sign-in', guess)).status);
    }
    assert.deepEqual(statuses, new Set([401, 429]));
    assert.equal((await new Browser(p1).ask('GET', '/api/challenge')).status, 200);
  });

  test('ends the session of a user who signs out', async () => {
    const browser = await signedIn(p1);
    assert.equal((await browser.ask('POST', '/api/sign-out')).status, 200);
    assert.equal(browser.cookie, 'xylem=');
    assert.equal((await browser.ask('GET', '/api/session')).status, 401);
  });

  test('A38: rate limits requests that are forwarded to other root proxies', async () => {
    const request = 'GET /at/p2/api/session HTTP/1.1\r\nHost: page\r\n';
    const startedAt = performance.now();
    const answers = Array.from({ length: 20 }, () => {
      const socket = connect(p1.ports.public, '127.0.0.1');
      socket.write(`${`${request}\r\n`.repeat(9)}${request}Connection: close\r\n\r\n`);
      return text(socket);
    });
    const heard = (await Promise.all(answers)).join('');
    const handedOn = heard.split('HTTP/1.1 401 ').length - 1;
    const allowed = 100 + Math.ceil((performance.now() - startedAt) / 20);
    assert.ok(handedOn > 0 && handedOn <= allowed, `${handedOn} of 200, where ${allowed} are allowed`);
  });
});
