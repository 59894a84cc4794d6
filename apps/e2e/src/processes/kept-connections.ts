/**
 * Breaks the kept connections of several sites in different ways, and prints what their users saw as JSON. It needs
 * empty network and mount namespaces.
 */
import { execFile, execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { ECHO_PORT, NatSite, Rig, USER, childEnvironment, openConnect, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const NAT_TIMEOUT_S = 30;
const LONG_IDLE_MS = 40_000;
const SHORT_IDLE_MS = 3_000;
const SITES = ['forgetful', 'metered', 'dropped', 'posted', 'stalled', 'unresolved', 'misresolved', 'blocked'] as const;
/** A web server whose page names its connection and counts POSTs, and a server that never reads. */
const NODES = `let posts = 0;
http.createServer({ keepAliveTimeout: 0 }, ({ socket, method }, response) =>
  response.end(socket.remotePort + ' ' + (posts += method === 'POST')))
  .listen(80, () => console.log('${JSON.stringify({ event: EVENT.serviceReady })}'));
net.createServer({ pauseOnConnect: true }).listen(9);
process.stdin.on('end', process.exit).resume();`;
const POLICY = `admins: [${USER}]
apps: { ${SITES.map((site) => `${site}.apps.test: 'echo.${site}:80'`).join(', ')} }
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: [20000-32767] }]\n`;

/** The address that the name server gives for each site's name of the root cluster. Other names get no answer. */
const zone = new Map<string, string>();

function startNameServer(): void {
  const file = join(rig.directory, 'resolv.conf');
  writeFileSync(file, `nameserver ${NatSite.ROOT_HOST}\n`);
  execFileSync('mount', ['--bind', file, '/etc/resolv.conf']);
  const server = createSocket('udp4').bind(53, '127.0.0.1').unref();
  server.on('message', (query, { address, port }) => {
    const found = zone.get(query.toString('latin1', 13, 13 + query.readUInt8(12)));
    if (found === undefined) return;
    const question = query.subarray(12, query.indexOf(0, 12) + 5);
    const record =
      question.at(-3) === 1 ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, ...found.split('.').map(Number)] : [];
    const header = [...query.subarray(0, 2), 0x81, 0x80, 0, 1, 0, Math.sign(record.length), 0, 0, 0, 0];
    server.send(Buffer.from([...header, ...question, ...record]), port, address);
  });
}

async function startSite(name: (typeof SITES)[number]): Promise<NatSite> {
  const site = await NatSite.create(rig, name, NAT_TIMEOUT_S);
  const [program, ...args] = [...site.launcher, process.execPath, '-e', NODES] as const;
  const { recorder } = rig;
  const nodes = rig.run(`${name}-nodes`, program, args);
  await recorder.until('the nodes listen', () => recorder.events(EVENT.serviceReady, nodes.name)[0], WAIT_MS);
  zone.set(name, NatSite.ROOT_HOST);
  const ports = [80, 9].map((port) => ({ port, address: `127.0.0.1:${port}` }));
  const offered = [{ name: 'echo', ports: [...ports, { port: ECHO_PORT, address: '127.0.0.1:7007' }] }];
  const root = proxy.addresses.public.replace('127.0.0.1', `${name}.root.test`);
  await site.startAgent({ root, config: { metered: name === 'metered', nodes: offered } });
  return site;
}

async function loadPage({ name }: NatSite, method = 'GET'): Promise<string> {
  const host = `${name}.apps.test`;
  const headers = { host, 'xylem-authorization': `Bearer ${rig.accessToken}` };
  const options = { servername: host, headers, rejectUnauthorized: false, signal: AbortSignal.timeout(WAIT_MS) };
  const sent = request(`https://${proxy.addresses.public}/`, { ...options, method }).end();
  const [response] = (await once(sent, 'response')) as [Readable];
  return text(response);
}

async function echo(input: Writable, output: Readable): Promise<boolean> {
  input.write('x');
  return String(await once(output, 'data', { signal: AbortSignal.timeout(WAIT_MS) })) === 'x';
}

/** Opens one connection of each kind. Returns a function that uses each again, and lists those that worked. */
async function openConnections(site: NatSite): Promise<() => Promise<readonly string[]>> {
  const target = `echo.${site.name}:${ECHO_PORT}`;
  const [client, tunnelled] = [rig.connect([proxy], target), await openConnect(proxy.addresses.public, target)];
  tunnelled.on('error', () => undefined);
  const [page, port] = [await loadPage(site), await rig.publish(target)];
  const uses = {
    page: async () => (await loadPage(site)) === page,
    client: () => echo(client.stdin, client.stdout),
    connect: () => echo(tunnelled, tunnelled.resume()),
    // This leaves an idle lane.
    published: async () => {
      const socket = connect(port, '127.0.0.1');
      return (await echo(socket, socket)) && once(socket.end(), 'close').then(() => true);
    },
  };
  const useAll = async (): Promise<readonly string[]> => {
    const results = Object.entries(uses).map(async ([kind, use]) => {
      const startedAt = performance.now();
      const result = await use().then((works) => (works ? kind : `${kind} differs`), errorMessage);
      console.error(`${site.name}: ${result} in ${Math.round(performance.now() - startedAt)} ms`);
      return result;
    });
    return Promise.all(results);
  };
  for (const use of Object.values(uses)) await use();
  return useAll;
}

/** Returns what `work` returns, and how many connections to the root proxy the agent opened meanwhile. */
async function countOpened(site: NatSite, work: () => Promise<unknown>): Promise<object> {
  const before = site.listPorts(proxy.addresses.public);
  const result = await work();
  return { result, opened: site.listPorts(proxy.addresses.public).filter((port) => !before.includes(port)).length };
}

function dropLanes(site: NatSite, tunnel: readonly string[]): void {
  const lanes = site.listPorts(proxy.addresses.public).filter((port) => !tunnel.includes(port));
  for (const end of ['sport', 'dport']) site.drop(`tcp ${end} { ${lanes.join()} }`);
}

const SCENARIOS: Record<(typeof SITES)[number], (site: NatSite) => Promise<unknown>> = {
  async forgetful(site) {
    const useAll = await openConnections(site);
    return countOpened(site, () => delay(LONG_IDLE_MS).then(useAll));
  },
  async metered(site) {
    const useAll = await openConnections(site);
    return delay(LONG_IDLE_MS).then(useAll);
  },
  async dropped(site) {
    const tunnel = site.listPorts(proxy.addresses.public);
    const useAll = await openConnections(site);
    await delay(SHORT_IDLE_MS);
    dropLanes(site, tunnel);
    return useAll();
  },
  async posted(site) {
    const tunnel = site.listPorts(proxy.addresses.public);
    const answers = [await loadPage(site, 'POST'), await loadPage(site, 'POST')];
    // A POST takes a pooled connection only just after its last use.
    dropLanes(site, tunnel);
    answers.push(await loadPage(site, 'POST'), await loadPage(site));
    console.error(`posted: ${answers.join(', ')}`);
    return answers.map((answer) => answer.split(' ')[1]);
  },
  async stalled(site) {
    const upload = await openConnect(proxy.addresses.public, 'echo.stalled:9');
    upload.on('error', () => undefined).write(Buffer.alloc(32 * 1_048_576));
    return countOpened(site, () => delay(LONG_IDLE_MS).then(() => (upload.destroyed ? 'closed' : 'open')));
  },
  async unresolved(site) {
    zone.delete(site.name);
    return (await openConnections(site))();
  },
  async misresolved(site) {
    zone.set(site.name, '192.0.2.99');
    site.drop('ip daddr 192.0.2.99');
    return (await openConnections(site))();
  },
  async blocked(site) {
    site.drop('tcp flags syn');
    const [program, ...prefix] = xylemCommand();
    const env = { ...childEnvironment(), XYLEM_CONFIG: rig.clientConfig([proxy.addresses.public]) };
    const run = (...args: string[]): Promise<string> =>
      new Promise((resolve) =>
        execFile(program, [...prefix, ...args], { env }, (_error, out, err) => resolve(out + err)),
      );
    const [page, message] = await Promise.all([loadPage(site), run('connect', `echo.blocked:${ECHO_PORT}`)]);
    const isLogged = rig.recorder.events(EVENT.laneFailed, site.agent).length > 0;
    return { page, message, isLogged, doctor: await run('doctor') };
  },
};

execFileSync('ip', ['link', 'set', 'lo', 'up']);
const rig = await Rig.create({ policy: POLICY });
process.once('SIGTERM', () => void rig.close().finally(() => process.exit(1)));
await rig.startRegistry();
const proxy = await rig.startProxy('p1');
try {
  startNameServer();
  const results: Promise<unknown[]>[] = [];
  for (const name of SITES) {
    const scenario = SCENARIOS[name](await startSite(name));
    results.push(scenario.catch(errorMessage).then((result) => [name, result]));
  }
  console.log(JSON.stringify(Object.fromEntries((await Promise.all(results)) as [string, unknown][])));
} finally {
  await rig.close();
}
process.exit(0);
