/** A deployment with standing, temporary and requestable access, for the access report. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { EVENT } from '@xylem/service';
import type { Page } from 'playwright-core';
import { JoinedDeployment } from './joined-deployment.ts';

const PASSWORD = 'a long password';
const POLICY = `auditors: [carol]
rules:
  - { name: deployments, allow: [ci], labels: { env: prod }, logins: [deploy] }
  - { name: on-call, allow: [tester], labels: { env: prod }, logins: [deploy, root], requestable: { approvers: [group:leads], maxDuration: 4h } }
  - { name: recorded, record: [everyone], labels: { env: prod } }
admins: [alice]
`;

export interface ReviewedDeployment {
  readonly deployment: JoinedDeployment;
  readonly origin: string;
  /** The ID of the request of `tester`, which `alice` has approved. */
  readonly request: string;
}

export async function startReviewedDeployment(): Promise<ReviewedDeployment> {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
  try {
    await deployment.startRegistry();
    const root = (await deployment.startProxy('p1')).addresses.public;
    return { deployment, origin: `http://${root}`, request: await populate(deployment, root) };
  } catch (error) {
    await deployment.close();
    throw error;
  }
}

async function populate(deployment: JoinedDeployment, root: string): Promise<string> {
  const run = async (args: readonly string[]): Promise<string> => {
    const { status, out, err } = await deployment.xylem(args, PASSWORD);
    assert.equal(status, 0, err);
    return out;
  };
  const password = ['--password-file', '-'];
  await deployment.joinAgent('berlin', 'a1', root);
  await deployment.startAgent('berlin', 'a1', root);
  await deployment.administer('labels', 'set', 'berlin', 'env=prod');
  await deployment.administer('service-accounts', 'add', 'ci');
  await run(['users', 'add', 'carol', ...password, ...deployment.adminFlags]);
  const added = await run(['users', 'add', 'alice', '--group', 'leads', ...password, ...deployment.adminFlags]);
  const alice = ['--root', root, '--identity-dir', join(deployment.directory, 'alice')];
  await run(['login', '--user', 'alice', '--pin', /sha256:[0-9a-f]{64}/.exec(added)?.[0] ?? '', ...password, ...alice]);
  const { recorder } = deployment;
  await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[0], 30_000);
  const terms = ['--for', '20m', '--reason', 'restore <b>orders</b>', '--no-wait'];
  const asked = await run([
    'access',
    'request',
    'echo.berlin',
    ...terms,
    '--root',
    root,
    '--identity-dir',
    deployment.userDir,
  ]);
  const id = /request (\w+)/.exec(asked)?.[1] ?? assert.fail(asked);
  await run(['access', 'approve', id, ...alice]);
  return id;
}

/** Opens a page of the web UI as the auditor. */
export async function signInAsAuditor(page: Page, url: string): Promise<void> {
  await page.goto(url);
  await page.getByLabel('Name').fill('carol');
  await page.getByLabel('Password').fill(PASSWORD);
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'carol Account' }).waitFor();
}
