/** A deployment with something to show on every administration screen. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { ECHO_PORT } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { freeAddress } from '@xylem/testkit';
import type { Page } from 'playwright-core';
import { JoinedDeployment } from './joined-deployment.ts';

/** The password of every user. `tester` is the administrator, `bob` approves requests and `dana` is a developer. */
export const PASSWORD = 'a long password';
const POLICY = `admins: [tester, erin@example.com]
rules:
  - { name: operations, allow: [tester], sites: ['*'], nodes: ['*'], publish: ['20000-20100', '*.apps.example'] }
  - { name: staging, allow: ['group:developers', 'group:deploy'], sites: ['stg-*'], nodes: ['*'], logins: [deploy] }
  - name: production
    allow: ['group:developers']
    labels: { env: prod }
    nodes: ['*:22']
    requestable: { approvers: ['group:leads'], maxDuration: 1h }
  - { name: recorded, record: [everyone], labels: { env: prod }, nodes: ['*:22'] }
`;

export interface SmallFleet {
  readonly deployment: JoinedDeployment;
  /** The address of the web UI, as host:port. */
  readonly root: string;
}

/** Starts a deployment without machines. `keysFor` returns more keys for the registry's configuration. */
export async function startSmallFleet(keysFor = (root: string): object => ({ root })): Promise<SmallFleet> {
  const root = await freeAddress();
  const registry = { keys: keysFor(root), env: {} };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
  try {
    await deployment.startRegistry();
    await deployment.startProxy('p1', root);
    return { deployment, root };
  } catch (error) {
    await deployment.close();
    throw error;
  }
}

/** Adds the machine stg-db, the offline stg-web and stg-cache, the waiting device shop-till, and users and workloads. */
export async function populateSmallFleet({ deployment, root }: SmallFleet): Promise<void> {
  const run = (command: string) => deployment.administer(...command.split(' '));
  const fleetToken = await deployment.token(
    ...'--uses 50 --require-approval --site shop-{hostname} --label env=shop'.split(' '),
  );
  const directory = join(deployment.directory, 'till');
  // The command runs until the device is approved or denied, or the deployment is closed.
  void deployment.xylem(
    ['join', '--root', root, '--name', 'till', '--dir', directory, '--node', 'web=127.0.0.1:80', '--no-start'],
    fleetToken,
  );
  for (const name of ['stg-db', 'stg-web', 'stg-cache']) await deployment.joinAgent(name, name, root);
  await deployment.startAgent('stg-db', 'stg-db', root);
  for (const [user, group] of Object.entries({ bob: 'leads', dana: 'developers' })) {
    const command = ['users', 'add', user, '--group', group, '--password-file', '-', ...deployment.adminFlags];
    const added = await deployment.xylem(command, PASSWORD);
    assert.deepEqual([added.status, /warning/.test(added.err)], [0, false], added.err);
  }
  await run('labels set echo.stg-db tier=data');
  await run('service-accounts add ci --group deploy');
  await run('api-keys add ci --ttl 5d');
  await run(
    'workload-rules add shop --issuer https://127.0.0.1:1 --audience xylem --claim repository=acme/shop --service-account ci',
  );
  const { recorder } = deployment;
  await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, 'stg-db/stg-db')[0], 30_000);
}

/** Publishes the echo node of stg-db as the administrator, on a port and under a host name with keys. */
export async function publishEcho({ deployment, root }: SmallFleet): Promise<void> {
  const flags = ['--root', root, '--identity-dir', deployment.userDir];
  for (const place of ['20001', '--key github ci.apps.example', '--key phone ci.apps.example']) {
    const { status, err } = await deployment.xylem([
      ...`publish ${place}:echo.stg-db:${ECHO_PORT}`.split(' '),
      ...flags,
    ]);
    assert.equal(status, 0, err);
  }
}

export async function signInAs(page: Page, url: string, user: string): Promise<void> {
  await page.goto(url);
  await page.getByLabel('Name').fill(user);
  await page.getByLabel('Password').fill(PASSWORD);
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: `${user} Account` }).waitFor();
}

/** Makes the registry appear to refuse a method until the user has signed in again, as it does after 15 minutes. */
export async function requireFreshSignIn(page: Page, method: string): Promise<void> {
  let isFresh = false;
  page.context().on('response', (response) => {
    const isSignIn = response.url().endsWith('/api/sign-in') && response.ok();
    // A browser that presents its stored pass keeps its old login.
    if (isSignIn && response.request().postData()?.includes('"pass"') === false) isFresh = true;
  });
  await page.route(`**/*AdminService/${method}`, (route) =>
    isFresh ? route.fallback() : route.fulfill({ status: 401, json: { error: 'Sign in again to make this change.' } }),
  );
}
