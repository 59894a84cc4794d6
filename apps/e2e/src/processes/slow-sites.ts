/**
 * Runs the named scenarios at once, each at a site with a slow link of its own, and prints what became of them as JSON.
 * It needs an empty network namespace. With `--encrypt`, recordings are encrypted.
 */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { gzipSync } from 'node:zlib';
import { DOMAIN, ECHO_PORT, EchoConnection, NatSite, Rig, USER, xylemCommand } from '@xylem/harness';
import { assembleRecording, createRecordingId, Journal } from '@xylem/recordings';
import { EVENT } from '@xylem/service';
import { ownExecutablePlatform } from '@xylem/service/executables';
import { startSshd } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { generateIdentity, identityToRecipient } from 'age-encryption';

const LINK = { kilobitsPerSecond: 64, roundTripMs: 300, queueMs: 1_000 };
const DEADLINE_MS = 15 * WAIT_MS;
const KEYSTROKE_MS = 700;
/** A tunnel is lost within this time of falling silent. */
const SETTLE_MS = 35_000;
const POLLING = { timeoutMs: DEADLINE_MS, intervalMs: 2_000 };
const SEQ = 'seq 140000';
const RANDOM = 'head -c 740000 /dev/urandom | base64';
const BURST = `const dial = () => new Promise((resolve) => net.connect(Number(process.argv[1]), '127.0.0.1')
  .on('data', () => resolve(true)).on('error', () => {}).on('close', () => resolve(false)).write('x'));
Promise.all(Array.from({ length: 20 }, dial)).then((all) => { console.log(String(all.filter(Boolean).length)); process.exit(); });`;
const ME = userInfo().username;

const SCENARIOS: Readonly<Record<string, (name: string) => Promise<object>>> = {
  seq: (name) => print(name, SEQ),
  'plain-seq': (name) => print(name, SEQ),
  random: (name) => print(name, RANDOM),
  'plain-random': (name) => print(name, RANDOM),
  'seq-128': (name) => print(name, 'seq 100000', 128),
  'plain-seq-128': (name) => print(name, 'seq 100000', 128),
  policy: connectWithLargePolicy,
  nodes: offerManyNodes,
  audit: deliverAuditEvents,
  journal: recoverJournal,
  upgrade: downloadRelease,
  'burst-user': dialAtOnce,
  'burst-agent': dialAtOnce,
  'burst-visitors': dialAtOnce,
};

const randomText = (characters: number): string => randomBytes(characters / 2).toString('hex');
const directoryOf = (site: string): string => join(rig.directory, `${site}-a1`);
const xylem = (...args: string[]): string[] => [...xylemCommand(), '--config', rig.clientConfig([root]), ...args];

/** Resolves with the standard output, whatever the exit status. */
async function run([program = '', ...args]: readonly string[], input?: string): Promise<string> {
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  if (input !== undefined) child.stdin.end(input);
  return text(child.stdout);
}

async function createSite(name: string, kilobitsPerSecond = LINK.kilobitsPerSecond): Promise<NatSite> {
  const site = await NatSite.create(rig, name, DEADLINE_MS / 1_000);
  await site.slowDown({ ...LINK, kilobitsPerSecond });
  mkdirSync(directoryOf(name), { mode: 0o700 });
  return site;
}

/** Prints in one terminal and types in another: through Xylem, or with plain ssh if the name says so. */
async function print(name: string, command: string, kilobitsPerSecond?: number): Promise<object> {
  const site = await createSite(name, kilobitsPerSecond);
  const sshd = await startSshd({ launcher: site.launcher, config: ['ListenAddress 10.0.0.2:22'] });
  const isPlain = name.startsWith('plain');
  let ssh = xylem('ssh', '-tt', `web.${name}`);
  if (isPlain) {
    const key = join(sshd.directory, 'key');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    copyFileSync(`${key}.pub`, join(sshd.directory, 'authorized_keys'));
    const options = ['StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'LogLevel=ERROR'];
    ssh = ['ssh', '-F', 'none', '-tt', '-i', key, ...options.map((option) => `-o${option}`), site.forwardSsh()];
  } else {
    await site.startAgent({ root, config: { nodes: [{ name: 'web', ports: [{ port: 22, address: sshd.address }] }] } });
    writeFileSync(join(sshd.directory, 'authorities'), await run(xylem('ssh-authority', `web.${name}`)));
  }
  const { output, ...times } = await typeWhilePrinting(ssh, command).catch(async (error: unknown) => {
    await sshd.dispose();
    throw error;
  });
  await sshd.dispose();
  if (isPlain) return { bytes: output.length, ...times };
  const isExact = (recorded: string): boolean => output !== '' && recorded.includes(output);
  return { bytes: output.length, ...times, problems: await verifyRecording(name, isExact) };
}

async function typeWhilePrinting(ssh: readonly string[], command: string) {
  const [program = '', ...args] = ssh;
  const typist = spawn(program, [...args, 'echo ready; exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = new AbortController();
  typist.once('close', () => closed.abort());
  await once(typist.stdout, 'data', closed);
  await delay(KEYSTROKE_MS);
  const startedAt = performance.now();
  const printing = run([...ssh, command]);
  const echoes: number[] = [];
  while ((await Promise.race([printing, delay(KEYSTROKE_MS)])) === undefined) {
    const typedAt = performance.now();
    typist.stdin.write('x');
    await once(typist.stdout, 'data', closed);
    echoes.push(Math.round(performance.now() - typedAt));
  }
  const seconds = Math.round((performance.now() - startedAt) / 1_000);
  typist.kill();
  const [median, p95, max] = [0.5, 0.95, 1].map(
    (q) => echoes.toSorted((a, b) => a - b)[Math.ceil(q * echoes.length) - 1],
  );
  return { output: await printing, seconds, echoMs: { median, p95, max } };
}

/** Waits for a finished recording of the site that has the expected output, and returns its problems. */
function verifyRecording(site: string, isExpected: (output: string) => boolean): Promise<readonly object[]> {
  const directory = join(rig.directory, 'p1', 'recordings');
  const trust = readFileSync(join(rig.user.path, 'ca.pem'), 'utf8');
  const findProblems = async (): Promise<readonly object[] | undefined> => {
    const parts = (existsSync(directory) ? readdirSync(directory) : [])
      .filter((file) => file.endsWith('.cast'))
      .map((file) => readFileSync(join(directory, file), 'utf8'))
      .filter((part) => part.split('\n', 1)[0]?.includes(`web.${site}:22`));
    for (const [id, own] of Map.groupBy(parts, (part) => /"partOf":"(.*?)"/.exec(part)?.[1] ?? '')) {
      const whole = await assembleRecording(own, { id, domain: DOMAIN, trust, identities: [identity] });
      const output = whole.events.flatMap(([, code, data]) => (code === 'o' ? data : [])).join('');
      if (whole.isFinished && isExpected(output)) return whole.problems;
    }
    return undefined;
  };
  return eventually(`the recording of ${site}`, findProblems, POLLING);
}

/** A connection keeps the tunnel in use, which shortens its timeout. */
async function connect(address: string): Promise<EchoConnection> {
  const open = (): Promise<EchoConnection | undefined> => EchoConnection.open(root, address).catch(() => undefined);
  return eventually(`a connection to ${address}`, open, POLLING);
}

/** Opens 20 connections at once and keeps them. The slow link is the user's, or else the agent's. */
async function dialAtOnce(name: string): Promise<object> {
  const site = await createSite(name);
  const isUserSlow = name === 'burst-user';
  const launcher = isUserSlow ? site.launcher : [];
  const target = `echo.${name}:${ECHO_PORT}`;
  if (isUserSlow) await (await NatSite.create(rig, 'fast', DEADLINE_MS / 1_000)).startAgent({ root });
  else await site.startAgent({ root });
  let port = (await rig.freeAddress()).split(':')[1];
  if (name === 'burst-visitors') port = `${await rig.publish(target)}`;
  else {
    const [address, to] = isUserSlow
      ? [root.replace('127.0.0.1', NatSite.ROOT_HOST), `echo.fast:${ECHO_PORT}`]
      : [root, target];
    const [program = '', ...args] = [...launcher, ...xylem('--root', address, 'forward', `${port}:${to}`)];
    rig.run(`${name}-forward`, program, args);
  }
  await eventually(
    'the listener',
    async () => (await run([...launcher, 'ss', '-Htln', `sport = ${port}`])) !== '',
    POLLING,
  );
  await delay(POLLING.intervalMs);
  const [startedAt, bytesBefore] = [performance.now(), site.countBytes()];
  const connected = Number(await run([...launcher, process.execPath, '-e', BURST, `${port}`]));
  const seconds = Math.round((performance.now() - startedAt) / 1_000);
  return { connected, seconds, kilobytes: Math.round((site.countBytes() - bytesBefore) / 1_000) };
}

async function connectWithLargePolicy(name: string): Promise<object> {
  await (await createSite(name)).startAgent({ root });
  const connection = await connect(`echo.${name}:${ECHO_PORT}`);
  // Other names make the next statement no patch of this one.
  writeFileSync(join(rig.directory, 'next.yaml'), createPolicy());
  await run([...xylemCommand(), 'policy', 'set', join(rig.directory, 'next.yaml'), ...adminFlags]);
  await delay(SETTLE_MS);
  await connection.exchange();
  await connection.end();
  return {};
}

async function offerManyNodes(name: string): Promise<object> {
  const ports = [{ port: ECHO_PORT, address: '127.0.0.1:7007' }];
  const nodes = Array.from({ length: 2_200 }, () => ({ name: `n${randomText(30)}`, ports }));
  await (await createSite(name)).startAgent({ root, config: { nodes } });
  await (await connect(`${nodes.at(-1)?.name}.${name}:${ECHO_PORT}`)).end();
  return {};
}

async function deliverAuditEvents(name: string): Promise<object> {
  const site = await createSite(name);
  const file = join(directoryOf(name), 'audit-queue.json');
  const event = { kind: 'user.ssh-refused', actor: `user/${USER}`, subject: `web.${name}:22`, outcome: 'denied' };
  const events = Array.from({ length: 500 }, () => ({
    ...event,
    ...{ id: randomUUID(), atMs: Date.now(), details: JSON.stringify({ reason: randomText(800) }) },
  }));
  writeFileSync(file, JSON.stringify({ isFinal: true, events }));
  await site.startAgent({ root });
  const connection = await connect(`echo.${name}:${ECHO_PORT}`);
  await eventually('an empty audit queue', () => !existsSync(file), POLLING);
  await connection.end();
  return {};
}

async function recoverJournal(name: string): Promise<object> {
  const site = await createSite(name);
  const journal = new Journal(join(directoryOf(name), 'statement-journal'), console.error);
  await journal.load();
  const [startedAtMs, position] = [Date.now(), { sequence: 0, previous: '' }];
  const header = { id: createRecordingId(startedAtMs), user: USER, login: ME, address: `web.${name}:22`, startedAtMs };
  journal.add(header.id, { type: 'start', header, position, seconds: 0 });
  const texts = Array.from({ length: 100 }, () => randomText(4_000));
  for (const [index, data] of texts.entries())
    journal.add(header.id, { type: 'events', number: index + 1, seconds: 0, lines: `[0,"o","${data}"]\n` });
  await journal.commit(header.id);
  await journal.close();
  await site.startAgent({ root });
  const connection = await connect(`echo.${name}:${ECHO_PORT}`);
  const problems = await verifyRecording(name, (output) => output === texts.join(''));
  await connection.end();
  return { problems };
}

/** The release is a padded copy of /bin/ls. It answers `--version`, but exits at once as an agent and is rolled back. */
async function downloadRelease(name: string): Promise<object> {
  // Only a machine that has joined can be upgraded.
  const token = await run([...xylemCommand(), 'tokens', 'add', '--site', name, ...adminFlags]);
  const where = ['--root', root, '--name', 'a1', '--dir', join(rig.directory, 'joined'), '--node', 'web=127.0.0.1:80'];
  await run([...xylemCommand(), 'join', ...where, '--no-start'], token);
  await (await createSite(name)).startAgent({ root, config: { upgrade: { enabled: true } } });
  const connection = await connect(`echo.${name}:${ECHO_PORT}`);
  const flags = ['--from', downloads, '--to', '90.0.0', '--json', '--root', root, ...adminFlags];
  const { agents } = JSON.parse(await run([...xylemCommand(), 'machines', 'upgrade', name, ...flags]));
  await connection.end().catch(() => undefined);
  return { result: agents[0].result };
}

function createPolicy(): string {
  const everyone = { sites: ['*'], nodes: ['*'] };
  const rules = [
    { name: 'all', allow: ['everyone'], ...everyone, logins: [ME], publish: ['1024-65535'] },
    { name: 'recorded', record: ['everyone'], ...everyone, nodes: ['web'] },
    { name: 'large', allow: ['group:large'], ...everyone, sites: ['policy'] },
  ];
  const groups = { large: Array.from({ length: 2_500 }, () => `u${randomText(30)}`) };
  return JSON.stringify({ admins: [USER], groups, rules, ...(values.encrypt && { recordings: { recipients } }) });
}

async function observe(name: string): Promise<[string, object]> {
  const result = await SCENARIOS[name]?.(name).catch((error: unknown) => ({ error: String(error) }));
  await delay(SETTLE_MS);
  const lostTunnels = rig.recorder
    .events(EVENT.tunnelClosed, 'p1')
    .filter(({ fields }) => fields['leaf'] === name && fields['detail'] !== 'the agent is restarting');
  return [name, { ...result, lostTunnels: lostTunnels.length }];
}

const { values, positionals } = parseArgs({ options: { encrypt: { type: 'boolean' } }, allowPositionals: true });
const identity = await generateIdentity();
const recipients = [await identityToRecipient(identity)];
const downloads = mkdtempSync(join(tmpdir(), 'xylem-releases-'));
const release = gzipSync(Buffer.concat([readFileSync('/bin/ls'), randomBytes(500_000)]));
writeFileSync(join(downloads, `xylem-90.0.0-${ownExecutablePlatform()}.gz`), release);
execFileSync('ip', ['link', 'set', 'lo', 'up']);
const rig = await Rig.create({ policy: createPolicy(), proxy: { downloads: { dir: downloads } } });
const adminFlags = ['--admin-dir', join(rig.directory, 'registry', 'admin'), '--registry', rig.registryAddress];
let root = '';
process.once('SIGTERM', () => void rig.close().finally(() => process.exit(1)));
try {
  await rig.startRegistry();
  root = (await rig.startProxy('p1')).addresses.public;
  console.log(JSON.stringify(Object.fromEntries(await Promise.all(positionals.map(observe)))));
} finally {
  await rig.close();
  rmSync(downloads, { recursive: true });
}
