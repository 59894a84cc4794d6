/**
 * Moves the names of apps, or makes their servers vanish, and prints what a browser tab saw as JSON. It needs empty
 * network and mount namespaces. Its argument, if any, names the release of the registry and the root proxies.
 */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { get } from 'node:https';
import type { Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { Rig, USER, xylemCommand } from '@xylem/harness';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { findRelease, releaseCommand } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

const CLICK_MS = 10_000;
const APPS = ['moved', 'http2', 'forwarded', 'vanished', 'hasty', 'forgotten', 'download'] as const;
type App = (typeof APPS)[number];
const describeApp = (app: App): string =>
  `${app}.apps.test: { upstream: '${app}.home:80'${app === 'http2' ? ', protocol: http2' : ''} }`;
const POLICY = `admins: [${USER}]
apps: { ${APPS.map(describeApp).join(', ')} }
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }]\n`;

const addressOf = (app: App, server: 'old' | 'new'): string => `10.9.${APPS.indexOf(app)}.${server === 'old' ? 1 : 2}`;
const zone = new Map<string, string>(APPS.map((app) => [app, addressOf(app, 'old')]));
const move = (app: App): void => void zone.set(app, addressOf(app, 'new'));
/** The agent's port of each app's latest request. */
const ports = new Map<App, number | undefined>();

/** Answers with a TTL of 1 s. */
function startNameServer(): void {
  const file = join(rig.directory, 'resolv.conf');
  writeFileSync(file, 'nameserver 127.0.0.1\n');
  execFileSync('mount', ['--bind', file, '/etc/resolv.conf']);
  const server = createSocket('udp4').bind(53, '127.0.0.1');
  server.on('message', (query, { address, port }) => {
    const found = zone.get(query.toString('latin1', 13, 13 + query.readUInt8(12)))?.split('.');
    const question = query.subarray(12, query.indexOf(0, 12) + 5);
    const record = found && question.at(-3) === 1 ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, ...found.map(Number)] : [];
    const header = [...query.subarray(0, 2), 0x81, 0x80, 0, 1, 0, Math.sign(record.length), 0, 0, 0, 0];
    server.send(Buffer.from([...header, ...question, ...record]), port, address);
  });
}

function startServer(app: App, name: 'old' | 'new'): void {
  const serve = ({ socket, url }: { socket: Socket; url?: string | undefined }, response: Writable): void => {
    ports.set(app, socket.remotePort);
    response.write(name);
    setTimeout(() => response.end(), url === '/slow' ? CLICK_MS : 0);
  };
  execFileSync('ip', ['address', 'add', `${addressOf(app, name)}/32`, 'dev', 'lo']);
  const server = app === 'http2' ? createHttp2Server(serve) : createServer({ keepAliveTimeout: 0 }, serve);
  server.listen(80, addressOf(app, name));
}

function drop(expression: string): void {
  execFileSync('nft', [`table ip loss { chain received { type filter hook input priority 0; ${expression} drop; }; }`]);
}

async function load(app: App, path = '/'): Promise<string> {
  const [host, { addresses }] = [`${app}.apps.test`, app === 'forwarded' ? withoutTunnel : proxy];
  const headers = { host, 'xylem-authorization': `Bearer ${rig.accessToken}` };
  const options = { servername: host, headers, rejectUnauthorized: false, signal: AbortSignal.timeout(WAIT_MS) };
  const [response] = (await once(get(`https://${addresses.public}${path}`, options), 'response')) as [IncomingMessage];
  return text(response);
}

async function moveAndClick(app: App): Promise<string> {
  move(app);
  await delay(CLICK_MS);
  return load(app);
}

const SCENARIOS: Record<App, (app: App) => Promise<string>> = {
  moved: moveAndClick,
  http2: moveAndClick,
  /** A connection through another root proxy may be idle for only 4 s. */
  async forwarded(app) {
    move(app);
    for (let waitedMs = 0; waitedMs < CLICK_MS; waitedMs += 1_000) await delay(1_000).then(() => load(app));
    return load(app);
  },
  vanished(app) {
    drop(`ip daddr ${addressOf(app, 'old')}`);
    return moveAndClick(app);
  },
  hasty(app) {
    drop(`ip daddr ${addressOf(app, 'old')}`);
    move(app);
    return load(app);
  },
  forgotten(app) {
    drop(`ip daddr ${addressOf(app, 'old')} tcp sport ${ports.get(app)}`);
    return load(app);
  },
  async download(app) {
    const slow = load(app, '/slow');
    move(app);
    return `${await slow} ${await load(app)}`;
  },
};

if (Object.keys(networkInterfaces()).length > 0) throw new Error('run this program under unshare --net --mount');
execFileSync('ip', ['link', 'set', 'lo', 'up']);
const [release] = process.argv.slice(2);
const xylem = release === undefined ? undefined : await releaseCommand(findRelease(release));
const rig = await Rig.create({ policy: POLICY, xylem });
process.once('SIGTERM', () => void rig.close().finally(() => process.exit(1)));
await rig.startRegistry();
const [proxy, withoutTunnel] = [await rig.startProxy('p1'), await rig.startProxy('p2')];
try {
  startNameServer();
  for (const app of APPS) for (const name of ['old', 'new'] as const) startServer(app, name);
  const nodes = APPS.map((name) => ({ name, ports: [{ port: 80, address: `${name}.lan.test:80` }] }));
  await rig.startAgent('home', 'a1', { root: proxy.addresses.public, xylem: xylemCommand(), config: { nodes } });
  const results = APPS.map(async (app) => {
    await eventually(() => load(app), /^old$/);
    const startedAt = performance.now();
    const result = await SCENARIOS[app](app).catch(errorMessage);
    console.error(`${app}: ${result} after ${Math.round(performance.now() - startedAt)} ms`);
    return [app, result] as const;
  });
  console.log(JSON.stringify(Object.fromEntries(await Promise.all(results))));
} finally {
  await rig.close();
}
process.exit(0);
