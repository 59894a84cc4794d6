/** `npm run screens` saves a screenshot of every web UI screen in .xylem/screens, in both themes and two widths. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { addSampleSites, findHostTools, Deployment, LEAVES, REPOSITORY } from '@xylem/harness';
import { captureAccessReport } from './access-report.ts';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { captureDatabase } from './database.ts';
import { captureFailover } from './failover.ts';
import { captureFleet } from './fleet.ts';
import { captureOneMachine } from './one-machine.ts';
import { Pictures } from './pictures.ts';

const OUT = join(REPOSITORY, '.xylem', 'screens');
/** Generated sites fill the list up to this number. */
const SITES = 500;

async function captureDemo(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-screens-'));
  const deployment = await Deployment.prepare({
    directory,
    preferDefaults: false,
    tools: findHostTools(),
  });
  const browser = await openBrowser();
  try {
    await deployment.start();
    // Remove the SSH server's trusted CAs so that the web UI asks for a key.
    writeFileSync(join(directory, 'ssh', 'authorities'), '');
    const page = await browser.newPage();
    await addSampleSites(page, SITES - LEAVES.length);
    const link = await deployment.createSignInLink();
    if (link === undefined) throw new Error('no root proxy serves the web UI');
    await page.goto(new URL('/', link).href);
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    const pictures = new Pictures(page, OUT);
    await pictures.take('sign-in');
    await page.goto('about:blank');
    await page.goto(link);
    await pictures.visit(readFileSync(join(directory, 'ssh', 'user_key'), 'utf8'));
  } finally {
    await browser.close();
    await deployment.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

const PARTS = {
  demo: captureDemo,
  one: () => captureOneMachine(OUT),
  fleet: () => captureFleet(OUT),
  report: () => captureAccessReport(OUT),
  database: () => captureDatabase(OUT),
  failover: captureFailover,
};
const wanted = process.argv.slice(2);
const unknown = wanted.find((name) => !Object.hasOwn(PARTS, name));
if (unknown !== undefined) throw new Error(`unknown part ${unknown}; choose from ${Object.keys(PARTS).join(', ')}`);
mkdirSync(OUT, { recursive: true });
for (const [name, capture] of Object.entries(PARTS)) if (wanted.length === 0 || wanted.includes(name)) await capture();
process.stdout.write(`${OUT}\n`);
