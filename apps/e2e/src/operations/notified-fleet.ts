import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json, text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { Balancer, DOMAIN, REPOSITORY, Rig, xylemCommand } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { createUnknownIdentity, encodeRecord, identityKey } from '@xylem/pki';
import { startEtcd } from '@xylem/testkit';

type Changes = readonly { readonly problem: string; readonly count: number }[];

interface NotifiedFleet {
  readonly rig: Rig;
  /** Two registries, and then two root proxies. */
  readonly services: readonly Service[];
  /** A webhook. At the path `/hang`, it never answers. */
  readonly url: string;
  /** What the webhook has received, such as `+2 machine-offline`. */
  readonly messages: readonly string[];
  /** Runs `xylem` as the local administrator, and returns its exit status and output. */
  readonly administer: (command: string, input?: string) => Promise<string>;
  /** Starts all agents in one process, and waits for their tunnels. */
  readonly startAgents: () => Promise<Service>;
}

export async function startNotifiedFleet(t: TestContext, agents: number, intervalMs: number): Promise<NotifiedFleet> {
  const etcd = await startEtcd();
  const rig = await Rig.create({ etcd: [etcd.endpoint], registry: { notifications: { intervalMs } } });
  const balancer = new Balancer();
  const messages: string[] = [];
  const webhook = createServer((request, response) => {
    if (request.url !== '/hang') void json(request).then((body) => response.end(`${messages.push(summarize(body))}`));
  });
  t.after(async () => {
    await rig.close();
    balancer.close();
    webhook.close().closeAllConnections();
    await etcd.dispose();
  });
  const url = `http://${await rig.freeAddress()}`;
  await once(webhook.listen(Number(new URL(url).port), '127.0.0.1'), 'listening');
  const registries = [await rig.startRegistry(), await rig.startReplica('r2')];
  const proxies = await Promise.all([rig.startProxy('p1'), rig.startProxy('p2')]);
  const root = await rig.freeAddress();
  await balancer.listen(root);
  balancer.setBackends(proxies.map(({ addresses }) => addresses.public));
  await recordJoins(etcd.endpoint, agents);
  const dir = join(rig.directory, 'fleet');
  const nodes = [{ name: 'web', ports: [{ port: 80, address: '127.0.0.1:1' }] }];
  writeFileSync(
    `${dir}.json`,
    JSON.stringify({ domain: DOMAIN, leaf: 'leaf', agent: 'a1', root, identity: { dir }, nodes }),
  );
  const fleet = [
    join(REPOSITORY, 'apps/bench/src/processes/real-agents.ts'),
    `${dir}.json`,
    await rig.writeAgentCertificates(0, agents),
  ];
  return {
    rig,
    services: [...registries, ...proxies.map(({ service }) => service)],
    url,
    messages,
    async administer(command, input = '') {
      const [program, ...args] = [...xylemCommand(), ...command.split(' '), '--registry', rig.registryAddress];
      const child = spawn(program, [...args, '--admin-dir', join(rig.directory, 'registry/admin')]);
      child.stdin.end(input);
      const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
      return `${child.exitCode} ${out}${err}`;
    },
    async startAgents() {
      const since = performance.now();
      const service = rig.run('agents', process.execPath, fleet);
      service.writeLine('2 p1 p2');
      await rig.recorder.until(
        'their tunnels',
        () => rig.recorder.events('agents.settled', 'agents', since)[0],
        120_000,
      );
      return service;
    },
  };
}

function summarize(body: unknown): string {
  const { event, started = [], resolved = [] } = body as { event: string; started?: Changes; resolved?: Changes };
  const list = (sign: string, changes: Changes): string[] =>
    changes.map(({ problem, count }) => `${sign}${count} ${problem}`);
  return [...list('+', started), ...list('-', resolved)].join(', ') || event;
}

/** The rig issues certificates itself, and a registry lists only the agents that it has a record of. */
async function recordJoins(etcd: string, count: number): Promise<void> {
  for (let index = 0; index < count; index += 1) {
    const identity = `leaf/leaf-${index}/agent/a1`;
    const record = { ...createUnknownIdentity(identity, Date.now()), notAfterMs: Date.now() + 3_600_000 };
    const body = JSON.stringify({ key: btoa(identityKey(identity)), value: btoa(encodeRecord(record)) });
    const response = await fetch(`${etcd}/v3/kv/put`, { method: 'POST', body });
    if (!response.ok) throw new Error(`etcd refused the record: ${await response.text()}`);
  }
}
