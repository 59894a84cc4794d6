/** Captures the administration screens, first of an empty deployment and then of one with 200 machines. */
import { addSampleServers } from '@xylem/harness';
import { upgrade, UpgradeService } from '@xylem/wire/upgrade';
import type { Page } from 'playwright-core';
import {
  populateSmallFleet,
  publishEcho,
  requireFreshSignIn,
  signInAs,
  startSmallFleet,
  PASSWORD,
} from '@xylem/e2e-kit/small-fleet';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { Pictures } from './pictures.ts';

const GENERATED_MACHINES = 197;
/** By name of the picture: the path, and a text that appears once the screen has loaded. */
type Screens = Readonly<Record<string, readonly [path: string, text: string]>>;

const EMPTY: Screens = {
  'overview-empty': ['/overview', 'has no second factor'],
  'workloads-empty': ['/administration/workloads', 'No workload rules yet.'],
  apps: ['/apps', 'Add an app'],
  'published-empty': ['/published', 'Nothing is published'],
};
const POPULATED: Screens = {
  overview: ['/overview', 'upgrade has failed'],
  machines: ['/administration/members', 'Devices waiting for approval'],
  tokens: ['/administration/tokens', 'Needs approval'],
  upgrades: ['/administration/upgrades', 'Rolled back'],
  groups: ['/groups', 'Approves requests'],
  group: ['/groups/developers', 'May request'],
  'user-page': ['/users/dana', 'May request'],
  published: ['/published', 'echo.stg-db'],
  workloads: ['/administration/workloads', 'acme/shop'],
};

export async function captureFleet(directory: string): Promise<void> {
  const fleet = await startSmallFleet();
  const browser = await openBrowser();
  try {
    const page = await browser.newPage();
    const pictures = new Pictures(page, directory);
    const origin = `http://${fleet.root}`;
    const visit = async (screens: Screens): Promise<void> => {
      for (const [name, [path, text]] of Object.entries(screens)) {
        await page.goto(origin + path);
        await page.getByText(text).first().waitFor();
        await pictures.take(name);
      }
    };
    await signInAs(page, origin, 'tester');
    await visit(EMPTY);
    await populateSmallFleet(fleet);
    await publishEcho(fleet);
    await addSampleServers(page, GENERATED_MACHINES);
    await addSampleUpgrade(page);
    await visit(POPULATED);
    await page.getByRole('button', { name: 'Create an API key' }).click();
    await page.getByRole('textbox', { name: 'Service account' }).fill('ci');
    await pictures.take('command');
    await visit({ fleet: ['/', 'at 200 sites'] });
    await captureBulkAction(page, (name) => pictures.take(name));
    await page.route('**/rpc/**', (route) => route.abort());
    await visit({
      'overview-error': ['/overview', 'could not run'],
      'workloads-error': ['/administration/workloads', 'workload-rules ls'],
    });
  } finally {
    await browser.close();
    await fleet.deployment.close();
  }
}

/** Answers for the generated machines as if an upgrade were half done. */
async function addSampleUpgrade(page: Page): Promise<void> {
  const states = new Map([
    [1, { phase: 'rolled-back', detail: 'version 0.4.1 did not connect within 2m' }],
    [2, { phase: 'downloading', detail: '40%' }],
    [4, { phase: 'restarting', detail: '' }],
  ]);
  await page.route(`**${UpgradeService.describeAgents.path}`, (route) => {
    const names = upgrade.DescribeAgentsRequest.decode(route.request().postDataBuffer() ?? Buffer.alloc(0)).agents;
    const agents = names.map((agent) => {
      const index = Number(/\d+$/.exec(agent)?.[0] ?? 0);
      return { agent, version: index < 70 ? '0.4.0' : '0.4.1', status: states.get(index) ?? {} };
    });
    const response = upgrade.DescribeAgentsResponse.fromPartial({ agents });
    return route.fulfill({ body: UpgradeService.describeAgents.responseSerialize(response) });
  });
}

/** Labels two machines, of which one refuses, after a fresh sign-in. */
async function captureBulkAction(page: Page, take: (name: string) => Promise<void>): Promise<void> {
  const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
  for (const site of ['stg-cache', 'stg-db']) {
    await page.getByRole('searchbox').fill(site);
    await page.getByLabel(`Select ${site}`, { exact: true }).check();
  }
  await page.getByRole('searchbox').fill('stg');
  await take('fleet-selected');
  await press('Edit labels');
  await page.getByLabel('Labels to set').fill('env=prod');
  await press('Apply');
  await page.locator('dialog .danger[aria-disabled=false]').waitFor();
  await take('confirm-labels');
  await press('Cancel');
  await page.getByLabel('Labels to set').fill('tier=backend');
  await take('bulk-labels');
  await requireFreshSignIn(page, 'UpdateLabels');
  await press('Apply');
  await page.getByLabel('Password of tester').fill(PASSWORD);
  await take('fresh-sign-in');
  await press('Sign in');
  await page.getByRole('button', { name: 'Retry 1 site' }).waitFor();
  await take('bulk-results');
}
