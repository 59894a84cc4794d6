import assert from 'node:assert/strict';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const POLICY = `
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }
  - { name: no-wiki, deny: [user:tester], apps: [wiki.example] }
apps:
  wiki.example: echo.previous:7
  closed.example: { upstream: 'echo.previous:8', exclusive: true }
`;
const AGENTS = { ancient: '0.6', previous: '0.8', away: '0.8' };

test('doctor names what an upgrade from 0.8 would cut off, and afterwards the agents that are behind', async (t) => {
  const released = await shippedReleaseCommand(findRelease('0.8'));
  const keys = { backup: { dir: '' } };
  const site = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: POLICY,
    isAudited: true,
    registry: { keys, env: {} },
  });
  t.after(() => site.close());
  keys.backup.dir = join(site.directory, 'elsewhere');
  site.program = released;
  const registry = await site.startRegistry();
  symlinkSync(join(site.directory, 'r1.yaml'), join(site.adminDir, '..', 'registry.yaml'));
  const proxy = await site.startProxy('p1');
  const root = proxy.addresses.public;
  const run = (...args: string[]) => site.xylem([...args, ...site.adminFlags, '--root', root]);
  const stop = (name: string) => site.services.findLast((each) => each.name === name).stop(WAIT_MS);
  for (const [name, release] of Object.entries(AGENTS)) {
    site.program = released;
    const token = await site.token('--site', name);
    site.program = await shippedReleaseCommand(findRelease(release));
    await site.joinAgent(name, 'a1', root, token);
    await site.startAgent(name, 'a1', root);
  }
  site.program = released;
  await eventually(async () => (await run('machines', 'ls')).out.match(/ online .* echo/g)?.length === 3);
  await stop('away/a1');

  site.program = xylemCommand();
  const before = await run('doctor', '--upgrade');
  assert.equal(before.status, 1, before.err);
  const failures = before.out.match(/^fail .*/gm) ?? [];
  const expected = [
    /backup: .*elsewhere is outside the data directory/,
    /agents: .*: ancient\/a1; install a later release/,
    /agents: .* is unknown: away\/a1; /,
    /apps: .*: wiki\.example; .* --exclusive$/,
    /app rules: .*: echo\.previous:7 \(rule no-wiki\); /,
  ];
  assert.equal(failures.length, expected.length, before.out);
  expected.forEach((line, index) => assert.match(failures[index], line));
  assert.match(before.out, /^warn {2}retention: .*: p1; /m);

  await proxy.service.stop(WAIT_MS);
  await registry.stop(WAIT_MS);
  await site.startRegistry();
  const warning = await eventually(() => site.recorder.events(EVENT.agentsUnsupported, 'r1')[0]);
  assert.match(JSON.stringify(warning), /no ordinary user: ancient\/a1;/);
  site.startFromFile('p1', 'root-proxy');
  await eventually(() => site.recorder.events(EVENT.claimRecorded, 'previous/a1').length > 1);
  await eventually(() => site.recorder.events(EVENT.claimRecorded, 'ancient/a1').length > 1);
  await stop('previous/a1');
  await eventually(async () => /^previous\/a1 +offline for .* 0\.8\.0 /m.test((await run('machines', 'ls')).out));
  const shown = JSON.parse((await run('machines', 'show', 'previous', '--json')).out);
  assert.deepEqual([shown.version, shown.installation.installedVersion], ['0.8.0', '0.8.0']);
  assert.ok(shown.installation.capabilities.includes('app-rules'));
  const after = await site.xylem(['doctor', '--identity-dir', site.adminDir, '--root', root]);
  assert.match(after.out, /^fail {2}versions: older than 0\.7\.0, .*: ancient\/a1; /m);
  assert.ok(after.out.includes(`warn  versions: older than ${VERSION}: previous/a1; `), after.out);

  // The entries with versions stay readable after a rollback.
  await stop('r1');
  site.program = released;
  await site.startRegistry();
  assert.match((await run('machines', 'ls')).out, /^previous\/a1 +offline for .* echo/m);
});

test('doctor --upgrade fails for a server below the support window', async (t) => {
  const site = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, isAudited: true });
  t.after(() => site.close());
  site.program = await shippedReleaseCommand(findRelease('0.7'));
  await site.startRegistry();
  const { addresses } = await site.startProxy('p1');
  site.program = xylemCommand();
  const { status, out, err } = await site.xylem([
    'doctor',
    '--upgrade',
    ...site.adminFlags,
    '--root',
    addresses.public,
  ]);
  assert.match(out, /^fail {2}servers: .*: root proxy p1 or registry r1; .*upgrade to 0\.8\.0/m, out + err);
  assert.equal(status, 1);
});
