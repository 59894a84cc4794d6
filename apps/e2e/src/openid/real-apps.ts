/** Unmodified apps behind Xylem that use its OpenID provider, and a Chromium that signs in to them. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { readTrustedCa, writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { findDownload, freeAddress, guardChild, waitForExit } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import type { Browser, Page } from 'playwright-core';
import { startAppSiteAt } from '../web/app-site.ts';
import type { AppSite } from '../web/app-site.ts';
import { fetchThrough } from './relying-party.ts';
import type { ClientSettings } from './relying-party.ts';

const ONLY_LOOPBACK = 'MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE *.localhost, EXCLUDE 127.0.0.1';
const PATIENTLY = { retryErrors: true, intervalMs: 500 };

/** A deployment at `localhost`, with a certificate that its apps trust. The app `git` is at `git.localhost`. */
export class OpenIdSite {
  readonly site: AppSite;
  /** Holds the apps' files. Every account can read it, because Apache gives up root. */
  readonly directory: string;
  readonly #browser: Browser;
  readonly #ports: ReadonlyMap<string, number>;
  readonly #children: ChildProcess[] = [];

  private constructor(site: AppSite, directory: string, browser: Browser, ports: ReadonlyMap<string, number>) {
    [this.site, this.directory, this.#browser, this.#ports] = [site, directory, browser, ports];
  }

  /** Adds the apps, open to the group `family`, without starting them. `keys` are for the registry. */
  static async start(root: string, apps: readonly string[], keys: object = {}): Promise<OpenIdSite> {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-openid-'));
    chmodSync(directory, 0o755);
    const hosts = ['localhost', ...apps.map((app) => `${app}.localhost`)];
    const web = await writeTrustedCertificate(directory, hosts);
    writeFileSync(join(directory, 'ca.pem'), await readTrustedCa());
    const ports = new Map<string, number>();
    for (const app of apps) ports.set(app, Number((await freeAddress()).split(':')[1]));
    const registry = { root: root.replace('127.0.0.1', 'localhost'), ...keys };
    const site = await startAppSiteAt(root, registry, [...ports.values()], {}, web);
    for (const [index, app] of apps.entries())
      await site.xylem(`apps add ${app}.localhost app.berlin:${80 + index} --open-to group:family`);
    return new OpenIdSite(site, directory, await openBrowser([`--host-resolver-rules=${ONLY_LOOPBACK}`]), ports);
  }

  get certificateFile(): string {
    return join(this.directory, 'ca.pem');
  }

  /** Returns an app's origin, or the web UI's. */
  origin(app?: string): string {
    return `https://${app === undefined ? '' : `${app}.`}localhost:${this.site.port}`;
  }

  /** Returns the loopback port on which an app must listen. */
  port(app: string): number {
    return this.#ports.get(app) ?? assert.fail(`there is no app ${app}`);
  }

  async addClient(app: string, redirect: string): Promise<ClientSettings> {
    const command = ['apps', 'openid', 'add', `${app}.localhost`, '--redirect', redirect, '--json'];
    return JSON.parse((await this.site.deployment.administer(...command)).out) as ClientSettings;
  }

  /** Adds a user with an email address, who has not logged in. */
  async addUser(name: string, ...groups: readonly string[]): Promise<void> {
    const { deployment } = this.site;
    const flags = ['--password-file', join(deployment.directory, 'tester.password'), '--email', `${name}@example.com`];
    await deployment.administer('users', 'add', name, ...flags, ...groups.flatMap((group) => ['--group', group]));
  }

  /** Opens a URL in a new browser profile. */
  async open(url: string): Promise<Page> {
    const page = await (await this.#browser.newContext()).newPage();
    page.setDefaultTimeout(WAIT_MS);
    await page.goto(url, { waitUntil: 'commit' });
    return page;
  }

  /** Runs a program of an app to its end. */
  async run(program: string, args: readonly string[]): Promise<void> {
    await promisify(execFile)(program, args, { env: this.#environment(), cwd: this.directory, timeout: WAIT_MS });
  }

  /** Starts an app's server, and waits until it answers. */
  async serve(app: string, program: string, args: readonly string[], env: object = {}): Promise<void> {
    const child = spawn(program, args, { env: { ...this.#environment(), ...env }, cwd: this.directory });
    guardChild(child);
    this.#children.push(child);
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (bytes: Buffer) => (output = (output + String(bytes)).slice(-4_000)));
    const answers = async (): Promise<boolean> => {
      assert.equal(child.exitCode, null, `${program} exited: ${output}`);
      return fetch(`http://127.0.0.1:${this.port(app)}/`, { redirect: 'manual' }).then(Boolean, () => false);
    };
    await eventually(`${app} to start`, answers, { intervalMs: 250 });
  }

  /** Follows the manual's steps for a stolen CA, and asserts that no earlier signing key is published afterwards. */
  async distrustCa(): Promise<void> {
    const { deployment, port } = this.site;
    const listKeys = async (): Promise<string[]> => {
      const response = await fetchThrough(`127.0.0.1:${port}`, `${this.origin()}/openid/keys`);
      return ((await response.json()) as { keys: { kid: string }[] }).keys.map(({ kid }) => kid);
    };
    const readTrust = (directory: string): string => readFileSync(join(directory, 'ca.pem'), 'utf8');
    const holders = [deployment.adminDir, join(deployment.directory, 'p1'), deployment.agentDirectory('berlin', 'a1')];
    const step = async (...args: readonly string[]): Promise<void> => {
      const before = readTrust(deployment.adminDir);
      await deployment.administer('ca', ...args, '--force');
      await eventually('the services to renew', () => holders.every((each) => readTrust(each) !== before), PATIENTLY);
    };
    const [stolenKey] = await listKeys();
    const { out } = await deployment.administer('ca', 'status', '--json');
    const [stolenRoot] = (JSON.parse(out) as { roots: [{ fingerprint: string }] }).roots;
    await step('rotate');
    await step('rotate');
    await step('distrust', stolenRoot.fingerprint);
    const keys = await eventually('the signing keys', listKeys, PATIENTLY);
    assert.deepEqual([keys.length, keys.includes(stolenKey ?? '')], [1, false]);
  }

  async close(): Promise<void> {
    for (const child of this.#children) child.kill();
    await Promise.all([this.#browser.close(), ...this.#children.map(waitForExit)]);
    await this.site.deployment.close();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #environment(): NodeJS.ProcessEnv {
    const trust = { SSL_CERT_FILE: this.certificateFile };
    return { PATH: process.env['PATH'], HOME: this.directory, USER: userInfo().username, ...trust };
  }
}

export const GITEA_CALLBACK = '/user/oauth2/xylem/callback';

/** Starts Gitea as the app `git`. The members of the group `ops` become its administrators. */
export async function startGitea(apps: OpenIdSite, { issuer, clientId, clientSecret }: ClientSettings): Promise<void> {
  const program = join(await findDownload('conda:gitea=1.25'), 'gitea');
  const file = join(apps.directory, 'app.ini');
  writeFileSync(
    file,
    `I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true\nWORK_PATH = ${apps.directory}
[server]\nROOT_URL = ${apps.origin('git')}/\nHTTP_ADDR = 127.0.0.1\nHTTP_PORT = ${apps.port('git')}
DISABLE_SSH = true\nOFFLINE_MODE = true
[oauth2_client]\nENABLE_AUTO_REGISTRATION = true\nUPDATE_AVATAR = false
[database]\nDB_TYPE = sqlite3\n[security]\nINSTALL_LOCK = true\n[cron.update_checker]\nENABLED = false
[picture]\nDISABLE_GRAVATAR = true\nENABLE_FEDERATED_AVATAR = false\n[federation]\nENABLED = false\n`,
  );
  const source = `--name xylem --provider openidConnect --key ${clientId} --secret=${clientSecret}
    --auto-discover-url ${issuer}/.well-known/openid-configuration --group-claim-name groups --admin-group ops`;
  await apps.run(program, ['migrate', '--config', file]);
  await apps.run(program, ['admin', 'auth', 'add-oauth', '--config', file, ...source.split(/\s+/)]);
  await apps.serve('git', program, ['web', '--config', file]);
}

/** Presses Gitea's button for Xylem, and returns the account that its settings show. */
export async function enterGitea(apps: OpenIdSite, page: Page): Promise<object> {
  await page.getByRole('link', { name: 'Sign in with xylem' }).click();
  await page.waitForURL(`${apps.origin('git')}/user/settings`);
  return {
    user: await page.locator('#username').inputValue(),
    email: await page.locator('#signed-user-email').innerText(),
    isAdmin: (await page.locator('a[href="/-/admin"]').count()) > 0,
  };
}

/** Starts oauth2-proxy as an app. Its page at `/oauth2/userinfo` shows the account. */
export async function startOauth2Proxy(apps: OpenIdSite, app: string, ...flags: readonly string[]): Promise<void> {
  const program = join(await findDownload('conda:oauth2-proxy=7'), 'oauth2-proxy');
  const { issuer, clientId, clientSecret, redirectUris } = await apps.addClient(app, '/oauth2/callback');
  const settings = `--provider=oidc --oidc-issuer-url=${issuer} --client-id=${clientId} --redirect-url=${redirectUris[0]}
    --email-domain=* --http-address=127.0.0.1:${apps.port(app)} --upstream=static://200`;
  await apps.serve(app, program, [...settings.split(/\s+/), ...flags], {
    OAUTH2_PROXY_CLIENT_SECRET: clientSecret,
    OAUTH2_PROXY_COOKIE_SECRET: randomBytes(16).toString('hex'),
  });
}

/** The path that makes oauth2-proxy sign the user in, and then show the account. */
export const OAUTH2_PROXY_START = '/oauth2/start?rd=/oauth2/userinfo';

export async function readOauth2Proxy(page: Page): Promise<object> {
  await page.waitForURL(({ pathname }) => pathname === '/oauth2/userinfo');
  const { preferredUsername, email, groups } = JSON.parse(await page.locator('pre').innerText()) as Record<
    string,
    unknown
  >;
  return { user: preferredUsername, email, groups };
}
