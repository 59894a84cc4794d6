/** Backup under write load, loss of the machine, and restore on an empty one, with real processes. */
import assert from 'node:assert/strict';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { startEtcd } from '@xylem/testkit';
import { memoryTlsSource, readIdentityMetadata, readIdentityDirectory } from '@xylem/pki';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { admin, AdminService } from '@xylem/wire/admin';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { onTerminal } from '@xylem/e2e-kit/pseudo-terminal';
import { parseDocument } from 'yaml';
import { etcdStoreConfig, Machine, setConfigKeys } from '@xylem/e2e-kit/machine';

const SHORT_CERTIFICATES = { authority: { certificateTtlMs: 30_000 } };

/** Adds users `load-1`, `load-2` and so on while `work` runs. Resolves with the number added before it started. */
async function underWriteLoad(dir: string, work: () => Promise<void>): Promise<number> {
  const channel = new GrpcChannel({
    address: String(parseDocument(readFileSync(join(dir, 'registry.yaml'), 'utf8')).get('listen')),
    tls: memoryTlsSource(readIdentityDirectory(join(dir, 'admin')).material),
    serverName: 'registry.xylem.internal',
  });
  const state = { added: 0, isDone: false };
  const add = async (): Promise<void> => {
    const request = admin.PutUserRequest.fromPartial({ name: `load-${state.added + 1}` });
    await channel.unary(AdminService.putUser, request, 30_000);
    state.added += 1;
  };
  while (state.added < 20) await add();
  const before = state.added;
  const load = async (): Promise<void> => {
    while (!state.isDone) await add();
  };
  await Promise.all([load(), work().finally(() => (state.isDone = true))]).finally(() => channel.close());
  assert.ok(state.added > before, 'there were writes during the backup');
  return before;
}

/** Checks that the restored users are a gapless prefix of those that `underWriteLoad` added. */
async function assertConsistent(machine: Machine, dir: string, atLeast: number): Promise<void> {
  const listed = await machine.run(['users', 'ls', '--admin-dir', join(dir, 'admin')]);
  const numbers = [...listed.matchAll(/^load-(\d+) /gm)].map(([, n]) => Number(n));
  assert.ok(numbers.length >= atLeast, listed);
  assert.equal(Math.max(...numbers), numbers.length);
}

async function readRevision(machine: Machine): Promise<bigint> {
  const status = await machine.run(['status', '--json']);
  return BigInt(/"revision": ?"?(\d+)/.exec(status)?.[1] ?? assert.fail(status));
}

async function waitForRenewal(machine: Machine, name: string): Promise<void> {
  const file = join(machine.home, name, 'leaf-agent.yaml');
  const directory = String(parseDocument(readFileSync(file, 'utf8')).getIn(['identity', 'dir']));
  const before = readIdentityMetadata(directory)?.generation ?? assert.fail(directory);
  await eventually(() => (readIdentityMetadata(directory)?.generation ?? 0) > before, LONG_WAIT);
}

/** The server has backed itself up, and no backup leaves its directory unencrypted. */
async function checkProtection(machine: Machine, dir: string): Promise<void> {
  const scheduled = join(dir, 'backups', readdirSync(join(dir, 'backups')).toSorted()[0]);
  const check = ['restore', '--check', '--dir', dir];
  assert.match(await machine.run([...check, scheduled]), /^0 .*valid backup/);
  const out = join(machine.home, 'out');
  mkdirSync(out);
  const backup = ['backup', '--admin-dir', join(dir, 'admin')];
  assert.match(await machine.run([...backup, out]), /^2 .*--recipient.*--passphrase-file.*--unencrypted/);
  assert.deepEqual(readdirSync(out), []);
  const identity = await generateIdentity();
  assert.match(await machine.run([...backup, out, '--recipient', await identityToRecipient(identity)]), /^0 /);
  const key = ['--identity', machine.secret('key.txt', identity)];
  assert.match(await machine.run([...check, ...key, join(out, readdirSync(out)[0])]), /^0 .*\.age: valid backup/);
  const typed = () => 'correct horse\r';
  const words = [...machine.program, ...backup, out];
  const asked = await onTerminal(words, machine.home, [/passphrase: /, typed], [/confirm passphrase: /, typed]);
  assert.match(asked, /\.backup\.age: backup of/);
}

test('xylem server is restored on an empty machine, and no agent has to enrol again', async (t) => {
  const machine = new Machine(t);
  const [lost, fresh, file] = [
    join(machine.home, 'lost'),
    join(machine.home, 'new place'),
    join(machine.home, 'b.age'),
  ];
  const server = await machine.server(lost, SHORT_CERTIFICATES);
  await machine.agent(lost, 'early');
  await machine.waitUntilReachable('early');
  const passphrase = ['--passphrase-file', machine.secret('passphrase', 'correct horse\n')];
  const backup = ['backup', file, '--admin-dir', join(lost, 'admin'), ...passphrase];
  const added = await underWriteLoad(lost, async () =>
    assert.match(await machine.run(backup), /^0 .*b\.age: backup of xylem\.internal/),
  );
  assert.equal(statSync(file).mode & 0o777, 0o600);
  await checkProtection(machine, lost);
  assert.match(await machine.run(backup), /^2 .*already exists/);
  assert.match(readFileSync(join(lost, 'registry.audit'), 'utf8'), /backup\.created.*user\/admin@r1/);
  await machine.agent(lost, 'late');
  await machine.waitUntilReachable('late');
  const revision = await readRevision(machine);
  assert.match(await machine.run(['restore', file, '--dir', lost, '--force', ...passphrase]), /^1 .*is in use; stop/);
  assert.match(await machine.run(['users', 'rm', 'load-1', '--admin-dir', join(lost, 'admin')]), /^0 /);
  await server.stop('SIGKILL');
  const check = ['restore', file, '--check', '--dir', lost, ...passphrase];
  assert.match(await machine.run(check), /^0 .*registry\.audit: registry r1.*would withdraw:.*user\/load-1: removed/s);
  assert.match(await machine.run([...check, '--no-replay']), /^0 .*UNDECIDED.*no audit log was read/s);
  assert.match(await machine.run([...check, '--audit-log', fresh]), /^2 .*cannot read audit logs from/);
  rmSync(lost, { recursive: true });

  const restore = ['restore', file, '--dir', fresh];
  assert.match(await machine.run(restore), /^2 .*is encrypted; provide its passphrase/);
  assert.match(
    await machine.run([...restore, ...passphrase]),
    /^2 .*no registry's audit log.*--audit-log PATH.*--no-replay/,
  );
  assert.match(
    await machine.run([...restore, ...passphrase, '--no-replay']),
    /^69 .*restored the backup.*everyone must log in again/s,
  );
  await machine.start(['server', '--dir', fresh]).until(/more machines/);
  await eventually(() => machine.run(['ls']), /^77 .*a backup was restored; log in again: xylem login/, LONG_WAIT);
  assert.match(await machine.logIn(), /^0 /);
  await Promise.all([
    machine.waitUntilReachable('early'),
    machine.waitUntilReachable('late'),
    waitForRenewal(machine, 'early'),
    waitForRenewal(machine, 'late'),
  ]);
  assert.ok((await readRevision(machine)) > revision);
  await assertConsistent(machine, fresh, added);
  assert.match(readFileSync(join(fresh, 'registry.audit'), 'utf8'), /backup\.restored/);
  assert.ok(!existsSync(lost));
});

test('a registry is restored into an empty etcd while its root proxy and agent keep running', async (t) => {
  const machine = new Machine(t);
  const [first, second] = await Promise.all([startEtcd(), startEtcd()]);
  t.after(() => Promise.all([first.dispose(), second.dispose()]));
  const [lost, fresh, file] = [join(machine.home, 'lost'), join(machine.home, 'new'), join(machine.home, 'backup')];
  await (await machine.server(lost, { ...etcdStoreConfig(first.endpoint), ...SHORT_CERTIFICATES })).stop();
  // The root proxy moves to a machine of its own.
  const proxyConfig = join(machine.home, 'root-proxy.yaml');
  renameSync(join(lost, 'root-proxy.yaml'), proxyConfig);
  renameSync(join(lost, 'p1'), join(machine.home, 'p1'));
  setConfigKeys(proxyConfig, { identity: { dir: join(machine.home, 'p1') }, audit: {} });
  const registry = machine.start(['registry', '--config', join(lost, 'registry.yaml'), '--log-level', 'info']);
  await registry.until(/service\.started/);
  machine.start(['root-proxy', '--config', proxyConfig]);
  await machine.agent(lost, 'early');
  await machine.waitUntilReachable('early');
  const backup = ['backup', '--unencrypted', file, '--admin-dir', join(lost, 'admin')];
  const added = await underWriteLoad(lost, async () => assert.match(await machine.run(backup), /^0 .*backup of/s));
  // The restored policy has a lower version than the one that root proxy and agent know.
  const policy = machine.secret('policy.yaml', 'admins: [alice]\nrules: []\n');
  assert.match(await machine.run(['policy', 'set', policy, '--admin-dir', join(lost, 'admin')]), /^0 /);
  const revision = await readRevision(machine);
  assert.match(
    await machine.run(['restore', file, '--config', join(lost, 'registry.yaml')]),
    /^1 .*already contains a deployment/,
  );
  await Promise.all([registry.stop('SIGKILL'), first.kill()]);

  setConfigKeys(join(lost, 'registry.yaml'), etcdStoreConfig(second.endpoint));
  assert.match(
    await machine.run(['registry', '--config', join(lost, 'registry.yaml')]),
    /^1 .*refusing to create a new CA/s,
  );
  const config = join(fresh, 'registry.yaml');
  mkdirSync(fresh);
  copyFileSync(join(lost, 'registry.yaml'), config);
  rmSync(lost, { recursive: true });
  setConfigKeys(config, { dataDir: fresh, audit: {} });
  writeFileSync(`${file}.cut`, readFileSync(file).subarray(0, -10));
  assert.match(await machine.run(['restore', `${file}.cut`, '--config', config]), /^2 .*is truncated or corrupt/);
  assert.match(
    await machine.run(['restore', file, '--config', config, '--no-replay', '--allow-partial']),
    /^0 restored the backup/,
  );
  await machine.start(['registry', '--config', config, '--log-level', 'info']).until(/member\.registered/);
  await eventually(() => machine.logIn(), /^0 /, LONG_WAIT);
  await Promise.all([machine.waitUntilReachable('early'), waitForRenewal(machine, 'early')]);
  assert.ok((await readRevision(machine)) > revision);
  await assertConsistent(machine, fresh, added);
});
