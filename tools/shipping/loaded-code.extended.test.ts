/** Loaded code costs a command time and an agent memory. If a limit is exceeded, find the use that loads the module. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';

import { bundleProgram } from './bundle.ts';

/** Each process adds a line with the chunks that it has loaded. */
const OBSERVER = `process.on('exit', () => require('fs').appendFileSync(__dirname + '/loaded',
  Object.keys(require.cache).map((path) => path.slice(__dirname.length + 1)) + '\\n'));
require('./main.js');`;
const POLICY = `rules: [{ name: all, allow: [tester], sites: ['*'], nodes: ['*'], logins: [${userInfo().username}] }]`;
let deployment, sshd, agent, program, directory;

before(async () => {
  program = await bundleProgram(join(import.meta.dirname, '../..'));
  [deployment, sshd] = [
    await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY }),
    await startSshd(),
  ];
  directory = join(deployment.directory, 'program');
  mkdirSync(directory);
  for (const [name, text] of [...program, ['xylem.js', OBSERVER]]) writeFileSync(join(directory, name), text);
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  await deployment.joinAgent('berlin', 'a1', root);
  const [pin] = /sha256:\w+/.exec(readFileSync(join(deployment.userDir, 'client.yaml'), 'utf8'));
  await deployment.xylem(
    ['login', '--root', root, '--pin', pin, '--user', 'tester', '--password-file', '-'],
    'a long password',
  );
  deployment.program = [process.execPath, join(directory, 'xylem.js')];
  agent = await deployment.startAgent('berlin', 'a1', root, {
    nodes: [{ name: 'web', port: 22, address: sshd.address }],
  });
  await deployment.recorder.until('a tunnel', () => deployment.recorder.events(EVENT.claimRecorded)[0], 60_000);
  writeFileSync(join(sshd.directory, 'authorities'), await run('ssh-authority web.berlin'));
  await run('ssh web.berlin true');
});
after(() => run('down').then(() => Promise.all([deployment.close(), sshd.dispose()])));

async function run(command: string): Promise<string> {
  const { status, out, err } = await deployment.xylem(command.split(' '));
  assert.equal(status, 0, err);
  return out;
}

async function assertLoads(t, action: () => Promise<unknown>, maxKilobytes: number, absent: readonly string[]) {
  writeFileSync(join(directory, 'loaded'), '');
  await action();
  const processes = readFileSync(join(directory, 'loaded'), 'utf8').trim().split('\n');
  assert.equal(processes.length, 1, 'xylem starts once');
  const chunks = processes[0].split(',').flatMap((name) => program.get(name) ?? []);
  const listSources = (texts) => texts.map((text) => text.slice(3, text.indexOf('\n'))).join('\n');
  const [loaded, all] = [listSources(chunks), listSources([...program.values()])];
  for (const part of absent) assert.deepEqual([part, all.includes(part), loaded.includes(part)], [part, true, false]);
  const kilobytes = Math.round(chunks.join('').length / 1_000);
  t.diagnostic(`${kilobytes} kB in ${chunks.length} chunks`);
  assert.ok(kilobytes < maxKilobytes, `${kilobytes} kB:\n${loaded}`);
}

for (const [command, maxKilobytes, absent] of [
  ['--version', 20, ['commander']],
  ['profiles ls', 900, ['grpc-js', 'wire/', 'commands/users']],
  ['ls', 2_200, ['commands/users', 'client/src/dial/dialler']],
  ['ssh -S none web.berlin true', 1_600, ['grpc-js', 'commands/users', 'kubectl']],
  ['ssh-prepare --installed web.berlin.xylem.internal:22', 1_200, ['grpc-js', 'wire/']],
  ['connect echo.berlin:7', 1_500, ['grpc-js', 'commands/users']],
  ['whoami', 2_800, ['apps/root-proxy', 'apps/web']],
] as const)
  test(`xylem ${command} loads only what it runs`, (t) => assertLoads(t, () => run(command), maxKilobytes, absent));

test('beside the resident process, commands open no TLS connection of their own', async (t) => {
  const ls = async () => assert.match(await run('ls'), /web\.berlin/);
  await run('ssh web.berlin true');
  for (const action of [ls, () => run('ssh -S none web.berlin true')])
    await assertLoads(t, action, 1_500, ['grpc-js', 'mutual-tls']);
});

test('with a saved plan, xylem ssh loads no parser', async (t) => {
  const ssh = () => run('ssh web.berlin true');
  await ssh();
  await assertLoads(t, ssh, 150, ['commander', 'node_modules/yaml', 'node_modules/zod']);
});

test('an agent loads no feature that it does not use', (t) =>
  assertLoads(t, () => agent.stop(60_000), 3_000, [
    ...['node_modules/ssh2', 'src/mysql', 'src/postgres', 'agent/service-discovery'],
    ...['upgrade/upgrader', 'upgrade/supervisor', 'apps/registry', 'apps/web'],
  ]));
