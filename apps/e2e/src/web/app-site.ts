/** A deployment whose administrator adds web apps, with the node `app.berlin`. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { EVENT } from '@xylem/service';
import { freeAddress } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';

export const APP_POLICY = `# Who runs this place
admins: [tester]
rules:
  - { name: all, allow: [tester], sites: ['*'], nodes: ['*'], publish: ['*.localhost', '*.test'] } # everything
`;

export interface AppSite {
  readonly deployment: JoinedDeployment;
  readonly port: number;
  readonly agent: Awaited<ReturnType<JoinedDeployment['startAgent']>>;
  readonly restartProxy: () => Promise<void>;
  /** Restarts the registry, so that new logins last this long. */
  readonly shortenLogins: (userTtlMs: number) => Promise<void>;
  /** Runs `xylem` as the administrator, and resolves with its output and errors. */
  readonly xylem: (line: string, status?: number) => Promise<string>;
  /** Adds a user with the given options of `users add`, and resolves with an access token. */
  readonly addUser: (name: string, ...flags: readonly string[]) => Promise<string>;
  /** Opens an app in a new browser profile, by signing in or with a new share link. */
  readonly enter: (browser: Browser, host: string, by: 'sign-in' | 'link', user?: string) => Promise<Page>;
}

/** @param ports The local ports behind ports 80, 81 and so on of the node. */
export async function startAppSite(...ports: readonly number[]): Promise<AppSite> {
  return startAppSiteAt(await freeAddress(), {}, ports);
}

/**
 * Like `startAppSite`, with the root proxy's address and further keys for the registry and the agent. `web` replaces the
 * certificate that browsers trust.
 */
export async function startAppSiteAt(
  root: string,
  keys: object,
  ports: readonly number[],
  agentKeys: object = {},
  web?: object,
): Promise<AppSite> {
  const port = Number(root.split(':')[1]);
  const registry = { keys: { root, ...keys }, env: {} };
  const deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: APP_POLICY,
    isAudited: true,
    registry,
  });
  const service = await deployment.startRegistry();
  const shortenLogins: AppSite['shortenLogins'] = async (userTtlMs) => {
    service.kill('SIGTERM');
    await service.exited;
    Object.assign(registry.keys, { authority: { certificateTtlMs: 3_600_000, userTtlMs } });
    await deployment.startRegistry();
  };
  const certificate = web ?? (await writeTrustedCertificate(deployment.directory));
  let proxy = await deployment.startProxy('p1', root, certificate);
  const restartProxy: AppSite['restartProxy'] = async () => {
    proxy.service.kill('SIGTERM');
    await proxy.service.exited;
    proxy = await deployment.startProxy('p1', root, certificate);
  };
  await deployment.joinAgent('berlin', 'a1', root);
  const nodes = [
    { name: 'app', ports: ports.map((local, index) => ({ port: 80 + index, address: `127.0.0.1:${local}` })) },
  ];
  const agent = await deployment.startAgent('berlin', 'a1', root, { keys: { nodes, ...agentKeys } });
  await deployment.recorder.until('a tunnel', () => deployment.recorder.events(EVENT.claimRecorded)[0], 120_000);
  const xylem: AppSite['xylem'] = async (line, expected = 0) => {
    const { status, out, err } = await deployment.xylem([
      ...line.split(' '),
      '--root',
      root,
      '--identity-dir',
      deployment.userDir,
    ]);
    assert.equal(status, expected, `${line}: ${out}${err}`);
    return out + err;
  };
  const enter: AppSite['enter'] = async (browser, host, by, user = 'tester') => {
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    const origin = `https://${host}:${port}`;
    const link = by === 'link' ? /https:\S+#\S+/.exec(await xylem(`apps share ${host} --for 7d`))?.[0] : undefined;
    await page.goto(link ?? origin, { waitUntil: 'commit' });
    if (by === 'sign-in') await signIn(page, user);
    await page.waitForURL((url) => url.origin === origin && !url.pathname.startsWith('/.xylem/'));
    return page;
  };
  const addUser: AppSite['addUser'] = async (name, ...flags) => {
    const password = ['--password-file', join(deployment.directory, 'tester.password')];
    const { out } = await deployment.administer('users', 'add', name, ...password, ...flags);
    const directory = join(deployment.directory, name);
    const where = ['--root', root, '--pin', /sha256:\w+/.exec(out)?.[0] ?? '', '--identity-dir', directory];
    const { status, err } = await deployment.xylem(['login', '--user', name, ...password, ...where]);
    assert.equal(status, 0, err);
    return readFileSync(join(directory, 'access-token'), 'utf8').trim();
  };
  return { deployment, port, agent, restartProxy, shortenLogins, xylem, addUser, enter };
}

export async function signIn(page: Page, user: string): Promise<void> {
  await page.locator('[autocomplete^=username]').fill(user);
  await page.locator('[type=password]').fill('a long password');
  await page.keyboard.press('Enter');
}
