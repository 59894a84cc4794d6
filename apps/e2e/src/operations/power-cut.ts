/** Cuts the power of a deployment under load, and checks that everything that it had acknowledged is still there. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { readSiteLog } from '@xylem/agent/owner/log';
import { readIdentityDirectory } from '@xylem/pki';
import type { PostgresServer } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { PowerCutLoad } from './power-cut-load.ts';
import { startSite, waitForTunnel } from './power-cut-site.ts';
import type { PowerCutSite } from './power-cut-site.ts';

/** A line of the site log is durable after about a second. The rest allows for a busy machine. */
const SITE_LOG_MS = 4_000;

/** @param seed Chooses how long the load runs before and after a second site joins and closes. */
export async function testPowerCut(t: TestContext, seed: number, postgres?: PostgresServer): Promise<void> {
  const site = await startSite(t, postgres);
  const { deployment, disk, root, asUser } = site;
  const [berlin, paris] = [deployment.agentDirectory('berlin', 'a1'), deployment.agentDirectory('paris', 'a1')];
  const readIdentities = (): readonly string[] =>
    [berlin, paris, deployment.adminDir, deployment.userDir, join(deployment.directory, 'p1')].map(
      (directory) => readIdentityDirectory(directory).material.cert,
    );
  await eventually(async () => (await asUser('ssh', 'web.berlin', 'echo finished-session')).status === 0);
  await eventually(() => readSiteLog(berlin).entries.some(({ event }) => event === 'ended'));
  const [logged, logSettled] = [readSiteLog(berlin).entries, delay(SITE_LOG_MS)];
  const load = new PowerCutLoad(site, postgres);
  let identities: readonly string[];
  try {
    const lists = [load.tokens, load.output, load.commands, ...(postgres ? [load.statements] : [])];
    await eventually(() => load.failures.length > 0 || lists.every(({ length }) => length > 0));
    const random = hash('sha256', String(seed), 'buffer');
    await delay(random.readUInt8(0) * 8);
    await Promise.all([deployment.joinAgent('paris', 'a1', root), logSettled]);
    identities = readIdentities();
    const closed = await deployment.xylem(['site', 'close', '--dir', paris]);
    assert.equal(closed.status, 0, closed.err);
    await delay(random.readUInt8(1));
  } finally {
    const off = deployment.powerOff();
    load.stop();
    await off;
  }
  assert.deepEqual(load.failures, []);
  await disk.cutPower();

  await t.test('identities are unchanged', () => assert.deepEqual(readIdentities(), identities));
  await t.test('the site log has its lines', () => {
    assert.deepEqual(readSiteLog(berlin).entries.slice(0, logged.length), logged);
  });
  await t.test('every service starts, and serves the old login', async () => {
    for (const name of ['r1', 'p1', 'berlin/a1']) deployment.restart(name);
    await waitForTunnel(deployment, 'berlin');
    await eventually(async () => (await asUser('ssh', 'web.berlin', 'true')).status === 0);
  });
  await t.test('the new site starts, and is closed', async () => {
    copyFileSync(join(paris, 'leaf-agent.yaml'), `${paris}.yaml`);
    deployment.startFromFile('paris/a1', 'leaf-agent');
    await waitForTunnel(deployment, 'paris');
    const { status, err } = await asUser('connect', `echo.paris:${deployment.echoAddress.split(':')[1]}`);
    assert.notEqual(status, 0);
    assert.match(err, /closed by its owner/);
  });
  await checkRecords(t, site, load);
}

async function checkRecords(t: TestContext, { deployment, asUser }: PowerCutSite, load: PowerCutLoad): Promise<void> {
  const list = async (...args: readonly string[]): Promise<string> =>
    (await asUser('recordings', ...args, '--csv')).out;
  const findId = (csv: string): string => /\d{8}T\d{6}-\w{8}/.exec(csv)?.[0] ?? assert.fail('no recording is listed');
  await t.test('the store has every write', async () => {
    assertIncludesAll((await deployment.administer('tokens', 'ls', '--json')).out, load.tokens);
  });
  await t.test('the audit files have every event, and verify', async () => {
    const pathOf = (service: string): string => join(deployment.directory, `${service}.audit`);
    assertIncludesAll(readFileSync(pathOf('r1'), 'utf8'), load.tokens);
    assert.match(readFileSync(pathOf('p1'), 'utf8'), /dial\.closed/);
    for (const service of ['r1', 'p1']) {
      const { status, out, err } = await deployment.xylem(['audit', 'verify', pathOf(service)]);
      assert.equal(status, 0, out + err);
    }
  });
  await t.test('a finished recording verifies, and every command that ran is recorded', async () => {
    assert.match(
      (await asUser('recordings', 'show', findId(await list('search', 'finished-session')))).out,
      /^verified/m,
    );
    assertIncludesAll(await list('search', 'echo marker'), load.commands);
  });
  await t.test('an open recording has every segment, and its end is reported as lost', async () => {
    const { out, err } = await asUser('recordings', 'export', load.recordingId);
    assertIncludesAll(out, load.output);
    assert.match(err, /^unfinished: The end of this recording is lost/);
  });
  if (load.statements.length === 0) return;
  await t.test('the agent completes the database recording from its journal', async () => {
    const id = findId(await list('ls', '--node', 'shop'));
    const shown = await eventually(async () => {
      const { status, out } = await asUser('recordings', 'show', id);
      return status === 0 && out;
    });
    assertIncludesAll(shown, load.statements);
  });
}

function assertIncludesAll(text: string, markers: readonly string[]): void {
  const lost = markers.filter((marker) => !text.includes(marker));
  assert.equal(lost.length, 0, `${lost.length} of ${markers.length} are lost, starting with ${lost[0]}`);
}
