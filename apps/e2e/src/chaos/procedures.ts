/** What the manual tells an operator to do to a running cluster. Only a script runs these. */
import { xylemCommand } from '@xylem/harness';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { succeed } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';
import type { Fault, Forgive } from './faults.ts';
import { checkRecovery } from './properties.ts';
import { restore, rollBack } from './store.ts';

const PATIENTLY = { ...LONG_WAIT, intervalMs: 2_000, retryErrors: true };

export function listProcedures(deployment: Deployment): readonly Fault[] {
  const once = (name: string, follow: (deployment: Deployment, forgive: Forgive) => Promise<void>): Fault => ({
    name,
    tier: 'operator',
    set: (isActive, forgive) => isActive && follow(deployment, forgive),
  });
  return [
    once('restore', restore),
    once('roll back', rollBack),
    once('replace an etcd member', replaceEtcdMember),
    once('upgrade the servers', upgradeServers),
    // Only under systemd does an agent hand its connections over.
    { ...once('upgrade the agents', upgradeAgents), endsConnections: true },
  ];
}

async function replaceEtcdMember({ laptop, registries: [r1, r2, r3] }: Deployment): Promise<void> {
  await r3.loseEtcd();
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
  await deployment.registries[0].administer('backup', '--passphrase-file', deployment.passwordFile);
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
