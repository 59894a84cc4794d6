/** Drives Debian's Firefox over WebDriver BiDi. */
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { readTrustedCa } from '@xylem/e2e-kit/trusted-certificate';
import { guardChild, requirePackages } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import type { Tab } from './browser.ts';
import { WAYS, checkHabits } from './check.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-firefox-'));
/** Emits each reply under its ID, and each event under its name. */
const messages = new EventEmitter();
let socket: WebSocket;
let lastId = 0;

async function send(method: string, params: object) {
  socket.send(JSON.stringify({ id: ++lastId, method, params }));
  const [{ error, message, result }] = await once(messages, String(lastId), {
    signal: AbortSignal.timeout(LONG_WAIT_MS),
  });
  if (error !== undefined) throw new Error(`${method}: ${message}`);
  return result;
}

async function startFirefox(t: TestContext): Promise<void> {
  await requirePackages('firefox-esr', 'libnss3-tools');
  const [ca, database] = [join(directory, 'ca.pem'), ['-d', `sql:${directory}`]];
  writeFileSync(ca, await readTrustedCa());
  await programOutput('certutil', ['-N', ...database, '--empty-password']);
  await programOutput('certutil', ['-A', ...database, '-n', 'tests', '-t', 'C,,', '-i', ca]);
  // Firefox sends everything except requests for loopback to this proxy, which forwards nothing.
  const proxy = createServer((client) => client.destroy());
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.after(() => proxy.close());
  const preferences = {
    'network.proxy.type': 1,
    'network.proxy.socks': '127.0.0.1',
    'network.proxy.socks_port': proxy.address().port,
    'network.proxy.socks5_remote_dns': true,
    'network.proxy.allow_hijacking_localhost': false,
    'network.proxy.allow_bypass': false,
    'network.proxy.failover_direct': false,
    'network.dns.disableIPv6': true,
    'network.dns.native_https_query': false,
    'network.trr.mode': 5,
    'network.connectivity-service.enabled': false,
    'dom.confirm_repost.testing.always_accept': true,
  };
  const lines = Object.entries(preferences).map(([name, value]) => `user_pref("${name}", ${JSON.stringify(value)});`);
  writeFileSync(join(directory, 'user.js'), lines.join('\n'));
  const flags = ['--headless', '--remote-debugging-port=0', '--profile', directory, 'about:blank'];
  const firefox = spawn('/usr/bin/firefox-esr', flags, {
    env: { HOME: directory },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  guardChild(firefox);
  t.after(async () => {
    if (firefox.kill()) await once(firefox, 'exit');
    rmSync(directory, { recursive: true, maxRetries: 5 });
  });
  let log = '';
  firefox.stderr.on('data', (data) => (log += data));
  await eventually(() => log, /ws:\S+\n/, LONG_WAIT);
  socket = new WebSocket(`${/ws:\S+/.exec(log)[0]}/session`);
  socket.addEventListener('message', ({ data }) => {
    const message = JSON.parse(data);
    messages.emit(String(message.id ?? message.method), message);
  });
  await once(socket, 'open');
  await send('session.new', { capabilities: {} });
  await send('session.subscribe', { events: ['browsingContext.downloadEnd'] });
}

async function openTab(userContext: string): Promise<Tab> {
  const { context } = await send('browsingContext.create', { type: 'tab', userContext });
  const findFrame = async () =>
    (await send('browsingContext.getTree', { root: context })).contexts[0].children[0].context;
  const toValue = ({ type, value }) => (type === 'array' ? value.map(toValue) : value);
  return {
    goto: (url) => send('browsingContext.navigate', { context, url, wait: 'complete' }),
    evaluate: async (expression, where) => {
      const target = { context: where === 'frame' ? await findFrame() : context };
      const reply = await send('script.evaluate', { expression, target, awaitPromise: true, userActivation: true });
      if (reply.type === 'exception') throw new Error(reply.exceptionDetails.text);
      return toValue(reply.result);
    },
    nextDownload: async () => {
      const [{ params }] = await once(messages, 'browsingContext.downloadEnd');
      return { name: basename(params.filepath), path: params.filepath };
    },
    close: () => send('browsingContext.close', { context }),
  };
}

test('browser habits in Firefox', async (t) => {
  await startFirefox(t);
  await checkHabits(t, WAYS, async () => {
    const { userContext } = await send('browser.createUserContext', {});
    const destinationFolder = mkdtempSync(join(directory, 'downloads-'));
    await send('browser.setDownloadBehavior', { downloadBehavior: { type: 'allowed', destinationFolder } });
    return {
      openTab: () => openTab(userContext),
      deleteCookies: (domain) =>
        send('storage.deleteCookies', { filter: { domain }, partition: { type: 'storageKey', userContext } }),
      close: () => send('browser.removeUserContext', { userContext }),
    };
  });
});
