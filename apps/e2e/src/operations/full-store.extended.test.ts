/** Tests how a full store or disk is reported. Disks are small tmpfs mounts in a private mount namespace. */
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, statfsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { etcdctl, raiseNoSpaceAlarm, startEtcd, startSshd } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import { etcdStoreConfig, Machine, fetchOpsEndpoint } from '@xylem/e2e-kit/machine';
import type { XylemProcess } from '@xylem/e2e-kit/machine';

/** Runs a command with a tmpfs over `directory`. */
function onSmallDisk(directory: string): readonly string[] {
  const script = `mkdir -p -m 700 "$0" && mount -t tmpfs -o size=4m,mode=700 tmpfs "$0" && exec "$@"`;
  return ['unshare', '--map-root-user', '--mount', 'sh', '-c', script, directory];
}

/** Returns the function that frees the space again. */
function fill({ pid }: XylemProcess, directory: string): () => void {
  const filler = `/proc/${pid}/root${directory}/filler`;
  assert.throws(() => writeFileSync(filler, Buffer.alloc(5 * 1024 * 1024, 1)), { code: 'ENOSPC' });
  return () => rmSync(filler);
}

test('with the NOSPACE alarm raised, doctor fails and prints the remedy, while connections and backups work', async (t) => {
  const machine = new Machine(t);
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const dir = join(machine.home, 'server');
  await machine.server(dir, etcdStoreConfig(etcd.endpoint));
  await machine.agent(dir, 'web');
  await machine.waitUntilReachable('web');
  await raiseNoSpaceAlarm(etcd);
  const { input: doctor } = await eventually(() => machine.run(['doctor']), /^1 /, LONG_WAIT);
  assert.match(doctor, /^fail {2}store: .*NOSPACE.*etcdctl defrag --cluster.*etcdctl alarm disarm/m);
  assert.doesNotMatch(doctor, /^ok +store/m);
  assert.equal(await fetchOpsEndpoint(join(dir, 'root-proxy.yaml'), '/readyz'), '200 ok\n');
  await machine.waitUntilReachable('web');
  assert.match(
    await machine.run(['backup', '--unencrypted', '--admin-dir', join(dir, 'admin')]),
    /^0 xylem-r1-\w+\.backup: /,
  );
  await etcdctl(etcd.endpoint, ['defrag', '--cluster']);
  await etcdctl(etcd.endpoint, ['alarm', 'disarm']);
  await eventually(() => machine.run(['doctor']), /^0 /, LONG_WAIT);
});

test('a full disk under the embedded store and the audit file is reported until there is room', async (t) => {
  const machine = new Machine(t);
  const [dir, disk] = [join(machine.home, 'server'), join(machine.home, 'disk')];
  mkdirSync(disk);
  const keys = {
    store: { kind: 'embedded', dataDir: disk },
    audit: { file: join(disk, 'audit') },
  };
  const server = await machine.server(dir, keys, { wrapper: onSmallDisk(disk) });
  await machine.agent(dir, 'web');
  await machine.waitUntilReachable('web');
  const free = fill(server, disk);
  const both = /^fail {2}store: .*store\.db is full; free space.*\nfail {2}audit: .*audit is full; free space/m;
  assert.match((await eventually(() => machine.run(['doctor']), both, LONG_WAIT)).input, /^1 /);
  assert.match(await fetchOpsEndpoint(join(dir, 'registry.yaml'), '/readyz'), /^503 .*store\.db is full/);
  assert.match(
    await fetchOpsEndpoint(join(dir, 'registry.yaml'), '/metrics'),
    /^xylem_store_problem\{cause="disk"\} 1$/m,
  );
  assert.match(server.text(), /store\.unwritable/);
  const invite = ['tokens', 'add', '--leaf', 'berlin', '--admin-dir', join(dir, 'admin')];
  // Either the store or the audit file is the first to fail.
  assert.match(await machine.run(invite), /^69 .*(?:disk is full|no space left)/);
  assert.doesNotMatch(await machine.logIn(), /^0 /);
  await machine.waitUntilReachable('web');
  const doctor = await machine.run(['doctor']);
  assert.match(doctor, /^fail {2}store: .*full/m);
  assert.doesNotMatch(doctor, /start etcd/);
  free();
  await eventually(() => machine.run(['doctor']), /^0 /, LONG_WAIT);
  assert.match(await machine.run(invite), /^0 /);
});

for (const [fault, audit] of [
  ['read-only', 'registry.audit'],
  ['read-only', undefined],
  ['full', 'registry.audit'],
] as const)
  test(`a server on a ${fault} disk, with ${audit ?? 'the default audit file'}, restarts, renews and recovers`, async (t) => {
    const machine = new Machine(t);
    const dir = join(machine.home, 'server');
    const admin = ['--admin-dir', join(dir, 'admin')];
    const keys = { authority: { certificateTtlMs: 10_000 }, audit: { file: audit && join(dir, audit) } };
    let server = await machine.server(dir, keys);
    const agent = await machine.agent(dir, 'web');
    await machine.waitUntilReachable('web');
    await server.stop();

    // The namespace outlives the server's processes.
    const copy = 'cp -a "$0" "$0.old" && mount -t tmpfs -o size=4m,mode=700 tmpfs "$0" && rm -f "$0.old/start-reserve"';
    const script = `${copy} && cp -a "$0.old/." "$0" && echo ready && exec cat`;
    const holder = spawn('unshare', ['--map-root-user', '--mount', 'sh', '-c', script, dir]);
    t.after(() => holder.kill());
    await once(holder.stdout, 'data');
    const enter = ['--target', String(holder.pid), '--user', '--mount', '--preserve-credentials'];
    const [wrapper, mounted] = [['nsenter', ...enter], `/proc/${holder.pid}/root${dir}`];
    const start = () => machine.start(['server', '--dir', dir], { wrapper });
    const remount = (mode: string) => execFileSync('nsenter', [...enter, 'mount', '-o', `remount,bind,${mode}`, dir]);
    const waitForRenewals = async (): Promise<void> => {
      const read = () => readFileSync(join(machine.home, 'web', 'identity.json'), 'utf8');
      const { notAfterMs } = JSON.parse(read());
      await eventually(() => JSON.parse(read()).issuedAtMs > notAfterMs, LONG_WAIT);
      await machine.waitUntilReachable('web');
    };
    if (fault === 'full') {
      server = start();
      await server.until(/more machines/);
      writeFileSync(join(mounted, 'filler'), Buffer.alloc(statfsSync(mounted).bavail * statfsSync(mounted).bsize));
      await waitForRenewals();
      await server.stop('SIGKILL');
      writeFileSync(join(mounted, 'filler'), Buffer.alloc(statfsSync(mounted).bavail * statfsSync(mounted).bsize), {
        flag: 'a',
      });
    } else remount('ro');

    for (const isRestart of fault === 'full' ? [true] : [false, true]) {
      if (isRestart) await server.stop('SIGKILL');
      server = start();
      await server.until(/more machines/);
      await waitForRenewals();
    }
    const report = new RegExp(`^1 [^]*^fail {2}store: .*store.db is ${fault}; free space`, 'm');
    assert.match(await machine.run(['doctor']), report);
    const change = ['users', 'add', 'bob', '--password-file', join(machine.home, 'password'), ...admin];
    assert.match(await machine.run(change, { wrapper }), /^69 .*(?:read-only|full|no space).*repair/s);

    if (fault === 'full') rmSync(join(mounted, 'filler'));
    else remount('rw');
    await eventually(() => machine.run(change, { wrapper }), /^0 /, LONG_WAIT);
    await server.stop();
    const last = start();
    await last.until(/more machines/);
    await waitForRenewals();
    assert.match(await machine.logIn(), /^0 /);
    assert.doesNotMatch(server.text() + last.text() + agent.text(), /rolled back|rivals|renewal_refused/);
  });

test("a server starts on a read-only disk after the local administrator's certificate has expired", async (t) => {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  await (await machine.server(dir, { authority: { userTtlMs: 60_000 } })).stop('SIGTERM');
  const { notAfterMs } = JSON.parse(readFileSync(join(dir, 'admin', 'identity.json'), 'utf8'));
  await eventually(() => Date.now() > notAfterMs + 1_000, LONG_WAIT);
  const script = 'mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@"';
  const wrapper = ['unshare', '--map-root-user', '--mount', 'sh', '-c', script, dir];
  await machine.start(['server', '--dir', dir], { wrapper }).until(/the server is running, but cannot write/);
  await eventually(() => fetchOpsEndpoint(join(dir, 'root-proxy.yaml'), '/readyz'), /^200 /, LONG_WAIT);
  assert.match(await fetchOpsEndpoint(join(dir, 'registry.yaml'), '/readyz'), /^503 .*store\.db is read-only/);
});

test('an agent on a read-only disk keeps renewing, and restarts after the certificate on disk has expired', async (t) => {
  const machine = new Machine(t);
  const [dir, agentDir] = [join(machine.home, 'server'), join(machine.home, 'web')];
  await machine.server(dir, { authority: { certificateTtlMs: 12_000 } });
  assert.equal(await (await machine.agent(dir, 'web', ['--no-start'])).exited, 0);
  const script = 'mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@"';
  const wrapper = ['unshare', '--map-root-user', '--mount', 'sh', '-c', script, agentDir];
  const command = ['leaf-agent', '--config', join(agentDir, 'leaf-agent.yaml'), '--log-level', 'info'];
  for (const unsaved of [/(?:identity\.unsaved[^]*){3}/, /identity\.unsaved.*read-only/]) {
    const agent = machine.start(command, { wrapper });
    await agent.until(unsaved);
    await machine.waitUntilReachable('web');
    await agent.stop('SIGKILL');
  }
  assert.doesNotMatch(readFileSync(join(dir, 'registry.audit'), 'utf8'), /identity\.rivals/);
  await machine.start(command).until(/identity\.renewed/);
  await machine.waitUntilReachable('web');
});

/** Adds the node shell.berlin, whose sessions are recorded. Returns the arguments of `ssh` that reach it. */
async function addRecordedNode(t: TestContext, machine: Machine, dir: string): Promise<readonly string[]> {
  const [sshd, { username }] = [await startSshd(), userInfo()];
  t.after(() => sshd.dispose());
  const policy = `admins: [alice]
rules:
  - { name: all, allow: [alice], sites: [berlin], nodes: ['*'], logins: [${username}] }
  - { name: recorded, record: [alice], sites: [berlin], nodes: [shell] }
`;
  await machine.run(['policy', 'set', machine.secret('policy.yaml', policy), '--admin-dir', join(dir, 'admin')]);
  await machine.agent(dir, 'web', ['--node', `shell:22=${sshd.address}`]);
  await machine.waitUntilReachable('web');
  writeFileSync(join(sshd.directory, 'authorities'), (await machine.run(['ssh-authority', 'shell.berlin'])).slice(2));
  const key = join(machine.home, 'key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  await machine.run(['ssh-keys', 'add', `${key}.pub`, '--password-file', join(machine.home, 'password')]);
  const { listen } = parse(readFileSync(join(dir, 'root-proxy.yaml'), 'utf8')) as { listen: string };
  const options = ['StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'IdentitiesOnly=yes', 'BatchMode=yes'];
  const own = ['-i', key, '-p', listen.split(':')[1] ?? '', `${username}@shell.berlin@127.0.0.1`];
  return ['-F', 'none', '-tt', ...options.flatMap((option) => ['-o', option]), ...own];
}

test('a full disk deletes no recording, and refuses recorded sessions until there is room', async (t) => {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const [disk, config] = [join(dir, 'p1', 'recordings'), join(dir, 'root-proxy.yaml')];
  const server = await machine.server(dir, {}, { wrapper: onSmallDisk(disk) });
  const ssh = await addRecordedNode(t, machine, dir);
  const run = (command: string) => promisify(execFile)('ssh', [...ssh, command]);
  const listRecordings = () => readdirSync(`/proc/${server.pid}/root${disk}`).filter((name) => name.endsWith('.cast'));
  for (const word of ['one', 'two', 'three']) await run(`echo ${word}`);
  const shell = spawn('ssh', [...ssh, 'echo ready; read line; seq 200000']);
  t.after(() => shell.kill());
  let [printed, complaint] = ['', ''];
  shell.stdout.on('data', (chunk: Buffer) => (printed += String(chunk)));
  shell.stderr.on('data', (chunk: Buffer) => (complaint += String(chunk)));
  await eventually(() => printed, /ready/, LONG_WAIT);
  const before = listRecordings();

  const free = fill(server, disk);
  shell.stdin.write('\n');
  await once(shell, 'close');
  assert.deepEqual([listRecordings(), before.length], [before, 4]);
  assert.match(complaint, /recording failed: .*no space left.*free space/);
  const witness = join(machine.home, 'unrecorded');
  await assert.rejects(run(`touch ${witness}`), /cannot record: .*no space left.*free space/);
  assert.deepEqual([listRecordings(), existsSync(witness)], [before, false]);
  assert.match(await machine.run(['doctor']), /^1 [^]*^fail {2}recordings: root proxy p1: .*no space left/m);
  assert.match(await machine.run(['status']), /^fail {2}recordings: root proxy p1: /m);
  assert.match(await fetchOpsEndpoint(config, '/metrics'), /^xylem_recordings_writable 0$/m);
  assert.match(server.text(), /recording\.failed/);
  await machine.waitUntilReachable('web');

  free();
  await eventually(() => fetchOpsEndpoint(config, '/metrics'), /^xylem_recordings_writable 1$/m, LONG_WAIT);
  assert.match((await run('echo again')).stdout, /again/);
  // The rest of the closed session may follow in a file of its own.
  assert.ok(listRecordings().length >= 5);
});
