/** Procedures that take the store back to a state in which withdrawn access was still valid. */
import assert from 'node:assert/strict';
import { copyFileSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { checkWithdrawn, dialAsGuest, grantRule, logInGuest } from '../lifecycle-model/guests.ts';
import { succeed } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';
import type { Forgive } from './faults.ts';
import { checkRecovery } from './properties.ts';

/** The `--bump-revision` that the manual recommends. */
const BUMP = 1_000_000_000n;
/** Nobody is served from the detection of a rollback until every registry has read its log. This includes etcd's start. */
const UNDECIDED_MS = 8_000;
/** The manual's policy lets this group reach every node. */
const TEAM = ['--group', 'team'];
let serial = 0;

/** Loses etcd, and restores a backup that a registry took by itself. */
export async function restore(deployment: Deployment): Promise<void> {
  const { registries } = deployment;
  let backup = '';
  const check = await withdrawAfter(deployment, async () => (backup = await awaitBackup(registries[0])));
  await Promise.all(registries.map((host) => host.loseEtcd()));
  await stopRegistries(deployment);
  for (const host of registries) host.startEtcd();
  await runRestore(deployment, backup);
  await check();
}

/** Restores a snapshot of etcd under the running registries, and later accepts the rollback. */
export async function rollBack(deployment: Deployment, forgive: Forgive): Promise<void> {
  const { registries, laptop, login } = deployment;
  const snapshot = join(process.cwd(), 'snapshot');
  const check = await withdrawAfter(deployment, () => saveSnapshot(registries[0], snapshot));
  await Promise.all(registries.map((host) => host.loseEtcd()));
  forgive(UNDECIDED_MS);
  const member = '--name $ETCD_NAME --initial-advertise-peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS';
  const cluster = '--data-dir $ETCD_DATA_DIR --initial-cluster $ETCD_INITIAL_CLUSTER';
  for (const host of registries)
    host.startEtcd(`etcdctl snapshot restore ${snapshot} --skip-hash-check ${member} ${cluster}`);
  await eventually(() => laptop.run(['doctor']), /was rolled back/, { ...LONG_WAIT, intervalMs: 1_000 });
  await succeed(laptop, [...login, '--user', 'alice']);
  forgive(0);
  assert.match(await laptop.run(['ssh', '-tt', 'root@shell.berlin']), /hello from/);
  await checkRecovery(deployment);
  await check(/was rolled back/);
  await stopRegistries(deployment);
  await runRestore(deployment, '--accept-rollback');
  await check();
}

/**
 * Admits three guests, calls `save`, and withdraws each guest's access through another registry. Returns the check that
 * the guests stay out.
 */
async function withdrawAfter(
  deployment: Deployment,
  save: () => unknown,
): Promise<(refusal?: RegExp) => Promise<unknown>> {
  const { registries, guestLaptop, login, passwordFile } = deployment;
  const [r1, r2, r3] = registries;
  serial += 1;
  const guests = [`admin${serial}`, `bob${serial}`, `carol${serial}`] as const;
  const [admin, bob, carol] = guests;
  await r1.administer(...grantRule(bob));
  const admit = async (name: string): Promise<void> => {
    await r1.administer('users', 'add', name, '--password-file', passwordFile, ...(name === bob ? [] : TEAM));
    assert.match(await logInGuest(guestLaptop, login, name), /^0 /);
    await eventually(() => dialAsGuest(guestLaptop, 'berlin', name), /hello from/);
  };
  await Promise.all(guests.map(admit));
  await r1.administer('policy', 'role', admin, 'admin');
  await save();
  await r1.administer('users', 'disable', carol);
  await r2.administer('policy', 'revoke', bob, bob);
  await r3.administer('users', 'disable', admin);
  return (refusal) => Promise.all(guests.map((name) => checkWithdrawn(guestLaptop, login, name, 'berlin', refusal)));
}

/** A registry's clock cannot skip a day in a cluster, but a registry that has no backup takes one when it starts. */
async function awaitBackup(host: Host): Promise<string> {
  await host.stop('SIGTERM');
  for (const name of ['backups', 'backup-state']) rmSync(join(host.dir, name), { recursive: true, force: true });
  host.startService('registry');
  return eventually('an automatic backup', () => globSync(join(host.dir, 'backups/*.backup'))[0]);
}

/** Debian 12's etcd lacks `--bump-revision`. It has the same effect to raise the revision of the last compaction. */
function saveSnapshot(host: Host, file: string): void {
  host.runEtcdctl('compact --physical 1 || true');
  host.runEtcdctl(`snapshot save ${file}`);
  const [bytes, key] = [readFileSync(file), 'finishedCompactRev'];
  for (let at = bytes.indexOf(key); at >= 0; at = bytes.indexOf(key, at + 1))
    bytes.writeBigUInt64BE(BUMP * BigInt(serial), at + key.length);
  writeFileSync(file, bytes);
}

function stopRegistries({ registries }: Deployment): Promise<unknown> {
  return Promise.all(registries.map((host) => host.stop('SIGTERM')));
}

/** Runs the manual's command on r1, with copies of the other registries' logs, and starts the registries. */
async function runRestore({ registries, laptop, recipe }: Deployment, source: string): Promise<void> {
  const pattern = /### Separate registries.*?^xylem (restore .*?) \S+$/ms;
  const command = pattern.exec(recipe.manual)?.[1] ?? assert.fail('the manual has no restore command');
  const [r1, ...others] = registries;
  for (const { name, dir } of others) {
    const log = globSync(join(dir, '*.audit'))[0] ?? assert.fail(`${name} keeps no audit file`);
    copyFileSync(log, join(r1.home, `${name}.audit`));
  }
  await succeed(r1, [...command.replace('/etc/xylem', r1.home).split(' '), source]);
  for (const host of registries) host.startService('registry');
  await succeed(laptop, ['users', 'ls']);
}
