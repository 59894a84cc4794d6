import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import { openResourceBench } from '../../testing/resource-bench.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import { embedded } from '../../testing/world.ts';

const RULES = `rules: [{ name: all, allow: [alice], sites: [home], nodes: ['web:80'], publish: ['*.test'] }]\n`;
const POLICY = `${RULES}apps: { wiki.test: 'web.home:80' }\n`;
const USER = '---\nkind: User\nname: alice\n';
const publication = (host) => `---\nkind: Publication\nname: ${host}\nuser: alice\nto: web.home:80\n`;

const set = (registry, state, host = '') => registry.call(AdminService.setHttp2, { state, host });
async function read(registry) {
  const { setting } = await registry.call(AdminService.getHttp2, {});
  return [setting.isEnabled, ...setting.hosts.map(({ host, isEnabled }) => `${host}=${isEnabled}`)].join(' ');
}

test('a setting outlives changes to the policy, and ends with its host', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(`${POLICY}${USER}${publication('blog.test')}${publication('tls.test')}passthrough: true\n`);
  for (const [state, host, expected] of [
    ['off', 'Wiki.test', 'true wiki.test=false'],
    ['default', 'wiki.test', 'true'],
    ['off', 'blog.test', 'true blog.test=false'],
    ['off', '', 'false blog.test=false'],
    ['on', 'wiki.test', 'false blog.test=false wiki.test=true'],
  ]) {
    await set(bench, state, host);
    assert.equal(await read(bench), expected);
  }
  for (const [state, host, error] of [
    ['', '', /must be on or off/],
    ['default', '', /together with a host/],
    ['off', 'other.test', /there is no app or published host other.test/],
    ['off', 'tls.test', /uses TLS passthrough/],
  ])
    await assert.rejects(set(bench, state, host), error);

  await bench.apply(RULES);
  await eventually(() => read(bench), /^false blog.test=false$/);
  await bench.call(AdminService.removeUser, { name: 'alice' });
  await eventually(() => read(bench), /^false$/);
});

test('a new deployment has HTTP/2, a backup keeps the setting, and a restore lists a later change', async (t) => {
  const bench = await openRestoreBench(t, { name: 'embedded', open: embedded });
  assert.equal(await read(bench.r1), 'true');
  await bench.r1.call(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false });
  await set(bench.r1, 'off');
  const backup = await bench.r1.takeBackup();
  for (const state of ['off', 'on']) await set(bench.r2, state, 'wiki.test');
  await bench.stop();
  const restored = await bench.restore(backup, [bench.logs]);
  assert.equal(await read(restored), 'false');
  assert.deepEqual(
    restored.report.lost.map(({ command }) => command),
    ['xylem apps http2 on wiki.test'],
  );
});
