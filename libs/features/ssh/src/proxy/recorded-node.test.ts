/** Tests that a user cannot reach a recorded node without leaving a recording. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { requestRecordedSshCertificate } from '@xylem/api';
import type { Target } from '@xylem/base';
import { PreambleEndpoint, ResumableEndpoint } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import { isRecordingTicket } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { assembleRecording, listRawBytes, Recorder, SegmentsRefusedError } from '@xylem/recordings';
import { eventually } from '@xylem/testkit/eventually';
import type { Client, ClientChannel } from 'ssh2';
import { RecordingIntake } from '@xylem/recordings/proxy';
import { DOMAIN } from '@xylem/root-proxy/testing/credentials';
import { attachStream, RecordedSite } from './testing/recorded-site.ts';
import { ScriptedAgent } from '@xylem/root-proxy/testing/scripted-agent';
import { SSH_ACCOUNT } from './testing/ssh-deployment.ts';

const WEB = { leaf: 'berlin', node: 'web', port: 22 };
const OTHER_PORT = { ...WEB, port: 2_222 };
const RECORDED = { name: 'recorded', record: ['everyone'], nodes: ['web'] };
const MIB = 1_048_576;

let site: RecordedSite;
let address: Target;

before(async () => {
  site = await RecordedSite.start();
  address = { leaf: 'berlin', node: '127-0-0-1', port: site.realPort };
});
after(() => site.close());

function start(client: Client, command: string, pty: boolean): Promise<ClientChannel> {
  return new Promise((resolve, reject) => {
    client.exec(command, { pty }, (error, channel) => (error ? reject(error) : resolve(channel)));
  });
}

/** Returns a command's output and its standard error. */
async function run(client: Client, command: string, pty = true): Promise<string> {
  const channel = await start(client, command, pty);
  return (await Promise.all([text(channel), text(channel.stderr)])).join('');
}

/** Runs a command in a terminal, and waits until a recording has its output. */
async function assertRecorded(client: Client, word: string): Promise<void> {
  const output = `${word}-42`;
  assert.match(await run(client, `echo ${word}-$((6 * 7))`), new RegExp(output));
  const directory = join(site.world.tempDir, 'recordings-p1');
  const hasOutput = (file: string) => file.endsWith('.cast') && readFileSync(join(directory, file)).includes(output);
  await eventually(`a recording has ${output}`, () => readdirSync(directory).some(hasOutput));
}

async function assertRefused(t: TestContext, target: Target): Promise<void> {
  const { outcome } = await site.dial(t, target);
  assert.deepEqual([outcome.grant, outcome.denialReason], [undefined, 'recording-required']);
}

test("A171: a recorded node's address admits no plain connection, and only the node's channels", async (t) => {
  await site.setRules(t, RECORDED);
  await assertRefused(t, address);
  const { outcome } = await site.dial(t, address, { wantsHostKey: true });
  assert.equal(outcome.grant?.recordedBy, 'recorded');
  assert.notEqual(outcome.grant.recording, undefined);
});

test('A171: a rule for the address and the real port records the node, and limits its channels', async (t) => {
  await site.setRules(t, { name: 'host', record: ['everyone'], networks: [`127.0.0.1/32:${site.realPort}`] });
  await assertRefused(t, WEB);
  const client = await site.logIn(t, WEB);
  await assertRecorded(client, 'by-address');
  assert.match(await run(client, 'echo ran', false), /^xylem: .*rule host does not admit commands/);
});

test('A172: an SSH server on another port is recorded, and its greeting never reaches a plain connection', async (t) => {
  await site.setRules(t, RECORDED);
  await assertRecorded(await site.logIn(t, OTHER_PORT), 'other-port');
  const { stream, carried } = attachStream(new ResumableEndpoint((await site.dial(t, OTHER_PORT)).lane));
  let received = '';
  stream.on('data', (chunk: Buffer) => (received += chunk.toString()));
  assert.match(JSON.stringify(await carried.closed), /are recorded/);
  assert.equal(received, '');
});

test('A173: an admitted forward is closed before an SSH server on the node can greet', async (t) => {
  await site.setRules(t, { ...RECORDED, channels: ['terminal', 'forward'] });
  const client = await site.logIn(t, WEB);
  const forward = promisify(client.forwardOut.bind(client));
  await assert.rejects(forward('', 0, 'localhost', WEB.port), /requires recording/);
  const channel = await forward('', 0, '127.0.0.1', site.realPort);
  assert.deepEqual(await Promise.race([once(channel, 'data'), once(channel, 'end')]), []);
  await assertRecorded(client, 'after-forward');
});

test('A174: a dial on a sealed lane that only claims to be recorded is refused', async (t) => {
  await site.setRules(t, RECORDED);
  // Without a signature the agent has no nonce for a host key, and so cannot be the SSH server.
  for (const outcome of [
    await site.dialSealed(t, WEB, { wantsHostKey: true }),
    await site.dialSealed(t, WEB, {}, { recorded: true }),
  ])
    assert.deepEqual([outcome.grant, outcome.denialReason], [undefined, 'recording-required']);
});

test('A175: a certificate from before the rule opens only a recorded session', async (t) => {
  await site.setRules(t);
  const { certificate } = await site.certify(WEB);
  await site.setRules(t, RECORDED);
  await assertRefused(t, WEB);
  await assertRecorded(await site.logIn(t, WEB, certificate), 'kept');
});

test("A175: the node's SSH server does not accept a certificate from after the rule", async (t) => {
  await site.setRules(t);
  await site.logInDirectly(t, WEB);
  await site.setRules(t, RECORDED);
  for (const target of [WEB, OTHER_PORT])
    await assert.rejects(site.logInDirectly(t, target), /Authentication to the node failed/);
});

test('a certificate opens no server that a rule restricts by its address or another name', async (t) => {
  await site.trust('web', 'www', address.node);
  t.after(() => site.trust('web'));
  const record = { name: 'recorded', record: ['everyone'] };
  const deny = { name: 'denied', deny: ['alice'] };
  const www = { ...WEB, node: 'www' };
  // The agent's report of its addresses takes some seconds to reach the registry.
  await site.setRules(t, { ...deny, networks: ['240.0.0.0/24'] });
  await eventually(async () => !isRecordingTicket((await site.certify(WEB)).certificate));
  for (const target of [WEB, www, address]) await site.logInDirectly(t, target);
  for (const [rule, target] of [
    [{ ...record, networks: [`127.0.0.0/24:${site.realPort}`] }, WEB],
    [{ ...record, nodes: ['web'] }, address],
    [{ ...record, nodes: ['web'] }, www],
    [{ ...deny, networks: [`127.0.0.1:${site.realPort}`] }, WEB],
    [{ ...deny, nodes: ['web'] }, address],
  ]) {
    await site.setRules(t, rule);
    await assert.rejects(site.logInDirectly(t, target), /Authentication to the node failed/);
    if ('record' in rule) await assertRecorded(await site.logIn(t, target), target.node);
    else await assert.rejects(site.logIn(t, target), /denie/);
  }
});

test("a server outside a recorded subnet is used unrecorded, with all forwards or the user's own key", async (t) => {
  await site.setRules(t, { name: 'elsewhere', record: ['everyone'], networks: ['240.0.0.0/24'] });
  const client = await site.logIn(t, WEB);
  assert.equal(await run(client, 'echo ran', false), 'ran\n');
  // 127.1 reaches this machine, but is not among the spellings that count as the node's own loopback address.
  const channel = await promisify(client.forwardOut.bind(client))('', 0, '127.1', site.realPort);
  assert.match(String((await once(channel, 'data'))[0]), /^SSH-2.0-OpenSSH/);

  // The server does not trust the CA of www, so the client must see the server itself.
  const www = { ...WEB, node: 'www' };
  const { certificate } = await site.certify(www);
  assert.ok(isRecordingTicket(certificate));
  const { lane } = await site.dial(t, www, { wantsHostKey: true, sshLogin: { login: SSH_ACCOUNT, certificate } });
  const { stream } = attachStream(new PreambleEndpoint(new ResumableEndpoint(lane), () => undefined));
  assert.match(String((await once(stream, 'data'))[0]), /^SSH-2.0-OpenSSH/);
});

test('a login that the node refuses is audited with the session whose recording never starts', async (t) => {
  await site.setRules(t, RECORDED);
  const authorities = join(site.sshd.directory, 'authorities');
  const trusted = readFileSync(authorities);
  t.after(() => writeFileSync(authorities, trusted));
  writeFileSync(authorities, '');
  await assert.rejects(site.logIn(t, WEB));
  const expected = [/user\.ssh-refused/, /"session":"\w+"/, /failed for the account \S+ Check .*xylem ssh-authority/];
  const isRefusal = (line: object): boolean => expected.every((part) => part.test(JSON.stringify(line)));
  await eventually('the refusal is audited', () => site.proxy.log.some(isRefusal));
});

test("A176: only an agent of the node's site exchanges a user's certificate, for that node and an allowed account", async (t) => {
  await site.setRules(t, RECORDED);
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const key = publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
  const request = { target: 'web.berlin:22', ticket: (await site.certify(WEB)).certificate, login: SSH_ACCOUNT, key };
  const exchange = async (identity: Identity, changes = {}) => {
    const caller = { domain: DOMAIN, material: await site.world.credentials.material(identity) };
    return requestRecordedSshCertificate(site.registries, caller, { ...request, ...changes });
  };
  const agent = { kind: 'agent', leaf: 'berlin', agent: 'a1' } as const;
  assert.match((await exchange(agent)).certificate, /^ecdsa-sha2-nistp256-cert/);
  await assert.rejects(exchange({ kind: 'user', user: 'alice' }), /agent/);
  await assert.rejects(exchange({ kind: 'proxy', proxy: 'p1' }), /agent/);
  await assert.rejects(exchange({ ...agent, leaf: 'tokyo' }), /for another node/);
  await assert.rejects(exchange(agent, { target: 'db.berlin:22' }), /for another node/);
  await assert.rejects(exchange(agent, { login: 'somebody' }), /does not allow the login name/);
});

test('A176: a user cannot log in with the certificate of another login by appending their own key', async (t) => {
  await site.setRules(t, RECORDED);
  const [type, own] = (await site.certify(WEB)).certificate.split(' ');
  const [, foreign] = (await site.certify(WEB, await site.addLogin('other'))).certificate.split(' ');
  const joined = Buffer.concat([foreign, own].map((blob) => Buffer.from(blob, 'base64')));
  await assert.rejects(site.logIn(t, WEB, `${type} ${joined.toString('base64')}`), /node closed the connection/);
});

test('A177: an agent that cannot record is not sent a dial for a recorded SSH server', async (t) => {
  await site.setRules(t, { ...RECORDED, nodes: ['web:22,80'] });
  const older = await ScriptedAgent.attach(site.world, site.proxy, 'old', 'a1', { capabilities: undefined });
  t.after(() => older.channel.close());
  for (const more of [{}, { seal: { reusable: true } }]) {
    const { outcome } = await site.dial(t, { leaf: 'old', node: 'web', port: 80 }, { wantsHostKey: true }, more);
    assert.equal(outcome.denialReason, 'agent-too-old');
    assert.match(outcome.detail, /agent old\/a1 is older than .* must upgrade it/);
  }
});

test('A178: a command does not start if its recording cannot be stored', async (t) => {
  await site.setRules(t, RECORDED);
  const client = await site.logIn(t, WEB);
  t.mock.method(RecordingIntake.prototype, 'append', () => Promise.reject(new SegmentsRefusedError('disk full')));
  const marker = join(site.world.tempDir, 'started');
  assert.match(await run(client, `touch ${marker}`), /^xylem: .*disk full/);
  assert.equal(existsSync(marker), false);
});

test('A179: a session pauses while its recording is not stored, and closes when the storage fails', async (t) => {
  await site.setRules(t, RECORDED);
  const client = await site.logIn(t, WEB);
  const channel = await start(client, String.raw`read line; tr '\0' x < /dev/zero`, true);
  const stall = Promise.withResolvers<void>();
  t.mock.method(RecordingIntake.prototype, 'append', () => stall.promise);
  let bytes = 0;
  channel.on('data', (chunk: Buffer) => (bytes += chunk.length)).write('\n');
  await eventually('output that is not stored', () => bytes > 2_048);
  // Another login takes many round trips, during which a session that did not pause would print much more.
  await site.logIn(t, WEB);
  stall.reject(new SegmentsRefusedError('disk full'));
  assert.match(await text(channel.stderr), /must be recorded, but recording failed: disk full/);
  assert.ok(bytes < 1.25 * MIB, `the user saw ${bytes} bytes`);
});

test('a terminal prints 15 MB in a few round trips to the root proxy, and all of it is recorded', async (t) => {
  await site.setRules(t, RECORDED);
  const client = await site.logIn(t, WEB);
  const output = t.mock.method(Recorder.prototype, 'output');
  const channel = await start(client, "read line; seq -f '%073g' 200000", true);
  // A round trip ends when the session has paused. Only then do the root proxy's responses reach the agent.
  const upload: GrpcChannel['upload'] = Reflect.get(GrpcChannel.prototype, 'upload');
  const held: { readonly answered: Promise<unknown>; readonly release: () => void }[] = [];
  const link = t.mock.method(GrpcChannel.prototype, 'upload', function (this: GrpcChannel, ...call) {
    const [answered, { promise, resolve }] = [upload.apply(this, call), Promise.withResolvers<void>()];
    held.push({ answered: answered.catch(() => undefined), release: resolve });
    return promise.then(() => answered);
  });
  let [shown, roundTrips] = ['', 0];
  void text(channel).then((all) => (shown = all));
  channel.write('\n');
  const recorder = await eventually('output', () => output.mock.calls[0]?.this as Recorder | undefined);
  output.mock.restore();
  for (; shown === ''; roundTrips += 1) {
    await eventually('a pause', () => shown !== '' || (recorder.needsDrain && held.length > 0), { intervalMs: 5 });
    const calls = held.splice(0);
    await Promise.all(calls.map(({ answered }) => answered));
    for (const { release } of calls) release();
  }
  link.mock.restore();
  assert.equal(shown.length, 15_000_002);
  for (const { release } of held) release();
  client.end();
  await recorder.finished;

  const directory = join(site.world.tempDir, 'recordings-p1');
  const names = readdirSync(directory).filter((name) => name.endsWith('.cast'));
  const files = names.map((name) => readFileSync(join(directory, name))).filter((file) => file.includes(recorder.id));
  const trust = { domain: DOMAIN, trust: site.world.credentials.authority.ca };
  const { events, problems, isFinished } = await assembleRecording(files, {
    id: recorder.id,
    identities: [],
    ...trust,
  });
  assert.deepEqual([problems, isFinished], [[], true]);
  const recorded = Buffer.concat([...listRawBytes(events)]).toString();
  assert.ok(recorded.slice(recorded.indexOf('\n') + 1) === shown, 'the recording differs from the output');
  // One message at a time would take 170, and 1 MiB at a time takes 15.
  t.diagnostic(`${roundTrips} round trips`);
  assert.ok(roundTrips < 60, `${roundTrips} round trips`);
});

test('a connection whose recording has failed is recorded again once the storage is repaired', async (t) => {
  await site.setRules(t, RECORDED);
  const client = await site.logIn(t, WEB);
  await assertRecorded(client, 'before-failure');
  const full = t.mock.method(RecordingIntake.prototype, 'append', () =>
    Promise.reject(new SegmentsRefusedError('disk full')),
  );
  for (const command of ['echo first-$?', 'echo second-$?'])
    assert.match(await run(client, command), /^xylem: .*disk full[^\n]*\n$/);
  full.mock.restore();
  await assertRecorded(client, 'after-repair');
});
