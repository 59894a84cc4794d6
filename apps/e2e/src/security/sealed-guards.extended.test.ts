/** A reused sealed lane skips the root proxy's usual dial path. These tests check that every restriction still applies. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ECHO_PORT, childEnvironment } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const RATE = { dialsPerSecond: 4, dialBurst: 8 };
/** An sshd that does not run as root accepts only its own user. */
const ME = userInfo().username;
const ECHO = `echo.berlin:${ECHO_PORT}`;
const ECHO_SCOPE = `leaves: [berlin], nodes: ['echo:${ECHO_PORT}']`;
const ALLOW_ECHO = `{ name: echo, allow: [tester], ${ECHO_SCOPE} }`;
const PERMANENT_RULES = [
  `{ name: others, allow: [tester], leaves: ['*'], nodes: [vault, shell, open-shell, spare], logins: [${ME}] }`,
  "{ name: private, seal: [everyone], leaves: ['*'], nodes: [vault, shell] }",
];

let deployment: JoinedDeployment;
let sshd: SshdProcess;
let root: string;

function formatPolicy(rules: readonly string[], settings = ''): string {
  return `${settings}\nrules: [${[...PERMANENT_RULES, ...rules].join(', ')}]\n`;
}

async function startSite(site: string): Promise<void> {
  const nodes = [
    ...['vault', 'spare'].map((name) => ({ name, port: ECHO_PORT, address: deployment.echoAddress })),
    ...['shell', 'open-shell'].map((name) => ({ name, port: 22, address: sshd.address })),
  ];
  await deployment.joinAgent(site, 'a1', root);
  await deployment.startAgent(site, 'a1', root, { nodes });
  await eventually('the claim', () => deployment.recorder.events(EVENT.claimRecorded, `${site}/a1`).length > 0);
}

before(async () => {
  sshd = await startSshd();
  deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: formatPolicy([ALLOW_ECHO]),
    isAudited: true,
    proxyKeys: { limits: { perUser: RATE } },
  });
  await deployment.startRegistry();
  root = (await deployment.startProxy('p1')).addresses.public;
  await startSite('berlin');
});
after(() => Promise.all([deployment.close(), sshd.dispose()]));

async function setPolicy(rules: readonly string[], settings = ''): Promise<void> {
  const [file, since] = [join(deployment.directory, 'next-policy.yaml'), performance.now()];
  writeFileSync(file, formatPolicy(rules, settings));
  await deployment.administer('policy', 'set', file);
  await eventually('the new policy', () => deployment.recorder.events(EVENT.policyChanged, 'p1', since).length > 0);
}

function xylem(args: readonly string[], input = ''): Promise<XylemResult> {
  return deployment.xylem(['--config', join(deployment.userDir, 'client.yaml'), ...args], input);
}

function startXylem(...args: readonly string[]): ChildProcessWithoutNullStreams {
  const [program, ...first] = deployment.program;
  const env = { ...childEnvironment(), HOME: deployment.directory };
  return spawn(program, [...first, ...args, '--identity-dir', deployment.userDir], { env });
}

function countClosed(): number {
  return deployment.recorder.events(EVENT.connectionClosed, 'p1').length;
}

/** A running `xylem forward`, which reaches the root proxy through a relay that keeps track of its sockets. */
class Forward {
  /** Every socket that the command has opened to the root proxy. */
  readonly sockets: Socket[] = [];
  stderr = '';
  #port = 0;

  static async start(t: TestContext, target = ECHO): Promise<Forward> {
    const forward = new Forward();
    const relay = createServer({ noDelay: true }, (client) => {
      const proxy = connect({ host: '127.0.0.1', port: Number(root.split(':')[1]), noDelay: true });
      forward.sockets.push(client.on('error', () => proxy.destroy()));
      client.pipe(proxy.on('error', () => client.destroy())).pipe(client);
    }).listen(0, '127.0.0.1');
    await once(relay, 'listening');
    const child = startXylem('forward', target, '--root', `127.0.0.1:${(relay.address() as AddressInfo).port}`);
    const exited = once(child, 'exit');
    t.after(async () => {
      child.kill('SIGINT');
      await exited;
      relay.close();
    });
    child.stderr.on('data', (chunk) => (forward.stderr += String(chunk)));
    const line = await Promise.race([once(child.stdout, 'data'), exited]);
    forward.#port = Number(/:(\d+)\n/.exec(String(line))?.[1] ?? assert.fail(forward.stderr));
    return forward;
  }

  /** Opens a connection and checks that it carries data. */
  open(): Promise<Socket> {
    return echo(connect({ host: '127.0.0.1', port: this.#port, allowHalfOpen: true }).on('error', () => undefined));
  }

  /** Opens and closes a connection, which leaves its sealed lane idle. */
  async use(): Promise<void> {
    const socket = await this.open();
    const closed = countClosed();
    await once(socket.end().resume(), 'close');
    await eventually('the close', () => countClosed() > closed);
  }

  /** Leaves one reused sealed lane idle, and returns an open connection on another. */
  async warmUp(): Promise<Socket> {
    await this.use();
    const socket = await this.open();
    await this.use();
    const { length } = this.sockets;
    await this.use();
    assert.equal(this.sockets.length, length, 'the sealed lane was not reused');
    return socket;
  }

  async assertRefused(message: RegExp): Promise<void> {
    const { length } = this.stderr;
    await assert.rejects(this.open(), /ECONNRESET/);
    await eventually('a message', () => /^xylem: (?!a connection to)/m.test(this.stderr.slice(length)));
    assert.match(this.stderr.slice(length), message);
  }
}

async function echo(socket: Socket): Promise<Socket> {
  socket.write('hello');
  assert.equal(String(await once(socket, 'data', { signal: AbortSignal.timeout(WAIT_MS) })), 'hello');
  return socket;
}

async function assertReset(socket: Socket): Promise<void> {
  await eventually('the reset', () => socket.destroyed);
  assert.match(String(socket.errored), /ECONNRESET/);
}

for (const effect of ['deny', 'record']) {
  test(`a new ${effect} rule resets open connections and refuses the next one`, async (t) => {
    const forward = await Forward.start(t);
    const socket = await forward.warmUp();
    t.after(() => setPolicy([ALLOW_ECHO]));
    await setPolicy([ALLOW_ECHO, `{ name: added, ${effect}: [tester], ${ECHO_SCOPE} }`]);
    await forward.assertRefused(/is not accessible to you.*added/);
    await assertReset(socket);
  });
}

test('without cutOpenConnections, a new deny rule refuses only the next connection', async (t) => {
  const forward = await Forward.start(t);
  const socket = await forward.warmUp();
  t.after(() => setPolicy([ALLOW_ECHO]));
  await setPolicy([ALLOW_ECHO, `{ name: added, deny: [tester], ${ECHO_SCOPE} }`], 'cutOpenConnections: false');
  // Its permit would let early data reach the node until the agent has the new policy.
  await eventually('the close of the idle sealed lane', () => forward.sockets.some(({ destroyed }) => destroyed));
  await forward.assertRefused(/is not accessible to you.*added/);
  await echo(socket);
});

test('an expired rule resets open connections and refuses the next one', async (t) => {
  const forward = await Forward.start(t);
  const socket = await forward.warmUp();
  t.after(() => setPolicy([ALLOW_ECHO]));
  const untilMs = Date.now() + 10_000;
  await setPolicy([`{ name: echo, allow: [tester], ${ECHO_SCOPE}, until: '${new Date(untilMs).toISOString()}' }`]);
  await assertReset(socket);
  assert.ok(Date.now() >= untilMs);
  await forward.assertRefused(/is not accessible to you/);
});

test('the dial rate delays connections on a reused lane, and refuses a flood', async (t) => {
  const forward = await Forward.start(t);
  const socket = await forward.warmUp();
  const [startedAt, dials] = [performance.now(), 24];
  for (let dial = 0; dial < dials; dial += 1) await forward.use();
  // Each of the two lanes may already hold a permit.
  const minimumMs = ((dials - RATE.dialBurst - 2) / RATE.dialsPerSecond) * 1_000;
  assert.ok(performance.now() - startedAt >= minimumMs);
  // On a busy machine, one client opens so few lanes at a time that the root proxy only has to delay them.
  const clients = [forward, ...(await Promise.all([1, 2, 3].map(() => Forward.start(t))))];
  const results = await Promise.allSettled(clients.flatMap((each) => Array.from({ length: 15 }, () => each.open())));
  assert.ok(results.some(({ status }) => status === 'rejected'));
  const message = 'exceeded the rate limit of 4 dials per second';
  await eventually('the message', () => clients.some(({ stderr }) => stderr.includes(message)));
  await echo(socket);
  // Let the limiter recover for the next test.
  await delay(3_000);
});

test('xylem ssh is sealed only under a seal rule', async () => {
  const nodes = ['open-shell', 'shell'];
  const authorities = await Promise.all(nodes.map((node) => xylem(['ssh-authority', `${node}.berlin`])));
  writeFileSync(join(sshd.directory, 'authorities'), authorities.map(({ out }) => out).join(''));
  const audit = (): string => readFileSync(join(deployment.directory, 'p1.audit'), 'utf8');
  for (const node of nodes) {
    const { status, out, err } = await xylem(['ssh', `${ME}@${node}.berlin`, 'echo hello']);
    assert.deepEqual([status, out, err], [0, 'hello\n', '']);
  }
  await eventually('the audit event', () => /"shell[".].*"sealed":true/.test(audit()));
  assert.doesNotMatch(audit(), /"open-shell[".].*"sealed":true/);
});

const REMOVALS = {
  disabled: ['users', 'disable', 'tester'],
  revoked: ['identities', 'revoke', 'user/tester', '--reason', 'laptop lost'],
};
for (const [state, command] of Object.entries(REMOVALS)) {
  test(`a ${state} user loses open connections and is refused the next one`, async (t) => {
    t.after(async () => {
      await deployment.administer('users', 'enable', 'tester');
      await deployment.logInAgain([root]);
    });
    const forward = await Forward.start(t);
    const socket = await forward.warmUp();
    await deployment.administer(...command);
    await assertReset(socket);
    await forward.assertRefused(/revoked|disabled/);
  });
}

test('a stale second factor refuses the next connection only, and an unused lane is closed', async (t) => {
  const unused = await Forward.start(t, `spare.berlin:${ECHO_PORT}`);
  await unused.use();
  const sealedSocket = unused.sockets.at(-1);
  assert.equal(sealedSocket?.destroyed, false);

  const forward = await Forward.start(t);
  await setPolicy([`{ name: echo, allow: [tester], ${ECHO_SCOPE}, mfa: 1m }`]);
  const enrolment = startXylem('mfa', 'add', '--code-file', '-');
  let prompt = '';
  enrolment.stderr.on('data', (chunk) => {
    const [, secret] = /key in the app: (\w+)\n/.exec((prompt += String(chunk))) ?? [];
    if (secret !== undefined && enrolment.stdin.writable) enrolment.stdin.end(computeTotp(secret));
  });
  assert.deepEqual(await once(enrolment, 'exit'), [0, null], prompt);
  const verifiedAt = performance.now();
  const socket = await forward.warmUp();
  await delay(verifiedAt + 30_000 - performance.now());
  await forward.use();
  await delay(verifiedAt + 62_000 - performance.now());
  const { length } = forward.sockets;
  await forward.assertRefused(/second factor required/);
  assert.equal(forward.sockets.length, length, 'the dial did not use the idle lane');
  await echo(socket);

  await eventually('the unused lane to close', () => sealedSocket.destroyed);
});
