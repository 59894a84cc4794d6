/** OpenSSH's client and server on a recorded node, with the agent between them. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { assembleRecording } from '@xylem/recordings';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';
import { runToCompletion } from '@xylem/e2e-kit/running-demo';

const ME = userInfo().username;
const policy = (record: string, more = '') => `rules:
  - { name: work, allow: [bob], sites: [berlin], nodes: [web], logins: [${ME}] }
  - { name: recorded, record: [everyone], sites: [berlin], nodes: [web]${record} }
${more}`;
const ALL = ', channels: [terminal, command, files]';

describe('recording in the agent', () => defineTests(false));
describe('recording through a root proxy without a tunnel', () => defineTests(true));

function defineTests(isForwarded: boolean): void {
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let proxies: JoinedProxy[];
  let entries: JoinedProxy[];
  let home: string;
  let agent;
  let registry;

  const client = () => [
    '--config',
    join(home, 'client.yaml'),
    ...entries.flatMap((one) => ['--root', one.addresses.public]),
  ];
  const xylem = (args: string[], input?: string) => deployment.xylem([...client(), ...args], input);
  const ssh = (...args: string[]) => xylem(['ssh', ...args]);

  async function setPolicy(text: string): Promise<void> {
    writeFileSync(join(deployment.directory, 'next.yaml'), text);
    const { status, err } = await deployment.administer('policy', 'set', join(deployment.directory, 'next.yaml'));
    assert.equal(status, 0, err);
  }

  const readParts = (ids = ['p1', 'p2', 'p3']) =>
    ids
      .map((id) => join(deployment.directory, id, 'recordings'))
      .filter((directory) => existsSync(directory))
      .flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)))
      .filter((file) => file.endsWith('.cast'))
      .map((file) => readFileSync(file, 'utf8'))
      .filter((text) => text !== '')
      .map((text) => ({ text, id: JSON.parse(text.split('\n')[0]).xylem.partOf }));

  /** Waits for the finished recording whose output contains `text`. */
  const findRecording = (text: string, identities: string[] = [], from?: string[]) =>
    eventually(async () => {
      const trust = readFileSync(join(home, 'ca.pem'), 'utf8');
      for (const [id, parts] of Map.groupBy(readParts(from), (part) => part.id)) {
        const options = { id, domain: 'xylem.internal', trust, identities };
        const whole = await assembleRecording(
          parts.map((part) => part.text),
          options,
        );
        const output = whole.events.flatMap(([, code, data]) => (code === 'o' ? data : [])).join('');
        if (whole.isFinished && output.includes(text)) return { ...whole, output };
      }
      return undefined;
    });

  before(async () => {
    deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy: policy(''),
      registry: { keys: isForwarded ? { tunnelsPerAgent: 2 } : {}, env: {} },
    });
    sshd = await startSshd();
    home = join(deployment.directory, 'bob');
    registry = await deployment.startRegistry();
    proxies = [await deployment.startProxy('p1'), await deployment.startProxy('p2')];
    // The site berlin ranks p3 last.
    entries = isForwarded ? [await deployment.startProxy('p3')] : proxies;
    const root = entries.at(-1).addresses.public;
    await deployment.joinAgent('berlin', 'a1', root);
    const ports = [22, 2222].map((port) => ({ port, address: sshd.address }));
    const keys = { nodes: [{ name: 'web', ports }], drain: { deadlineMs: 1_000 } };
    agent = await deployment.startAgent('berlin', 'a1', root, { keys });
    const claimed = () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1').length > 1 || undefined;
    await deployment.recorder.until('both root proxies are claimed', claimed, 60_000);
    const password = join(deployment.directory, 'password');
    writeFileSync(password, 'a long password\n', { mode: 0o600 });
    const { out } = await deployment.administer('users', 'add', 'bob', '--password-file', password);
    const where = ['--root', root, '--pin', /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? '', '--identity-dir', home];
    const login = await deployment.xylem(['login', '--user', 'bob', '--password-file', password, ...where]);
    assert.equal(login.status, 0, login.err);
    writeFileSync(join(sshd.directory, 'authorities'), (await xylem(['ssh-authority', 'web.berlin'])).out);
  });
  after(async () => {
    await deployment.close();
    await sshd.dispose();
  });

  test('a rule without channels admits a terminal, and its refusal of a command names the key', async () => {
    const shell = await ssh('-tt', 'web.berlin', 'echo $((6 * 7))-terminal');
    assert.equal(shell.status, 0, shell.err);
    assert.match(shell.out, /42-terminal/);
    assert.match(shell.err, /this session is recorded/);
    const { header, signedBy, problems } = await findRecording('42-terminal');
    assert.deepEqual([header?.user, header?.login, signedBy, problems], ['bob', ME, 'leaf/berlin/agent/a1', []]);

    const command = await ssh('web.berlin', 'true');
    assert.equal(command.status, 255);
    assert.match(command.err, /channels: \[terminal, command\]/);
  });

  test("the user's certificate does not log in to the node directly", async () => {
    const [host, port] = sshd.address.split(':');
    const options = [
      '-F',
      'none',
      '-o',
      'BatchMode=yes',
      '-o',
      'StrictHostKeyChecking=no',
      '-o',
      'UserKnownHostsFile=/dev/null',
    ];
    const key = ['-i', join(home, 'ssh', 'web.berlin:22')];
    const direct = await runToCompletion('ssh', [...options, ...key, '-p', port, `${ME}@${host}`, 'true']);
    assert.match(direct.stderr, /Permission denied/);
  });

  test("another port's SSH server is recorded too, and is not reached by a plain connection", async () => {
    assert.equal((await ssh('-tt', '-p', '2222', 'web.berlin', 'echo other-port')).status, 0);
    assert.equal((await findRecording('other-port')).header?.address, 'web.berlin:2222');
    for (const port of [22, 2222]) {
      const plain = await xylem(['connect', `web.berlin:${port}`]);
      assert.equal(plain.out, '');
      assert.match(plain.err, /are recorded/);
    }
  });

  test('commands and file transfers are recorded without their contents', async () => {
    await setPolicy(policy(ALL));
    await eventually(async () => (await ssh('web.berlin', 'true')).status === 0);
    const command = await xylem(['ssh', 'web.berlin', 'tr a-z A-Z; exit 3'], 'secret input');
    assert.deepEqual([command.status, command.out], [3, 'SECRET INPUT']);
    assert.equal(
      (await findRecording('tr a-z')).output,
      '$ tr a-z A-Z; exit 3\r\n[exit status 3, input 12 bytes, output 12 bytes]\r\n',
    );

    const [source, copy] = ['source', 'copy'].map((name) => join(deployment.directory, name));
    writeFileSync(source, randomBytes(5_000_000));
    const upload = await xylem(['scp', source, `web.berlin:${copy}`]);
    assert.equal(upload.status, 0, upload.err);
    assert.ok(readFileSync(copy).equals(readFileSync(source)));
    assert.ok((await findRecording(copy)).output.includes(`[upload ${copy}, 5000000 bytes]`));
  });

  test('with recipients, a seal rule admits xylem ssh and only the key reads the recording', async () => {
    const seal = '  - { name: sealed, seal: [everyone], sites: [berlin], nodes: [web] }\n';
    await setPolicy(policy(ALL, seal));
    await eventually(async () => /recordings\.recipients/.test((await ssh('web.berlin', 'true')).err));
    const identity = await generateIdentity();
    await setPolicy(policy(ALL, `${seal}recordings: { recipients: [${await identityToRecipient(identity)}] }\n`));
    await eventually(async () => (await ssh('-tt', 'web.berlin', 'echo hidden-marker')).status === 0);
    assert.deepEqual((await findRecording('hidden-marker', [identity])).problems, []);
    assert.ok(readParts().every(({ text }) => !text.includes('hidden-marker')));
    await setPolicy(policy(ALL));
  });

  test('a session and its recording survive a killed root proxy', async () => {
    await eventually(
      async () =>
        (await ssh('-tt', 'web.berlin', 'echo clear')).status === 0 &&
        readParts().some(({ text }) => text.includes('echo clear')),
    );
    const [program, ...words] = deployment.program;
    const session = spawn(program, [
      ...words,
      ...client(),
      'ssh',
      '-tt',
      'web.berlin',
      'echo be-$?; read x; echo af-$?',
    ]);
    const closed = once(session, 'close');
    session.stdout.resume();
    const holder = await eventually(() =>
      Promise.resolve(proxies.find(({ id }) => readParts([id]).some(({ text }) => text.includes('be-0')))),
    );
    // A recording is stored where the tunnel ends, which may be either peer.
    if (!isForwarded) assert.equal(holder.id, 'p1');
    holder.service.kill('SIGKILL');
    session.stdin.end('\n');
    assert.deepEqual(await closed, [0, null]);
    const { output, problems } = await findRecording('af-0', [], [holder.id === 'p1' ? 'p2' : 'p1', 'p3']);
    assert.match(output, /be-0[^]*af-0/);
    assert.deepEqual(problems, []);
  });

  test('an agent that stops at its drain deadline stores the end of an open session', async () => {
    const [program, ...words] = deployment.program;
    const session = spawn(program, [...words, ...client(), 'ssh', '-tt', 'web.berlin', 'echo open-$?; read x']);
    const closed = once(session, 'close');
    session.stdout.resume();
    await eventually(() => Promise.resolve(readParts().some(({ text }) => text.includes('open-0'))));
    agent.kill('SIGTERM');
    assert.deepEqual(await closed, [255, null]);
    assert.deepEqual((await findRecording('open-0')).problems, []);
  });

  test('a login that needs an unreachable registry says so', async () => {
    await agent.exited;
    registry.kill('SIGKILL');
    deployment.restart('berlin/a1');
    await eventually(async () => /no registry answered/.test((await ssh('web.berlin', 'true')).err));
  });
}
