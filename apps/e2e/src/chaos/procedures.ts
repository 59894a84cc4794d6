/** What the manual tells an operator to do to a running cluster. Only a script runs these. */
import assert from 'node:assert/strict';
import { copyFileSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { xylemCommand } from '@xylem/harness';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { succeed } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';
import type { Fault } from './faults.ts';
import { checkRecovery } from './properties.ts';

const PATIENTLY = { ...LONG_WAIT, intervalMs: 2_000, retryErrors: true };

export function listProcedures(deployment: Deployment): readonly Fault[] {
  const once = (name: string, follow: (deployment: Deployment) => Promise<void>): Fault => ({
    name,
    tier: 'operator',
    set: (isActive) => isActive && follow(deployment),
  });
  return [
    once('restore', restore),
    once('replace an etcd member', replaceEtcdMember),
    once('upgrade the servers', upgradeServers),
    // Only under systemd does an agent hand its connections over.
    { ...once('upgrade the agents', upgradeAgents), endsConnections: true },
  ];
}

async function loseEtcd(host: Host): Promise<void> {
  await host.killDaemon();
  rmSync(join(host.home, 'xylem'), { recursive: true });
}

/** Users who were disabled after the backup, each through another registry, stay disabled. */
async function restore({ recipe, registries, laptop }: Deployment): Promise<void> {
  const [r1] = registries;
  const pattern = /### Separate registries.*?^xylem (restore .*?) (\S+)$/ms;
  const [, command = '', backup = ''] = pattern.exec(recipe.manual) ?? assert.fail('the manual has no restore command');
  for (const { name } of registries) await r1.administer('users', 'invite', `user-${name}`);
  await r1.administer('backup', '--force', backup);
  for (const host of registries) await host.administer('users', 'disable', `user-${host.name}`);
  await Promise.all(registries.map(loseEtcd));
  await Promise.all(registries.map((host) => host.stop('SIGTERM')));
  for (const host of registries) {
    host.startEtcd();
    const log = join(host.dir, 'registry.audit');
    if (existsSync(log)) copyFileSync(log, join(r1.home, `${host.name}.audit`));
  }
  await succeed(r1, command.replace('/etc/xylem', r1.home).split(' ').concat(backup));
  for (const host of registries) host.startService('registry');
  const users = await r1.administer('users', 'ls');
  for (const { name } of registries) assert.match(users, new RegExp(`user-${name} .*disabled`));
  await succeed(laptop, ['users', 'ls']);
}

async function replaceEtcdMember({ laptop, registries: [r1, r2, r3] }: Deployment): Promise<void> {
  await loseEtcd(r3);
  // etcd refuses to change its members until they have been connected for five seconds.
  await eventually(() => r1.runDocumentedEtcdctl('member remove'), /removed from cluster/, PATIENTLY);
  await eventually(() => r1.runDocumentedEtcdctl('member add'), /added to cluster/, PATIENTLY);
  r3.startEtcd('ETCD_INITIAL_CLUSTER_STATE=existing');
  await eventually(() => laptop.run(['doctor']), /^0 (?!.*:2379)/s, PATIENTLY);
  // The new member must now make up the quorum.
  await r2.killDaemon();
  await r3.administer('tokens', 'add', '--site', 'rome');
  r2.startEtcd();
}

async function upgrade(host: Host, service: string, directory?: string): Promise<void> {
  host.program = host.inNamespace(xylemCommand());
  await host.stop('SIGTERM');
  host.startService(service, directory);
}

async function upgradeServers(deployment: Deployment): Promise<void> {
  await deployment.registries[0].administer('backup');
  for (const host of deployment.registries) {
    await upgrade(host, 'registry');
    await succeed(host, ['ready', '127.0.0.1:9100']);
  }
  for (const host of deployment.proxies) {
    await upgrade(host, 'root-proxy');
    await succeed(host, ['ready', `${host.address}:9101`]);
    await checkRecovery(deployment);
  }
}

/** Also upgrades the user's commands. The client that carries the load keeps running. */
async function upgradeAgents(deployment: Deployment): Promise<void> {
  for (const host of deployment.agents) {
    await upgrade(host, 'leaf-agent', host.dir);
    await checkRecovery(deployment);
  }
  deployment.laptop.program = xylemCommand();
}
