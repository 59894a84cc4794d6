/** Runs metered agents behind NATs, and prints what became of them as JSON. It needs an empty network namespace. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { BALANCER_SOURCE_IP, ECHO_PORT, EchoConnection, NatSite, REPOSITORY, Rig } from '@xylem/harness';
import type { ProxyInstance, RecordedLine } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const NAT_TIMEOUT_S = 120;
const SHORTENED_TIMEOUT_S = 45;
/** The first probe starts within 20 s and lasts 55 s. It keeps the old timeout, so it passes and misleads the agent. */
const DURING_FIRST_PROBE_MS = 40_000;
const DEADLINE_MS = 9 * WAIT_MS;

/** Starts HAProxy with the shipped configuration, in which only the servers are replaced. Returns its address. */
function startShippedHaproxy(proxies: readonly ProxyInstance[]): string {
  const shipped = readFileSync(join(REPOSITORY, 'deploy', 'haproxy.cfg'), 'utf8');
  const servers = proxies.map(
    ({ id, addresses }) =>
      `    server ${id} ${addresses.public} port ${addresses.ops.split(':')[1]} source ${BALANCER_SOURCE_IP}\n`,
  );
  const file = join(rig.directory, 'haproxy.cfg');
  writeFileSync(file, shipped.replaceAll(/(?:^ +server.*\n)+/gm, servers.join('')));
  rig.run('haproxy', '/usr/sbin/haproxy', ['-db', '-f', file]);
  return '127.0.0.1:7200';
}

function listProbes({ agent }: NatSite): readonly RecordedLine['fields'][] {
  const probes = rig.recorder.events(EVENT.keepaliveProbed, agent).map(({ fields }) => fields);
  return probes.filter(({ outcome }) => outcome !== 'inconclusive');
}

/** Leaves a site idle until its third probe has ended, and then dials it through every root proxy. */
async function observe(name: string, root: string, proxies: readonly ProxyInstance[]): Promise<[string, object]> {
  const site = await NatSite.create(rig, name, NAT_TIMEOUT_S);
  await site.startAgent({
    root,
    config: { metered: true, transport: name.endsWith('websocket') ? 'websocket' : 'direct' },
  });
  if (name === 'shortened') {
    await delay(DURING_FIRST_PROBE_MS);
    site.setIdleTimeout(SHORTENED_TIMEOUT_S);
    await rig.recorder.until(
      'the agent has reconnected',
      () => rig.recorder.events(EVENT.claimGranted, site.agent)[1],
      DEADLINE_MS,
    );
  }
  const { intervalMs } = await rig.recorder.until(`${name} has probed`, () => listProbes(site)[2], DEADLINE_MS);
  const reachableThrough: string[] = [];
  for (const { id, addresses } of proxies) {
    const connection = await EchoConnection.open(addresses.public, `echo.${name}:${ECHO_PORT}`);
    await connection.exchange();
    await connection.end();
    reachableThrough.push(id);
  }
  const probes = listProbes(site).map(({ idleMs, outcome }) => [idleMs, outcome].join(' '));
  const claims = rig.recorder.events(EVENT.claimGranted, site.agent).length;
  return [name, { probes, intervalMs, claims, reachableThrough }];
}

execFileSync('ip', ['link', 'set', 'lo', 'up']);
const rig = await Rig.create();
process.once('SIGTERM', () => void rig.close().finally(() => process.exit(1)));
try {
  await rig.startRegistry();
  const proxies = [await rig.startProxy('p1'), await rig.startProxy('p2')] as const;
  const [direct, haproxy] = [proxies[0].addresses.public, startShippedHaproxy(proxies)];
  const roots = { direct, websocket: direct, haproxy, 'haproxy-websocket': haproxy, shortened: haproxy };
  const results = await Promise.all(Object.entries(roots).map(([name, root]) => observe(name, root, proxies)));
  console.log(JSON.stringify(Object.fromEntries(results)));
} finally {
  await rig.close();
}
