/** Runs the table of browser habits directly and through Xylem. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { createSecureServer } from 'node:http2';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import type { TestContext } from 'node:test';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { freeAddress } from '@xylem/testkit';
import type { Profile, Tab } from './browser.ts';
import { WebSocketServer } from 'ws';
import { startAppSiteAt } from '../app-site.ts';
import type { AppSite } from '../app-site.ts';
import { serveHabits } from './app.ts';
import { HABITS, HOSTS, follow, readText } from './table.ts';
import type { Host, Visit, Way } from './table.ts';

const DOMAINS = {
  direct: 'direct.localhost',
  'sign-in': 'apps.localhost',
  link: 'apps.localhost',
  public: 'public.localhost',
};
export const WAYS = Object.keys(DOMAINS) as readonly Way[];
const ELSEWHERE = 'elsewhere.localhost';
const SIGN_IN = `(async () => {
  for (const [selector, text] of [['[autocomplete^=username]', 'tester'], ['[type=password]', 'a long password']]) {
    Object.assign(document.querySelector(selector), { value: text }).dispatchEvent(new Event('input'));
    await new Promise((resolve) => setTimeout(resolve));
  }
  document.forms[0].requestSubmit();
})()`;
const PROTOCOL = "performance.getEntriesByType('navigation')[0].nextHopProtocol";
const INSTALL_WORKER = `new Promise((resolve, reject) => {
  navigator.serviceWorker.oncontrollerchange = () => resolve();
  navigator.serviceWorker.register('/worker.js').catch(reject);
})`;

export async function checkHabits(
  t: TestContext,
  ways: readonly Way[],
  createProfile: () => Promise<Profile>,
): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-habits-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const hosts = [ELSEWHERE, ...new Set(Object.values(DOMAINS).map((domain) => `*.${domain}`))];
  const { cert, key } = await writeTrustedCertificate(directory, ['127.0.0.1', ...hosts]);
  const site = await startAppSiteAt(await freeAddress(), {}, [await listen(t, createServer())], {}, { cert, key });
  t.after(() => site.deployment.close());
  const direct = await listen(
    t,
    createSecureServer({ cert: readFileSync(cert), key: readFileSync(key), allowHTTP1: true }),
  );
  const links = await addHosts(site);
  for (const way of ways) {
    const profile = await createProfile();
    const url: Visit['url'] = (host, path = '/') =>
      `https://${host}.${DOMAINS[way]}:${way === 'direct' ? direct : site.port}${path}`;
    const enter = (host: Host, isFirst: boolean): Promise<void> =>
      inTab(profile, async (page) => {
        await follow(page, (way === 'link' && links.get(host)) || url(host));
        if (isFirst && way === 'sign-in' && host === 'app')
          await readText(page, /Password/).then(() => page.evaluate(SIGN_IN));
        await readText(page, /Save/);
        if (!isFirst) return;
        assert.equal(await page.evaluate(PROTOCOL), 'h2');
        if (host === 'worker') await page.evaluate(INSTALL_WORKER);
      });
    for (const host of HOSTS) await enter(host, true);
    const visit: Omit<Visit, 'page'> = {
      way,
      url,
      elsewhere: `https://${ELSEWHERE}:${direct}/`,
      expire: (host) => profile.deleteCookies(`${host}.${DOMAINS[way]}`),
      reopenLink: async (host) => (way === 'link' ? enter(host, false) : undefined),
    };
    const page = await profile.openTab();
    for (const [name, { run, expected, protection }] of Object.entries(HABITS))
      await t.test(`${way}: ${name}`, async () => {
        await page.goto(url('app'));
        assert.equal(await page.evaluate(PROTOCOL), 'h2');
        assert.deepEqual(await run({ ...visit, page }), protection?.[way] ?? expected);
      });
    await profile.close();
  }
}

async function inTab(profile: Profile, use: (page: Tab) => Promise<void>): Promise<void> {
  const page = await profile.openTab();
  await use(page);
  await page.close();
}

async function listen(t: TestContext, server: Server): Promise<number> {
  const sockets = new WebSocketServer({ noServer: true });
  server
    .on('request', serveHabits)
    .on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) =>
      sockets.handleUpgrade(request, socket, head, (open) => open.on('message', (data) => open.send(data))),
    );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** Adds each host as an app and as a public host, and returns the apps' share links. */
async function addHosts({ xylem, port }: AppSite): Promise<ReadonlyMap<Host, string | undefined>> {
  const origin = `https://app.apps.localhost:${port}`;
  const exceptions = ` --embed-origin ${origin} --cors-origin ${origin} --cookie-domain apps.localhost`;
  const links = new Map<Host, string | undefined>();
  // The browsers cannot resolve this host, which must not keep them from signing in to `app`.
  await xylem(`apps add absent.test app.berlin:80 --embed-origin ${origin}`);
  for (const host of HOSTS) {
    await xylem(`apps add ${host}.apps.localhost app.berlin:80${host === 'open' ? exceptions : ''}`);
    await xylem(`publish ${host}.public.localhost:app.berlin:80`);
    links.set(host, /https:\S+#\S+/.exec(await xylem(`apps share ${host}.apps.localhost --for 7d`))?.[0]);
  }
  return links;
}
