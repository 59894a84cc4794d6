/** Tests the audit log of a server on a nearly full disk, and searches in one whose oldest files have been deleted. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, renameSync, statfsSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { chainLine } from '@xylem/audit';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { Machine } from '@xylem/e2e-kit/machine';
import { openPage } from '@xylem/e2e-kit/pages';
import { freeAddress } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse } from 'yaml';

const VISITS = 3_000;

async function visit(port: number): Promise<string> {
  const socket = connect(port, '127.0.0.1').setEncoding('utf8');
  let text = '';
  socket.on('data', (chunk: string) => (text += chunk)).on('error', () => undefined);
  await new Promise((resolve) => socket.once('close', resolve));
  return text;
}

test('with 3 MiB free, users can log in and be disabled after 3,000 visits to a published port', async (t) => {
  const machine = new Machine(t);
  const [dir, disk] = [join(machine.home, 'server'), join(machine.home, 'disk')];
  const script = `mkdir -p -m 700 "$0" && mount -t tmpfs -o size=200m,mode=700 tmpfs "$0" && exec "$@"`;
  const wrapper = ['unshare', '--map-root-user', '--mount', 'sh', '-c', script, disk];
  const keys = { store: { kind: 'embedded', dataDir: disk }, audit: { file: join(disk, 'registry.audit') } };
  const server = await machine.server(dir, keys, { wrapper, proxyKeys: { audit: { file: join(disk, 'p1.audit') } } });
  const mounted = `/proc/${server.pid}/root${disk}`;
  const admin = ['--admin-dir', join(dir, 'admin')];
  await machine.agent(dir, 'web');
  await machine.waitUntilReachable('web');
  const port = Number((await freeAddress()).split(':').at(-1));
  const policy = `admins: [alice]\nrules: [{ name: all, allow: [alice], sites: ['*'], nodes: ['*'], publish: [${port}] }]`;
  assert.match(await machine.run(['policy', 'set', machine.secret('policy.yaml', policy), ...admin]), /^0 /);
  assert.match(await machine.run(['users', 'add', 'bob', '--password-file', 'password', ...admin]), /^0 /);
  assert.match(await machine.run(['publish', `${port}:web.berlin:${machine.nodePort}`]), /^0 /);
  await eventually(() => visit(port), /^hello$/, LONG_WAIT);
  await eventually(() => machine.run(['audit', '--json']), /"path":"published-port".*"visitor":true/, LONG_WAIT);
  assert.doesNotMatch(await machine.run(['doctor']), /audit space/);

  const { bavail, bsize } = statfsSync(mounted);
  writeFileSync(join(mounted, 'filler'), Buffer.alloc(bavail * bsize - 3 * 1024 * 1024));
  const warnings = /^(?=.*\nwarn +audit space: registry r1: )(?=.*\nwarn +audit space: root proxy p1: .* MiB free)0 /s;
  await eventually(() => machine.run(['doctor']), warnings, LONG_WAIT);
  for (let sent = 0; sent < VISITS; sent += 10)
    assert.deepEqual(new Set(await Promise.all(Array.from({ length: 10 }, () => visit(port)))), new Set(['hello']));

  assert.match(await machine.logIn(), /^0 /);
  assert.match(await machine.run(['users', 'disable', 'bob']), /^0 /);
  const countVisits = (): number =>
    [...readFileSync(join(mounted, 'p1.audit'), 'utf8').matchAll(/"dial\.allowed":(\d+)/g)]
      .map(([, count]) => Number(count))
      .reduce((sum, count) => sum + count, 0);
  await eventually('the totals include every visit', () => countVisits() === VISITS, LONG_WAIT);
  assert.match(await machine.run(['audit']), /logged visitors only as totals .* the disk is low on space/);
});

test('a server starts with its audit files on a read-only disk, and reports that', async (t) => {
  const machine = new Machine(t);
  const [dir, disk] = [join(machine.home, 'server'), join(machine.home, 'disk')];
  mkdirSync(disk);
  const script = 'mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@"';
  const wrapper = ['unshare', '--map-root-user', '--mount', 'sh', '-c', script, disk];
  const server = await machine.server(
    dir,
    { audit: {} },
    { wrapper, proxyKeys: { audit: { file: join(disk, 'p1') } } },
  );
  await machine.agent(dir, 'web');
  await machine.waitUntilReachable('web');
  assert.match(await machine.run(['doctor']), /^fail +audit: root proxy p1: cannot write its audit file/m);
  await server.stop();

  // A directory in its place keeps the registry from opening its default file.
  const file = join(dir, 'registry-r1.audit');
  renameSync(file, `${file}-moved`);
  mkdirSync(file);
  await machine.start(['server', '--dir', dir], { wrapper }).until(/audit\.failed/);
  await eventually(() => machine.logIn(), /^0 /, LONG_WAIT);
  await machine.waitUntilReachable('web');
  assert.match(await machine.run(['doctor']), /^warn +audit space: registry r1: cannot open the audit file/m);
  assert.ok(existsSync(`${file}.incomplete`));
});

test('without audit settings, a restore keeps a user disabled', async (t) => {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const admin = ['--admin-dir', join(dir, 'admin')];
  const server = await machine.server(dir, { audit: {} }, { proxyKeys: { audit: {} } });
  assert.match(await machine.run(['users', 'add', 'bob', '--password-file', 'password', ...admin]), /^0 /);
  assert.match(await machine.run(['backup', 'saved', '--unencrypted', ...admin]), /^0 /);
  assert.match(await machine.run(['users', 'disable', 'bob', ...admin]), /^0 /);
  assert.match(await machine.run(['audit', '--require-complete']), /^0 .*bob/s);
  await server.stop();
  const report = await machine.run(['restore', 'saved', '--config', join(dir, 'registry.yaml'), '--force']);
  assert.match(report, /^0 .*registry-r1\.audit: registry r1.*user\/bob: /s);
  assert.doesNotMatch(report, /incomplete|no audit log/);
  assert.ok(existsSync(join(dir, 'p1', 'root-proxy-p1.audit')));
});

test('a search of a deleted period is incomplete, and one of a retained period is not', async (t) => {
  const machine = new Machine(t);
  const [dir, file] = [join(machine.home, 'server'), join(machine.home, 'p1.audit')];
  const event = { time: '2026-03-02T12:00:00.000Z', service: 'root-proxy', instance: 'p1', kind: 'dial.denied' };
  const json = JSON.stringify({ ...event, actor: 'user/old', subject: 'web.berlin:22', outcome: 'denied' });
  writeFileSync(`${file}.1772452800000`, `${chainLine({ sequence: 500, chain: '0'.repeat(64) }, json).text}\n`);
  await machine.server(dir, {}, { proxyKeys: { audit: { file } } });
  const search = (since: string, until: string, ...flags: readonly string[]): Promise<string> =>
    machine.run(['audit', '--since', `${since}T00:00Z`, '--until', `${until}T00:00Z`, ...flags]);
  assert.equal(await search('2026-03-03', '2026-03-04'), '0 no matching audit events\n');
  assert.match(await search('2026-03-02', '2026-03-03'), /^69 .*old was denied access/s);
  assert.match(await search('2026-03-02', '2026-03-03', '--allow-partial'), /^0 .*old was denied access/s);
  for (const flags of [[], ['--sessions'], ['--json']]) {
    const output = await search('2026-02-01', '2026-02-02', ...flags);
    assert.match(output, /^69 .*p1 lacks its events from before 2026-03-02.*the search is incomplete/s);
    assert.doesNotMatch(output, /no matching/);
  }
  const ask = (afterMs: number) => machine.run(['api', 'GET', `/v1/audit-events?user=none&afterMs=${afterMs}`]);
  assert.match(await ask(1), /"isComplete": ?false/);
  assert.match(await ask(Date.now()), /"isComplete": ?true/);

  const browser = await openBrowser();
  t.after(() => browser.close());
  const page = await openPage(browser, []);
  page.setDefaultTimeout(60_000);
  const { root } = parse(readFileSync(join(dir, 'registry.yaml'), 'utf8'));
  await page.goto(`http://${root}/audit?since=2026-02-01&until=2026-02-02`);
  await page.getByLabel('Name').fill('alice');
  await page.getByLabel('Password').fill('a long enough password');
  await page.keyboard.press('Enter');
  await page.getByText('The search is incomplete').waitFor();
  await page.goto(`http://${root}/audit?since=2026-03-05&until=2026-03-06`);
  await page.getByText('No events found').waitFor();
  await page.goto(`http://${root}/audit?user=old`);
  await page.getByText('was denied access to').waitFor();
});
