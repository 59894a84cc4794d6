import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { ConnectError, serverClosedError, toConnectError } from './connect-error.ts';
import { TransportSelector, WebSocketConnectError } from './transport-selector.ts';
import type { Transport } from './transport-selector.ts';

const ROOT = 'root.example:443';
const INTERCEPTED = new ConnectError('tls', ROOT, "the server's certificate is not signed by a trusted CA");

type Outcome = 'works' | 'silent' | Error;

/** Starts a dial in a simulated network. `tried` lists the transports in the order in which they were started. */
function dial(selector: TransportSelector, direct: Outcome, websocket: Outcome, isSingleUse = false) {
  const tried: Transport[] = [];
  const open = (transport: Transport): Promise<Socket> => {
    tried.push(transport);
    const outcome = transport === 'direct' ? direct : websocket;
    if (outcome === 'silent') return new Promise(() => undefined);
    return outcome === 'works' ? Promise.resolve(new Socket()) : Promise.reject(outcome);
  };
  return { tried, opened: selector.open(ROOT, open, isSingleUse) };
}

async function transportsTried(...args: Parameters<typeof dial>): Promise<string> {
  const started = dial(...args);
  await started.opened.catch(() => undefined);
  return started.tried.join(' ');
}

function temporaryDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-transport-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

test('uses direct TLS alone while it works, and only the configured transport if one is forced', async () => {
  assert.equal(await transportsTried(new TransportSelector({ mode: 'auto' }), 'works', 'works'), 'direct');
  assert.equal(await transportsTried(new TransportSelector({ mode: 'direct' }), INTERCEPTED, 'works'), 'direct');
  assert.equal(await transportsTried(new TransportSelector({ mode: 'websocket' }), 'works', INTERCEPTED), 'websocket');
});

test('falls back after 1.5 s of silence, and the next process does not wait', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const directory = temporaryDirectory(t);
  const first = dial(new TransportSelector({ mode: 'auto', directory }), 'silent', 'works');
  t.mock.timers.tick(1_499);
  assert.deepEqual(first.tried, ['direct']);
  t.mock.timers.tick(1);
  await first.opened;

  const retry = dial(new TransportSelector({ mode: 'auto', directory }), 'silent', 'works');
  t.mock.timers.tick(0);
  await retry.opened;
  assert.deepEqual(retry.tried, ['direct', 'websocket']);
  const third = new TransportSelector({ mode: 'auto', directory });
  assert.equal(await transportsTried(third, 'silent', 'works'), 'websocket');
  assert.deepEqual(third.choice(), {
    transport: 'websocket',
    reason: 'direct TLS failed: the handshake got no response',
  });
});

test('retries direct TLS at growing intervals, never with a ticket, and returns to it', async (t) => {
  t.mock.timers.enable({ apis: ['Date'] });
  const changes: string[] = [];
  const selector = new TransportSelector({ mode: 'auto', onChange: (_, { transport }) => changes.push(transport) });
  assert.equal(await transportsTried(selector, INTERCEPTED, 'works'), 'direct websocket');
  assert.match(selector.choice(ROOT).reason, /not signed by a trusted CA/);
  assert.equal(await transportsTried(selector, INTERCEPTED, 'works', true), 'websocket');
  for (const seconds of [5, 10, 20, 40, 80, 160, 300, 300]) {
    assert.equal(await transportsTried(selector, INTERCEPTED, 'works'), 'direct websocket');
    t.mock.timers.tick(seconds * 1_000 - 1);
    assert.equal(await transportsTried(selector, INTERCEPTED, 'works'), 'websocket');
    t.mock.timers.tick(1);
  }
  assert.equal(await transportsTried(selector, 'works', 'works'), 'direct');
  assert.deepEqual(changes, ['websocket', 'direct']);
});

test('returns to direct TLS as soon as the WebSocket fails', async () => {
  const selector = new TransportSelector({ mode: 'auto' });
  for (let count = 0; count < 2; count += 1) await transportsTried(selector, INTERCEPTED, 'works');
  assert.equal(await transportsTried(selector, 'works', INTERCEPTED), 'websocket direct');
  assert.equal(selector.choice(ROOT).transport, 'direct');
});

test('does not fall back if the address is unreachable', async () => {
  const refused = new ConnectError('tcp', ROOT, 'connection refused');
  assert.equal(await transportsTried(new TransportSelector({ mode: 'auto' }), refused, 'works'), 'direct');
});

test('an agent tolerates one timeout of a root proxy that it has reached directly', async () => {
  const selector = new TransportSelector({ mode: 'auto', toleratesOverload: true });
  const late = new ConnectError('deadline', ROOT, 'no answer');
  await transportsTried(selector, 'works', 'works');
  assert.equal(await transportsTried(selector, late, 'works'), 'direct');
  assert.equal(await transportsTried(selector, late, 'works'), 'direct websocket');
});

test('an attempt that lost the race to a healthy root proxy does not use up that tolerance', async () => {
  const selector = new TransportSelector({ mode: 'auto', toleratesOverload: true });
  const late = new ConnectError('deadline', ROOT, 'no answer');
  await transportsTried(selector, 'works', 'works');
  const frozen = Promise.withResolvers<Socket>();
  const loser = selector.open(ROOT, () => frozen.promise);
  await transportsTried(selector, 'works', 'works');
  frozen.reject(late);
  await assert.rejects(loser, late);
  assert.equal(await transportsTried(selector, late, 'works'), 'direct');
});

test('a root proxy that is down behind a working load balancer does not move other dials to the WebSocket', async () => {
  const selector = new TransportSelector({ mode: 'auto' });
  const closed = toConnectError('tls', ROOT, serverClosedError());
  const tunnel = await dial(selector, 'works', 'works').opened;
  for (let count = 0; count < 3; count += 1)
    assert.equal(await transportsTried(selector, closed, 'works'), 'direct websocket');
  assert.equal(selector.choice(ROOT).transport, 'direct');

  await once(tunnel.destroy(), 'close');
  await transportsTried(selector, closed, 'works');
  assert.equal(selector.choice(ROOT).transport, 'websocket', 'nothing shows any more that direct TLS works');
});

test('reports both causes if the WebSocket was blocked, and otherwise the direct failure', async () => {
  const selector = new TransportSelector({ mode: 'auto' });
  const blocked = new WebSocketConnectError('tls', ROOT, 'the upgrade was removed');
  await assert.rejects(dial(selector, INTERCEPTED, blocked).opened, /trusted CA\), and the upgrade was removed/);
  await assert.rejects(dial(selector, INTERCEPTED, new ConnectError('tls', ROOT, 'closed')).opened, INTERCEPTED);
});

test('a damaged or unwritable file only costs a new discovery', async (t) => {
  const directory = join(temporaryDirectory(t), 'later');
  const early = new TransportSelector({ mode: 'auto', directory });
  await transportsTried(early, INTERCEPTED, 'works');
  mkdirSync(directory);
  await transportsTried(early, INTERCEPTED, 'works', true);
  assert.equal(new TransportSelector({ mode: 'auto', directory }).choice(ROOT).transport, 'websocket');
  for (const text of ['{', 'null', `{"${ROOT}":null}`, `{"${ROOT}":{"cause":1}}`]) {
    writeFileSync(join(directory, 'transport.json'), text);
    assert.equal(await transportsTried(new TransportSelector({ mode: 'auto', directory }), 'works', 'works'), 'direct');
  }
});

test('an agent that meets overload tries the other transport only on every fourth dial', async () => {
  const busy = new ConnectError('tls', ROOT, 'busy', {
    cause: Object.assign(new Error(), { code: 'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR' }),
  });
  for (const [toleratesOverload, hadWorked, expected] of [
    [true, true, '111121112'],
    [true, false, '211121112'],
    [false, true, '222222222'],
  ]) {
    const selector = new TransportSelector({ mode: 'auto', toleratesOverload });
    if (hadWorked) await transportsTried(selector, 'works', 'works');
    let tried = '';
    while (tried.length < 9) tried += (await transportsTried(selector, busy, busy)).split(' ').length;
    assert.equal(tried, expected);
  }
});
