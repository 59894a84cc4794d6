/** Second factors in Chromium, in the CLI on a terminal, and with OpenSSH at the gateway. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createConnection } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Balancer } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { onTerminal } from '@xylem/e2e-kit/pseudo-terminal';
import type { Step } from '@xylem/e2e-kit/pseudo-terminal';

const ME = userInfo().username;
const PASSWORD = 'a long password';
const POLICY = `requireMfa: [group:strict]
rules:
  - { name: all, allow: [everyone], leaves: [berlin], nodes: ['*'], logins: [${ME}], publish: [20000] }
  - { name: sensitive, allow: [everyone], leaves: [berlin], nodes: [db, echo], logins: [${ME}], mfa: 10m }
`;

describe('second factors', () => {
  const balancer = new Balancer();
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let browser: Browser;
  let page: Page;
  let [root, pin, password, key] = ['', '', '', ''];
  let codes: string[] = [];

  const inDir = (name: string): string => join(deployment.directory, name);
  const cli = (login: string, ...args: string[]): string[] => ['--config', join(inDir(login), 'client.yaml'), ...args];
  const typing = (args: string[], ...steps: Step[]) =>
    onTerminal([...deployment.program, ...args], deployment.directory, ...steps);
  const loginArgs = (user: string, directory = user): string[] => [
    'login',
    '--root',
    root.replace('localhost', '127.0.0.1'),
    '--pin',
    pin,
    '--user',
    user,
    '--password-file',
    password,
    '--identity-dir',
    inDir(directory),
  ];
  const ssh = (args: string[], ...steps: Step[]) =>
    onTerminal(['ssh', '-F', inDir('ssh_config'), ...args], deployment.directory, ...steps);
  const press = (name: string) => page.getByRole('button', { name, exact: true }).last().click();
  const recoveryCode = (): string => `${codes.pop()}\n`;
  const look = (name: string): Promise<void> => assertAccessible(page, name);
  const signIn = async (user: string, path: string): Promise<void> => {
    await page.context().clearCookies();
    await page.evaluate('localStorage.clear()');
    await page.goto(`http://${root}${path}`);
    await page.getByLabel('Name').fill(user);
    await page.getByLabel('Password').fill(PASSWORD);
    await page.keyboard.press('Enter');
  };
  const enrolInBrowser = async (): Promise<string> => {
    const secret = await page.getByText(/^[A-Z2-7]{32}$/).innerText();
    await look('enrol');
    await page.getByLabel('Code from your authenticator app').fill(computeTotp(secret));
    await press('Verify');
    await page.getByRole('heading', { name: 'Save your recovery codes' }).waitFor();
    await look('recovery');
    await press('I have saved them');
    return secret;
  };

  before(async () => {
    root = `localhost:${await balancer.listen('127.0.0.1:0')}`;
    const registry = { keys: { root }, env: {} };
    deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy: POLICY,
      registry,
      isAudited: true,
    });
    [sshd, browser] = await Promise.all([startSshd(), openBrowser(), deployment.startRegistry()]);
    const { public: address } = (await deployment.startProxy('p1')).addresses;
    balancer.setBackends([address]);
    await deployment.joinAgent('berlin', 'a1', address);
    await deployment.startAgent('berlin', 'a1', address, {
      nodes: [{ name: 'db', port: 22, address: sshd.address }],
    });
    [password, key] = [inDir('tester.password'), inDir('key')];
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    const options = [
      `IdentityFile ${key}`,
      'IdentitiesOnly yes',
      'StrictHostKeyChecking no',
      `UserKnownHostsFile ${inDir('hosts')}`,
    ];
    writeFileSync(
      inDir('ssh_config'),
      ['Host gateway', 'HostName 127.0.0.1', `Port ${root.split(':')[1]}`, 'Host *', ...options].join('\n'),
    );
    const { out } = await deployment.administer(
      'users',
      'add',
      'alice',
      '--password-file',
      password,
      '--ssh-key',
      `${key}.pub`,
    );
    pin = /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? '';
    writeFileSync(
      join(sshd.directory, 'authorities'),
      (await deployment.xylem(cli('tester', 'ssh-authority', 'db.berlin'))).out,
    );
    await deployment.recorder.until(
      'a claim',
      () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[0],
      60_000,
    );
    page = await openPage(browser, []);
  });
  after(async () => {
    await browser?.close();
    await Promise.all([deployment.close(), sshd.dispose()]);
    balancer.close();
  });

  test('the agent accepts a factor only from the login that presented it', async () => {
    await deployment.xylem(loginArgs('alice', 'stolen'));
    await deployment.xylem(loginArgs('alice'));
    const enrolled = await typing(cli('alice', 'ssh', 'db.berlin', 'echo in$((1+1))'), [
      /key in the app: (\w+)[^]*app: $/,
      ([, secret = '']) => `${computeTotp(secret)}\n`,
    ]);
    assert.match(enrolled, /db\.berlin:22 requires a second factor[^]*█[^]*in2/);
    codes = enrolled.match(/\b(?:[a-z2-7]{4}-){3}[a-z2-7]{4}\b/g) ?? [];
    assert.equal((await deployment.xylem(cli('alice', 'connect', 'echo.berlin:7'), 'hello')).out, 'hello');
    copyFileSync(join(inDir('alice'), 'mfa-proof'), join(inDir('stolen'), 'mfa-proof'));
    const refused = await deployment.xylem(cli('stolen', 'connect', 'echo.berlin:7'), 'hello');
    assert.equal(refused.status, 77);
    assert.match(
      refused.err,
      /second factor required: echo\.berlin:7 requires verification within the last 10m .* xylem mfa verify/,
    );
    rmSync(join(inDir('alice'), 'mfa-proof'));
    assert.equal((await deployment.xylem(cli('alice', 'mfa', 'verify', '--code-file', '-'), recoveryCode())).status, 0);
    assert.equal((await deployment.xylem(cli('alice', 'connect', 'echo.berlin:7'), 'again')).out, 'again');
  });

  test('neither an access token nor a published port gets around the rule', async () => {
    const connect = (login: string): Promise<string> => {
      const token = readFileSync(join(inDir(login), 'access-token'), 'utf8').trim();
      const socket = createConnection(Number(root.split(':')[1]), '127.0.0.1');
      socket.write(
        `CONNECT echo.berlin:7 HTTP/1.1\r\nHost: echo.berlin:7\r\nProxy-Authorization: Bearer ${token}\r\n\r\n`,
      );
      return once(socket, 'data')
        .then(String)
        .finally(() => socket.destroy());
    };
    assert.match(await connect('stolen'), /^HTTP\/1\.1 403/);
    assert.match(await connect('alice'), /^HTTP\/1\.1 200/);
    await deployment.xylem(cli('stolen', 'mfa', 'verify', '--code-file', '-'), recoveryCode());
    assert.match(await connect('stolen'), /^HTTP\/1\.1 200/);
    assert.match((await deployment.xylem(cli('alice', 'publish', 'echo.berlin:7'))).err, /requires a second factor/);
  });

  test('the SSH gateway asks by keyboard-interactive, also as a jump host', async () => {
    const prompt = /Verification code: $/;
    const direct = await ssh(
      ['-l', 'db.berlin', 'gateway', 'echo in$((1+1))'],
      [prompt, () => '000\n'],
      [prompt, recoveryCode],
    );
    assert.match(direct, /the code is incorrect[^]*in2/);
    // The agent does not offer this port, so only the node's SSH server can carry the forward.
    const forward = ['-W', `localhost:${sshd.address.split(':')[1]}`, '-l', 'db.berlin', 'gateway'];
    await ssh(forward, [prompt, recoveryCode], [/SSH-2\.0-OpenSSH/, () => 'bye\n']);
    assert.match(await ssh(['-W', 'db.berlin:22', 'gateway']), /second factor required.*ssh -J mfa@/);
    writeFileSync(join(sshd.directory, 'authorized_keys'), readFileSync(`${key}.pub`));
    assert.match(await ssh(['-J', 'mfa@gateway', `${ME}@db.berlin`, 'echo in$((1+1))'], [prompt, recoveryCode]), /in2/);
  });

  test('an invited user whom the policy covers enrols on the invitation page, and needs a code to sign in', async () => {
    const { url } = JSON.parse(
      (await deployment.administer('users', 'invite', 'carol', '--group', 'strict', '--json')).out,
    );
    await page.goto(url.replace('https:', 'http:'));
    await page.getByLabel('New password').fill(PASSWORD);
    await page.getByLabel('Repeat the password').fill(PASSWORD);
    await page.keyboard.press('Enter');
    const secret = await enrolInBrowser();
    await page.getByText('Your account is ready').waitFor();
    await signIn('carol', '/account');
    await page.getByLabel('Code from your authenticator app').fill('000');
    await press('Verify');
    await page.getByText('The code is incorrect.').waitFor();
    await look('verify');
    await page.getByLabel('Code from your authenticator app').fill(computeTotp(secret, 1));
    await press('Verify');
    await page.getByText('10 left').waitFor();
    await look('account');
  });

  test('a passkey approves a login of the CLI and of the SSH gateway in the browser', async () => {
    const devices = await page.context().newCDPSession(page);
    await devices.send('WebAuthn.enable');
    const options = {
      protocol: 'ctap2',
      transport: 'internal',
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
    } as const;
    await devices.send('WebAuthn.addVirtualAuthenticator', { options });
    await press('Create new codes: recovery codes');
    await press('Create new codes');
    const [code = ''] = (await page.getByText(/^[a-z2-7]{4}-[a-z2-7]{4}-/).innerText()).split(/\s+/);
    await press('I have saved them');
    await press('Add a passkey');
    const approval = (await page.getByText(/^xylem passkeys approve/).innerText()).split(' ').slice(1);
    assert.match((await deployment.xylem(loginArgs('carol'))).err, /without a terminal; add --code-file/);
    await deployment.xylem([...loginArgs('carol'), '--code-file', '-'], code);
    const approved = await deployment.xylem([...approval, '--identity-dir', inDir('carol')]);
    assert.equal(approved.status, 0, approved.err);
    const approve = (reply: string): Step => [
      /(http:\S+approve#[\w-]+)[^]*: $/,
      async ([, url = '']) => {
        await page.goto('about:blank');
        await page.goto(url);
        await page.getByText('Approve this request?').waitFor();
        await look('approve');
        await press('Approve with a passkey');
        await page.getByText('Return to your terminal.').waitFor();
        return reply;
      },
    ];
    assert.match(await typing(loginArgs('carol'), approve('')), /logged in as carol/);
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', `${key}2`]);
    await deployment.xylem(cli('carol', 'ssh-keys', 'add', `${key}2.pub`));
    assert.match(await ssh(['-i', `${key}2`, '-l', 'db.berlin', 'gateway', 'echo in$((1+1))'], approve('\n')), /in2/);
    assert.match((await deployment.administer('users', 'ls')).out, /^carol .* TOTP, passkey$/m);
  });

  test('the web UI asks in a dialog, and then opens the terminal and the files', async () => {
    await signIn('tester', '/');
    await page.getByRole('link', { name: 'tester Account' }).waitFor();
    await page.getByRole('link', { name: /Files.*db\.berlin/i }).click();
    await enrolInBrowser();
    await page.getByRole('table').waitFor();
    await deployment.administer('users', 'reset-mfa', 'tester');
    await signIn('tester', '/');
    await page
      .getByRole('button', { name: /Terminal.*db/i })
      .first()
      .click();
    await enrolInBrowser();
    await page
      .locator('.xterm-rows')
      .getByText(/[$#] *$/)
      .first()
      .waitFor();
    await page.locator('.xterm-helper-textarea').focus();
    await page.keyboard.type('echo in$((1+1))\n');
    await page.getByText('in2').first().waitFor();
  });

  test('policy check explains the requirement, and the audit log has every step', async () => {
    const { reason, mfaMaxAgeSeconds } = JSON.parse(
      (await deployment.administer('policy', 'check', 'carol', 'db.berlin', '--json')).out,
    );
    assert.match(
      reason,
      /rule sensitive requires second-factor verification within the last 10m; logging in requires a second factor/,
    );
    assert.equal(mfaMaxAgeSeconds, 600);
    const audit = globSync(inDir('**/*.audit'))
      .map((file) => readFileSync(file, 'utf8'))
      .join('');
    for (const line of [
      /"user\.mfa-challenged"/,
      /"user\.mfa".*"passkey"/,
      /"user\.mfa".*"denied"/,
      /"add-totp"/,
      /"user\.mfa-reset"/,
      /"dial\.denied".*second factor required/,
    ])
      assert.match(audit, line);
  });
});
