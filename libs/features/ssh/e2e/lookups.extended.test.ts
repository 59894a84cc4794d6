import assert from 'node:assert/strict';
import { globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCountingRelay } from '@xylem/e2e-kit/counting-relay';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { createWorkstation } from './workstation.ts';

/** A script or function that shows in V8's coverage report once a process has loaded the library. */
const LIBRARIES = { commander: '"parseAsync"', yaml: '"parseDocument"', zod: '"$constructor"', tls: '"node:tls"' };
const REPEATS = 6;

test('the background client looks up nodes for other commands', async (suite) => {
  const { run, home, root, deployment, close } = await createWorkstation();
  let connections = 0;
  const relay = await startCountingRelay(root, () => (connections += 1));
  suite.after(() => close().finally(() => relay.close()));
  const listLibraries = async (command: string): Promise<string[]> => {
    const directory = join(home, 'coverage');
    rmSync(directory, { recursive: true, force: true });
    assert.equal(await run(`NODE_V8_COVERAGE=${directory} ${command} >/dev/null; echo $?`), '0');
    const report = globSync(`${directory}/*`).map((file) => readFileSync(file, 'utf8'));
    return Object.keys(LIBRARIES).filter((name) => report.join().includes(LIBRARIES[name]));
  };
  const lists = 'xylem ls; xylem ls --json berlin; xylem ls oslo';
  await run(`sed -i 's/${root}/${relay.address}/' .config/xylem/client.yaml`);
  const listedAlone = await run(lists);
  assert.deepEqual(await listLibraries('xylem ls'), Object.keys(LIBRARIES));
  await run('xylem ssh web true; xylem ssh web true');

  await suite.test('xylem ls prints the same, and updates the name cache', async () => {
    assert.equal(await run(lists), listedAlone);
    assert.match(await run('rm .config/xylem/nodes; xylem ls >/dev/null; cat .config/xylem/nodes'), /^web\.berlin$/m);
  });

  for (const [command, expected] of [
    ['xylem ls', []],
    ['xylem --profile default ls berlin --json', []],
    ['xylem ssh web true', []],
    ['xylem ls --requestable', ['commander', 'yaml', 'zod']],
    ['XYLEM_TIMEOUT_MS=9000 xylem ls', ['commander', 'yaml', 'zod']],
    ['NO_PROXY=example.com xylem ls', ['commander', 'yaml', 'zod']],
  ])
    await suite.test(
      `${command as string} loads ${expected.join(', ') || 'no library'}, and reuses a connection`,
      async () => {
        assert.deepEqual(await listLibraries(command), expected);
        const before = connections;
        await run(`for _ in $(seq ${REPEATS}); do ${command as string}; done`);
        // The background client also opens a few connections for lanes, and to measure paths.
        assert.ok(connections - before < REPEATS, `${connections - before} connections`);
      },
    );

  await suite.test('a missing profile and faulty settings are reported', async () => {
    assert.match(await run('XYLEM_PROFILE=staging xylem ls'), /there is no profile "staging"/);
    const script = 'cd .config/xylem; echo "timeoutMs: soon" >>client.yaml; xylem ls; sed -i /soon/d client.yaml';
    assert.match(await run(script), /^xylem: .*timeoutMs/s);
  });

  await suite.test('a saved plan is not used once a second site has a node of that name', async () => {
    assert.equal(await run('xylem ssh db true; xylem ssh db echo reached'), 'reached');
    await deployment.joinAgent('oslo', 'a1', root);
    await deployment.startAgent('oslo', 'a1', root, { nodes: [{ name: 'db', port: 22, address: '127.0.0.1:1' }] });
    await eventually(() => run('xylem ls oslo'), /db\.oslo/);
    assert.match(await run('xylem ssh db echo reached'), /^xylem: the node name db is ambiguous[^\n]*$/);
  });

  await suite.test('a background client of 0.8 does not break a command', async () => {
    const old = (await shippedReleaseCommand(findRelease('0.8'))).join(' ');
    await run(`xylem down; ${old} up`);
    assert.match(await run('xylem ls; xylem ssh web true; xylem ssh web echo reached'), /^NODE.*db\.oslo.*\nreached$/s);
    await run('xylem down; xylem ssh web true; xylem ls');
  });

  await suite.test("another user's login, a revocation and a logout take effect at once", async () => {
    await deployment.administer('users', 'add', 'bob', '--password-file', `${deployment.userDir}.password`);
    assert.match(await run('log-in --user bob; xylem ls'), /^NODE +PORTS\nweb\.berlin +22$/);
    await deployment.administer('users', 'disable', 'bob');
    assert.match(await run('xylem ls'), /^xylem: .*revoked/);
    assert.match(await run('log-in; xylem ls >/dev/null; xylem logout >/dev/null 2>&1; xylem ls'), /not logged in/);
  });
});
