import assert from 'node:assert/strict';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { startSshd } from '@xylem/testkit';
import type { PostgresServer } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { EVENT } from '@xylem/service';
import { LoopDisk } from './loop-disk.ts';

/** A registry with the embedded store, a root proxy, an agent and a user, whose files are all on one disk. */
export interface PowerCutSite {
  readonly deployment: JoinedDeployment;
  readonly disk: LoopDisk;
  readonly root: string;
  readonly userFlags: readonly string[];
  readonly asUser: (...args: readonly string[]) => Promise<XylemResult>;
}

const POLICY = `admins: [tester]
rules:
  - { name: work, allow: [tester], sites: ['*'], nodes: [web, echo], logins: [${userInfo().username}] }
  - { name: read, allow: [tester], sites: [berlin], nodes: [shop], databaseRoles: [reader] }
  - { name: commands, record: [everyone], sites: [berlin], nodes: [web], channels: [terminal, command] }
  - { name: statements, record: [everyone], sites: [berlin], nodes: [shop] }
`;

export async function startSite(t: TestContext, postgres: PostgresServer | undefined): Promise<PowerCutSite> {
  const sshd = await startSshd();
  const registry = { keys: {}, env: {} };
  const options = { certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true, registry };
  const deployment = await JoinedDeployment.create(options);
  const { directory } = deployment;
  registry.keys = { store: { kind: 'embedded', dataDir: join(directory, 'r1') } };
  const cleanup = new AsyncDisposableStack();
  t.after(() => cleanup.disposeAsync());
  cleanup.defer(() => sshd.dispose());
  cleanup.defer(() => deployment.close());
  const disk = cleanup.adopt(new LoopDisk(directory), (mounted) => mounted.close());
  cleanup.defer(() => deployment.powerOff());
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  await deployment.joinAgent('berlin', 'a1', root);
  await deployment.startAgent('berlin', 'a1', root, {
    nodes: [{ name: 'web', port: 22, address: sshd.address }],
    keys: { databases: postgres && [describeDatabase(postgres, join(directory, 'shop.password'))] },
  });
  // The test has written these files, not Xylem.
  for (const path of readdirSync(directory).map((name) => join(directory, name)))
    if (/\.(?:yaml|password|token)$/.test(path)) writeFileSync(path, readFileSync(path), { flag: 'r+', flush: true });
  const userFlags = ['--root', root, '--identity-dir', deployment.userDir];
  const asUser: PowerCutSite['asUser'] = (...args) => deployment.xylem([...userFlags, ...args]);
  await waitForTunnel(deployment, 'berlin');
  const authority = await asUser('ssh-authority', 'web.berlin');
  assert.equal(authority.status, 0, authority.err);
  writeFileSync(join(sshd.directory, 'authorities'), authority.out);
  return { deployment, disk, root, userFlags, asUser };
}

/** Waits for the next tunnel of a site whose agent has just been started. */
export async function waitForTunnel({ recorder, services }: JoinedDeployment, site: string): Promise<void> {
  const count = (): number =>
    recorder.events(EVENT.claimRecorded, 'p1').filter(({ fields }) => fields['leaf'] === site).length;
  const before = count();
  await eventually(() => count() > before).catch(() => {
    assert.fail(`${site} has no tunnel:\n${services.map((service) => service.tail()).join('\n')}`);
  });
}

function describeDatabase({ port, user, password }: PostgresServer, passwordFile: string): object {
  writeFileSync(passwordFile, password, { mode: 0o600 });
  const address = `127.0.0.1:${port}`;
  return { name: 'shop', protocol: 'postgres', address, port: 5432, user, passwordFile, database: 'shop', tls: 'off' };
}
