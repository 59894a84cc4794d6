import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { WebSocket } from 'ws';
import { claimedBy, eventually, World } from '../../testing/world.ts';
import type { WorldProxy } from '../../testing/world.ts';

const DEADLINE_MS = 10_000;

/** A page as a browser has it: its requests bear its own Origin, and the cookie that it was given. */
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
    const signal = AbortSignal.timeout(DEADLINE_MS);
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

  /** The next answer that is sent without being asked for, or the code that the socket closes with. */
  async hears(path: string, origin = this.origin): Promise<Buffer | number> {
    const options = { headers: { cookie: this.cookie }, origin, handshakeTimeout: DEADLINE_MS };
    const socket = new WebSocket(`${this.origin.replace('http', 'ws')}${path}`, options);
    const signal = AbortSignal.timeout(DEADLINE_MS);
    try {
      const [first] = await Promise.race([once(socket, 'message', { signal }), once(socket, 'close', { signal })]);
      return first;
    } finally {
      socket.terminate();
    }
  }
}

describe('the page', { timeout: 60_000 }, () => {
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

  /** As `npm start` does it: a program of the user asks for a link, which a browser uses. */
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

  /** What a root proxy says of the user, and of itself. */
  async function whoIs(browser: Browser, at = ''): Promise<readonly unknown[]> {
    const { user, proxy } = JSON.parse(await (await browser.ask('GET', `${at}/api/session`)).text());
    return [user, proxy];
  }

  test('A41: a cookie is good where it was given; elsewhere a browser returns by its own key alone', async () => {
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

  test('comes with rules that let no other script run', async () => {
    const browser = new Browser(p1);
    for (const path of ['/', '/mesh']) {
      const answer = await browser.ask('GET', path);
      assert.match(answer.headers.get('content-security-policy') ?? '', /default-src 'none'; script-src 'self';/);
      assert.match(await answer.text(), /<script type="module" src="\/assets\/page-[A-Z0-9]+\.js">/);
    }
    assert.equal((await browser.ask('GET', '/assets/none.js')).status, 404);
  });

  test('tells strangers nothing', async () => {
    const browser = new Browser(p1);
    for (const path of ['session', 'program']) assert.equal((await browser.ask('GET', `/api/${path}`)).status, 401);
    assert.equal((await browser.ask('POST', `/rpc${AccessService.getStatus.path}`, '')).status, 401);
    assert.equal(await browser.hears(`/live${AccessService.getStatus.path}`), 4_401);
  });

  test('signs a browser in by a link, once, where the link came from', async () => {
    const link = await linkOf(p1);
    const browser = new Browser(p2);
    // The load balancer may have led the browser elsewhere than the program that asked for the link.
    const answer = await browser.ask('POST', '/at/p1/api/sign-in', link);
    assert.equal(answer.status, 200, await answer.text());
    assert.match(browser.cookie, /^xylem=/);
    assert.deepEqual(await whoIs(browser, '/at/p1'), ['alice', 'p1']);
    // p1 vouches for its user at others.
    assert.deepEqual(await whoIs(browser, '/at/p1/at/p2'), ['alice', 'p2']);
    assert.equal((await new Browser(p1).ask('POST', '/api/sign-in', link)).status, 401);
  });

  test('gets what the user may see, once and again and again', async () => {
    const browser = await signedIn(p1);
    const answer = await browser.ask('POST', `/rpc${AccessService.listNodes.path}`, '');
    const nodes: access.ListNodesResponse = AccessService.listNodes.responseDeserialize(
      Buffer.from(await answer.arrayBuffer()),
    );
    assert.deepEqual(
      nodes.leaves.map(({ leaf }) => leaf),
      ['berlin'],
    );
    const heard = await browser.hears(`/live${AccessService.getStatus.path}`);
    assert.ok(Buffer.isBuffer(heard));
    assert.equal(AccessService.getStatus.responseDeserialize(heard).answeredBy, 'p1');
    assert.equal((await browser.ask('POST', `/rpc${AccessService.dial.path}`, '')).status, 501);
  });

  test('A40: answers no request that the page of another site makes', async () => {
    const browser = await signedIn(p1);
    const other = 'http://127.0.0.1:1';
    assert.equal((await browser.ask('POST', `/rpc${AccessService.getStatus.path}`, '', other)).status, 403);
    await assert.rejects(browser.hears(`/live${AccessService.getStatus.path}`, other), /403/);
    assert.equal((await browser.ask('POST', '/api/sign-out', '', other)).status, 403);
    assert.equal((await browser.ask('GET', '/api/session')).status, 200);
  });

  test('A38: survives addresses and heads that only an attacker sends', async () => {
    const browser = new Browser(p1);
    assert.equal((await browser.ask('GET', '//')).status, 200);
    for (const path of ['//', '/terminals/open/%', '/at/p2/terminals/open/%']) {
      await assert.rejects(browser.hears(path), /404|hang up/);
    }
    const socket = connect(p1.ports.public, '127.0.0.1');
    socket.write('GET /at/p2/ HTTP/1.1\r\nHost: page\r\nTrailer: x\r\n\r\n');
    const [answer] = await once(socket, 'data', { signal: AbortSignal.timeout(DEADLINE_MS) });
    socket.destroy();
    assert.match(String(answer), /^HTTP\/1.1 200 /);
  });

  test('A38: holds one copy of a file, however many strangers ask and read no answer', async () => {
    const page = await (await new Browser(p1).ask('GET', '/')).text();
    const request = `GET ${/\/assets\/page-\w+\.js/.exec(page)?.[0] ?? ''} HTTP/1.1\r\nHost: page\r\n\r\n`;
    const earlier = process.memoryUsage().arrayBuffers;
    const sockets = Array.from({ length: 100 }, () => connect(p1.ports.public, '127.0.0.1'));
    for (const socket of sockets) socket.write(request.repeat(16));
    // All that came at once have been read by the first answer.
    await Promise.all(sockets.map((socket) => once(socket, 'readable', { signal: AbortSignal.timeout(DEADLINE_MS) })));
    const held = process.memoryUsage().arrayBuffers - earlier;
    for (const socket of sockets) socket.destroy();
    assert.ok(held < 20_000_000, `${held} bytes`);
  });

  test('A38: cuts off a stranger who sends requests by the hundred and waits for no answer', async () => {
    const socket = connect(p1.ports.public, '127.0.0.1').on('error', () => undefined);
    socket.write('GET /api/challenge HTTP/1.1\r\nHost: page\r\n\r\n'.repeat(100));
    socket.resume();
    await once(socket, 'close', { signal: AbortSignal.timeout(DEADLINE_MS) });
  });

  test('A34: a browser that sends thousands of messages at once has one of them read in each turn', async () => {
    const headers = { authorization: `Bearer ${world.token('alice')}` };
    const url = `ws://127.0.0.1:${p1.ports.public}/live${AccessService.getStatus.path}`;
    const socket = new WebSocket(url, { headers });
    await once(socket, 'open', { signal: AbortSignal.timeout(DEADLINE_MS) });
    let [answers, turns] = [0, 0];
    socket.on('pong', () => (answers += 1));
    // PING without content, masked.
    const ping = Buffer.from([0x89, 0x80, 0, 0, 0, 0]);
    (Reflect.get(socket, '_socket') as Socket).write(Buffer.concat(Array.from({ length: 500 }, () => ping)));
    const deadline = performance.now() + DEADLINE_MS;
    for (; answers < 500 && performance.now() < deadline; turns += 1) await new Promise(setImmediate);
    socket.terminate();
    assert.ok(answers === 500 && turns > 250, `${answers} answers in ${turns} turns`);
  });

  test('A38: keeps no connection to another root proxy after its answer', async () => {
    const browser = new Browser(p1);
    const sockets = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length;
    const earlier = sockets();
    for (let asked = 0; asked < 30; asked += 1) {
      assert.equal((await browser.ask('GET', '/at/p2/api/session')).status, 401);
    }
    await eventually('their ends', () => sockets() < earlier + 30);
  });

  test('A38: asks no registry for strangers who try without end', async () => {
    const browser = new Browser(p2);
    const statuses = new Set<number>();
    while (!statuses.has(429) && statuses.size < 3) {
      const guess = JSON.stringify({ link: `p2.${statuses.size}` });
      statuses.add((await browser.ask('POST', '/api/sign-in', guess)).status);
    }
    assert.deepEqual(statuses, new Set([401, 429]));
    assert.equal((await new Browser(p1).ask('GET', '/api/challenge')).status, 200);
  });

  test('forgets a user who signs out', async () => {
    const browser = await signedIn(p1);
    assert.equal((await browser.ask('POST', '/api/sign-out')).status, 200);
    assert.equal(browser.cookie, 'xylem=');
    assert.equal((await browser.ask('GET', '/api/session')).status, 401);
  });

  test('A38: hands on no more than other root proxies can take', async () => {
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
