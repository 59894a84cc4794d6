import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { LossyRelay } from '@xylem/e2e-kit/lossy-relay';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { EVENT } from '@xylem/service';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

test('a site proxy leaves a registry that has lost the store', async (t) => {
  const root = await freeAddress();
  const keys = { root };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, registry: { keys, env: {} } });
  const etcdPort = Number(new URL(deployment.storeEndpoint).port);
  const links = { r1: new LossyRelay(etcdPort), r2: new LossyRelay(etcdPort) };
  t.after(() => deployment.close().finally(() => Object.values(links).forEach((link) => link.close())));
  const useLink = async (link) => {
    const endpoints = [`http://${await link.listen()}`];
    keys.store = { kind: 'etcd', endpoints, anyEtcdClientBecomesAdministrator: true };
  };
  await useLink(links.r1);
  await deployment.startRegistry();
  await useLink(links.r2);
  const registries = [deployment.registryAddress, await deployment.startReplica('r2')];
  await deployment.startProxy('p1', root, {}, { registries });

  const directory = join(deployment.directory, 'attic');
  const token = await deployment.token('--role', 'proxy', '--site', 'home');
  await deployment.xylem(['join', '--name', 'attic', '--dir', directory, '--no-start'], token);
  copyFileSync(join(directory, 'root-proxy.yaml'), `${directory}.yaml`);
  setConfigKeys(`${directory}.yaml`, { listen: await freeAddress(), log: { level: 'info' } });
  deployment.startFromFile('attic', 'root-proxy');
  const findRegistry = () => deployment.recorder.events(EVENT.registryConnected, 'attic').at(-1)?.fields.registry;
  const first = await eventually('a session', findRegistry);

  links[first].close();
  await eventually('a session with the other registry', () => findRegistry() !== first);
});
