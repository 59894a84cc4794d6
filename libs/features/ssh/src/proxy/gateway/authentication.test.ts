/**
 * Tests both authentication steps of the SSH gateway: from the user to the gateway, and from the gateway to the node.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, beforeEach, test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { sshString } from '@xylem/pki';
import { encodeSshMessage } from '../../index.ts';
import type { FilesLogin } from '../files/messages.ts';
import { RegistryChannel } from '@xylem/root-proxy/registry/registry-channel';
import { answerInBrowser, answerWithSsh } from '../testing/login-dialogue.ts';
import { startPromptingNode } from '../testing/prompting-node.ts';
import type { PromptingNode } from '../testing/prompting-node.ts';
import { runScript, SSH_ACCOUNT, SshDeployment } from '../testing/ssh-deployment.ts';

let node: PromptingNode;
let sshd: SshdProcess;
/** An sshd that requires a second key after the certificate. */
let strict: SshdProcess;
let deployment: SshDeployment;

before(async () => {
  const config = ['AuthenticationMethods publickey,publickey'];
  [node, sshd, strict] = await Promise.all([startPromptingNode(), startSshd(), startSshd({ config })]);
  deployment = await SshDeployment.start({ mfa: node.port, web: sshd, strict });
});
beforeEach(() => void node.received.splice(0));
after(async () => {
  await deployment.world.close();
  node.close();
  await Promise.all([sshd.dispose(), strict.dispose()]);
});

test('ssh is shown the banner, every round of prompts, and messages without a prompt', async () => {
  const { out, err, prompts } = await answerWithSsh(deployment, 'mfa', 'rounds', ['secret', 't1', '123456']);
  assert.equal(out, 'welcome\n', err);
  assert.deepEqual(prompts, ['Password:', 'Token serial:', 'One-time password:']);
  assert.match(err, /Authorized use only[^]*expires in 3 days[^]*code from your <token>/);
  assert.equal(err.match(/Authorized use only/g)?.length, 1);
});

test('after a partial success, a wrong code is audited and only the code is asked for again', async () => {
  const { out, err, prompts } = await answerWithSsh(deployment, 'mfa', 'partial', ['secret', '000000', '123456']);
  assert.equal(out, 'welcome\n', err);
  assert.deepEqual(prompts, ['Password of partial on the node:', 'Verification code:', 'Verification code:']);
  assert.deepEqual(node.received, ['secret', '000000', '123456']);
  await deployment.audited(/user\.ssh-refused.*"login":"partial"/);
});

test('an expired password is changed once the new one has been typed twice', async () => {
  const { out, err } = await answerWithSsh(deployment, 'mfa', 'expired', ['secret', 'new', 'typo', 'new', 'new']);
  assert.equal(out, 'welcome\n', err);
  assert.match(err, /password has expired[^]*do not match/);
  assert.deepEqual(node.received, ['secret', 'new']);
});

test('a user who gives no password is refused with the reason', async () => {
  const { status, err } = await answerWithSsh(deployment, 'mfa', 'partial', []);
  assert.equal(status, 255);
  assert.match(err, /Authentication to the node failed[^]*Permission denied/);
});

test('a user is told when the registry cannot check the key, but not its internal error', async (t) => {
  const failure = new StatusError(Status.UNAVAILABLE, 'cannot write the audit file /secret/path');
  const unary = Reflect.get(RegistryChannel.prototype, 'unary');
  // The root proxy also calls the registry in the background.
  t.mock.method(RegistryChannel.prototype, 'unary', function (method, ...rest) {
    return method.path.endsWith('/LogInBySsh') ? Promise.reject(failure) : unary.call(this, method, ...rest);
  });
  const { status, err } = await runScript(
    `ssh -o LogLevel=INFO -o BatchMode=yes ${deployment.destination('web')} true`,
  );
  assert.equal(status, 255);
  assert.match(err, /cannot check your key, because the registry is unavailable; .*xylem doctor/);
  assert.doesNotMatch(err, /secret/);
});

test('the web terminal uses the password only for the password prompt, and prints the banner as text', async () => {
  const { questions, output } = await answerInBrowser(deployment, 'mfa', 'rounds', [
    { kind: 'password', password: 'secret' },
    { kind: 'answers', answers: ['t1', '123456'] },
  ]);
  assert.deepEqual(node.received, ['secret', 't1', '123456']);
  assert.deepEqual(questions[1]?.kind === 'challenge' && questions[1].challenge.prompts, [
    { text: 'Token serial: ', isEchoed: true },
    { text: 'One-time password: ', isEchoed: false },
  ]);
  assert.match(output, /^Authorized use only\.\[2J\s+Your password expires in 3 days\.\r\nwelcome/);
});

test('the web terminal asks for a key when sshd requires one after the certificate', async () => {
  const key = readFileSync(join(deployment.directory, 'key'), 'utf8');
  const { questions, output } = await answerInBrowser(deployment, 'strict', SSH_ACCOUNT, [
    { kind: 'key', key, passphrase: '' },
  ]);
  assert.deepEqual(questions, [{ kind: 'login', login: SSH_ACCOUNT, problem: '', banner: '', isContinued: true }]);
  assert.match(output, /welcome/);
});

test('the file browser continues a login with the code from a second request', async () => {
  const logIn = async (body: object): Promise<FilesLogin> => {
    const headers = { authorization: `Bearer ${deployment.world.token('alice')}` };
    const url = `http://127.0.0.1:${deployment.port}/api/files/mfa.berlin:80/log-in`;
    return (await (await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).json()) as FilesLogin;
  };
  const first = await logIn({ login: 'partial', proof: { kind: 'password', password: 'secret' } });
  assert.equal(first.kind === 'challenge' && first.challenge.prompts[0]?.text, 'Verification code: ');
  assert.deepEqual(await logIn({ login: '', answers: ['123456'] }), {
    kind: 'open',
    login: 'partial',
    logins: [SSH_ACCOUNT],
  });
  assert.deepEqual(node.received, ['secret', '123456']);
});

test('ssh logs in with a security key', async (t) => {
  const type = 'sk-ssh-ed25519@openssh.com';
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const point = Buffer.from(publicKey.export({ format: 'jwk' }).x ?? '', 'base64url');
  const blob = Buffer.concat([type, point, 'ssh:'].map(sshString));
  const sha256 = (data: string | Buffer): Buffer => createHash('sha256').update(data).digest();
  // This SSH agent simulates a hardware security key. It answers requests to list keys (message 11) and to sign.
  const agent = createServer((socket) =>
    socket.on('data', (request: Buffer) => {
      if (request.length === 4) return;
      const message = request.subarray(request[0] === 0 ? 4 : 0);
      if (message[0] === 11) return void socket.write(sshString(encodeSshMessage(12, 1, sshString(blob), '')));
      if (message[0] !== 13) return void socket.write(sshString(Buffer.of(5)));
      const flagsAndCounter = Buffer.of(1, 0, 0, 0, 1);
      const data = message.subarray(1 + 4 + blob.length + 4, -4);
      const signature = sign(null, Buffer.concat([sha256('ssh:'), flagsAndCounter, sha256(data)]), privateKey);
      const encoded = Buffer.concat([sshString(type), sshString(signature), flagsAndCounter]);
      socket.write(sshString(encodeSshMessage(14, sshString(encoded))));
    }),
  );
  t.after(() => agent.close());
  const path = join(deployment.directory, 'agent');
  await once(agent.listen(path), 'listening');
  const line = `${type} ${blob.toString('base64')}`;
  writeFileSync(join(deployment.directory, 'sk.pub'), line, { mode: 0o600 });
  await deployment.register(line);
  const { out, err } = await runScript(`ssh -v ${deployment.destination('web', 'sk.pub')} echo in`, {
    SSH_AUTH_SOCK: path,
  });
  assert.equal(out, 'in\n', err);
  assert.match(err, /server-sig-algs=<.*sk-ssh-ed25519@openssh\.com/);
});

test('the gateway asks for the host key that the agent pinned, when the node gains a preferred one', async (t) => {
  const older = join(deployment.directory, 'ecdsa_host_key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ecdsa', '-N', '', '-f', older]);
  const server = await startSshd({ config: [`HostKey ${older}`, 'HostKeyAlgorithms ecdsa-sha2-nistp256'] });
  const own = await SshDeployment.start({ web: server });
  t.after(() => own.world.close().then(() => server.dispose()));
  assert.equal((await runScript(`ssh ${own.destination('web')} echo in`)).out, 'in\n');
  const config = join(server.directory, 'sshd_config');
  writeFileSync(config, readFileSync(config, 'utf8').replace(/^HostKeyAlgorithms .*/m, ''));
  await server.restartWithNewHostKey();
  const { out, err } = await runScript(`ssh ${own.destination('web')} echo in`);
  assert.equal(out, 'in\n', err);
});

test('ssh-keyscan, which waits for the server to speak first, gets the host key', async () => {
  const { out, err } = await runScript(`ssh-keyscan -T 20 -t ecdsa -p ${deployment.port} 127.0.0.1`);
  assert.match(out, /^\[127\.0\.0\.1\]:\d+ ecdsa-sha2-nistp256 AAAA\S+\n$/m, err);
});

test('a silent client is greeted with a 408 first, after which a browser retries on a new connection', async (t) => {
  const socket = connect(deployment.port, '127.0.0.1').setEncoding('latin1');
  t.after(() => socket.destroy());
  const [greeting] = await once(socket, 'data');
  assert.match(String(greeting), /^HTTP\/1\.1 408 .*\r\n(.+\r\n)+\r\nSSH-2\.0-.+\r\n$/);
});

test('a node without a supported key exchange or cipher is reported with the remedy', async (t) => {
  const kex = await startSshd({ config: ['KexAlgorithms sntrup761x25519-sha512@openssh.com'] });
  const cipher = await startSshd({ config: ['Ciphers aes128-cbc'] });
  const own = await SshDeployment.start({ kex, cipher });
  t.after(() => own.world.close().then(() => Promise.all([kex.dispose(), cipher.dispose()])));
  const { status, err } = await runScript(`ssh ${own.destination('kex')} true`);
  assert.equal(status, 255);
  assert.match(err, /no key exchange .* xylem ssh.* mlkem768x25519-sha256 or curve25519-sha256 to KexAlgorithms/);
  assert.match((await answerInBrowser(own, 'kex', SSH_ACCOUNT, [])).messages, /to KexAlgorithms/);
  assert.match((await runScript(`ssh ${own.destination('cipher')} true`)).err, /no cipher .* to Ciphers/);
});
