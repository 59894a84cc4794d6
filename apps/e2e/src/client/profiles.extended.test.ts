/** One user with logins to two deployments, each of which has a site `berlin` with a Kubernetes cluster. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, beforeEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { KubernetesServer, REPOSITORY, childEnvironment, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { fakeClockWrapper, findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { stringify } from 'yaml';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { startStandInNameHelper } from '@xylem/e2e-kit/stand-in-names';
import { onTerminal } from '@xylem/e2e-kit/pseudo-terminal';
import type { Step } from '@xylem/e2e-kit/pseudo-terminal';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

const PASSWORD = 'a long password';
const XYLEM = xylemCommand();
const IN_HOME = ['env', 'XDG_CONFIG_HOME='];
const TYPE_PASSWORD: Step = [/password for alice: /, () => `${PASSWORD}\n`];

interface Site {
  readonly deployment: JoinedDeployment;
  readonly root: string;
  readonly pin: string;
}

const deployments: JoinedDeployment[] = [];
let cluster: KubernetesServer;
let serviceAccountDir: string;
let earlier: readonly string[];
let staging: Site;
let production: Site;
let home: string;

/** The deployment's name is also that of a node, and of the user's Kubernetes group. */
async function startSite(name: string, env: object = {}): Promise<Site> {
  const rules = [
    { name: 'all', allow: ['everyone'], leaves: ['*'], nodes: ['*'] },
    { name: 'kubernetes', allow: ['alice'], leaves: ['berlin'], kubernetesGroups: [name] },
  ];
  // A service must start although its shell selects a profile.
  const registry = { keys: {}, env: { XYLEM_PROFILE: 'other', ...env } };
  const deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: stringify({ admins: ['alice'], rules }),
    registry,
  });
  deployments.push(deployment);
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  await deployment.joinAgent('berlin', 'a1', root);
  await deployment.startAgent('berlin', 'a1', root, {
    nodes: [{ name, port: 7, address: deployment.echoAddress }],
    keys: { kubernetes: { impersonate: true, server: cluster.url, serviceAccountDir } },
  });
  const { recorder } = deployment;
  await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[0], 90_000);
  return { deployment, root, pin: await addUser(deployment, 'alice') };
}

/** Returns the deployment's current pin. */
async function addUser(deployment: JoinedDeployment, ...args: readonly string[]): Promise<string> {
  const { out, err } = await deployment.xylem(
    ['users', 'add', ...args, '--password-file=-', ...deployment.adminFlags],
    PASSWORD,
  );
  return /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? assert.fail(err);
}

async function run([program = '', ...args]: readonly string[], env: object = {}): Promise<XylemResult> {
  const child = spawn(program, args, {
    env: { ...childEnvironment(), KUBECONFIG: '', XDG_CONFIG_HOME: '', HOME: home, ...env },
    timeout: LONG_WAIT_MS,
  });
  child.stdin.on('error', () => undefined).end(PASSWORD);
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { status: child.exitCode, out, err };
}

async function succeed(words: readonly string[], env?: object): Promise<string> {
  const { status, out, err } = await run(words, env);
  assert.equal(status, 0, `${words.join(' ')}: ${err}`);
  return out + err;
}

async function assertFails(words: readonly string[], status: number, message: RegExp, env?: object): Promise<void> {
  const result = await run(words, env);
  assert.match(result.err, message);
  assert.equal(result.status, status);
}

const xylem = (...args: readonly string[]): Promise<string> => succeed([...XYLEM, ...args]);
const login = ({ root, pin }: Site): string[] => [
  'login',
  `--root=${root}`,
  `--pin=${pin}`,
  '--user=alice',
  '--password-file=-',
];
const whoami = (context: string): string[] => [cluster.kubectlPath, '--context', context, 'auth', 'whoami'];
const stored = (...names: readonly string[]): string => join(home, '.config', 'xylem', ...names);

async function reached(flags: readonly string[] = [], env?: object): Promise<string> {
  return /staging|production/.exec(await succeed([...XYLEM, 'ls', ...flags], env))?.[0] ?? '';
}

async function profiles(): Promise<string> {
  const listed = JSON.parse(await xylem('profiles', 'ls', '--json')) as {
    profiles: { name: string; current: boolean }[];
  };
  return listed.profiles.map(({ name, current }) => `${current ? '*' : ''}${name}`).join(' ');
}

/** Returns another address, which leads to whichever deployment `target` returns. */
async function startBalancer(t: TestContext, target: () => Site): Promise<string> {
  const server = createServer((client) => {
    const [host = '', port] = target().root.split(':');
    const upstream = connect(Number(port), host).on('error', () => client.destroy());
    client
      .on('error', () => upstream.destroy())
      .pipe(upstream)
      .pipe(client);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

before(async () => {
  [cluster, earlier] = await Promise.all([KubernetesServer.start(), shippedReleaseCommand(findRelease('0.3'))]);
  await cluster.kubectl('create', 'serviceaccount', 'agent');
  await cluster.kubectl(
    'create',
    'clusterrolebinding',
    'agent',
    '--clusterrole=cluster-admin',
    '--serviceaccount=default:agent',
  );
  serviceAccountDir = await cluster.mountServiceAccount('default', 'agent');
  [staging, production] = await Promise.all([startSite('staging'), startSite('production')]);
});

beforeEach(() => {
  home = mkdtempSync(join(staging.deployment.directory, 'home-'));
});

after(() => Promise.all([cluster.close(), ...deployments.map((deployment) => deployment.close())]));

test('a login to another deployment adds a profile, and the login of 0.3 stays the default one', async () => {
  await succeed([...earlier, ...login(staging)]);
  assert.match(await xylem(...login(production)), /added profile 127-[\d-]+ and switched to it/);
  assert.equal(await reached(), 'production');
  assert.equal(await reached([], { XYLEM_PROFILE: 'default' }), 'staging');
  assert.match(await xylem('whoami', '--profile=default'), /^profile +default$/m);
  assert.match(await xylem('policy', 'get', '--profile=default'), /staging/);
  const onServer = { XYLEM_PROFILE: 'default', XYLEM_ADMIN_DIR: production.deployment.adminDir };
  assert.match(await succeed([...XYLEM, 'policy', 'get'], onServer), /staging/);
  await xylem('login', '--profile=default', '--password-file=-');
  assert.equal(await reached(), 'production');
  assert.match(await xylem('login', '--root', staging.root, '--password-file=-'), /switched to profile default/);
  assert.equal(await reached(), 'staging');
});

test('kubectl contexts and SSH configuration keep their deployment, also those of 0.3', async () => {
  await succeed([...earlier, ...login(staging)]);
  // The saved lines name the xylem in PATH, which is this release, as after an upgrade.
  const installed = { PATH: join(REPOSITORY, 'node_modules', '.bin') };
  await succeed([...earlier, 'kubeconfig', 'berlin', '--context=staging'], installed);
  const [, proxyCommand = ''] = /ProxyCommand (.*)/.exec(await succeed([...earlier, 'ssh-config'], installed)) ?? [];
  await xylem(...login(production), '--profile=prod');
  await xylem('profiles', 'use', 'prod');
  const env = { XYLEM_PROFILE: 'prod' };
  assert.match(await succeed(whoami('staging'), env), /\[staging /);
  await xylem('kubeconfig', 'berlin');
  await xylem('kubeconfig', 'berlin', '--profile=default');
  assert.match(await succeed(whoami('xylem-berlin'), env), /\[staging /);
  assert.match(await succeed(whoami('xylem-berlin.prod'), { XYLEM_PROFILE: 'default' }), /\[production /);
  await assertFails([...XYLEM, 'kubeconfig', 'berlin', '--context=staging'], 2, /belongs to profile default/);

  await xylem('logout', '--profile=default');
  await assertFails(whoami('staging'), 1, /run: xylem login --profile default\n/);
  await assertFails(
    ['sh', '-c', proxyCommand.replace('%h:%p', 'echo.berlin:7')],
    77,
    /xylem login --profile default/,
    env,
  );
  await succeed([...earlier, ...login(production)]);
  await assertFails(whoami('staging'), 1, /added for another deployment/);
});

test('a profile keeps its deployment after a logout and after its removal, until --replace', async () => {
  await xylem(...login(staging));
  await xylem('kubeconfig', 'berlin');
  const intoDefault = [...XYLEM, ...login(production), '--profile=default'];
  await assertFails(intoDefault, 2, /profile default belongs to a deployment with another CA/);
  await xylem('logout');
  await assertFails(intoDefault, 2, /profile default belongs to/);
  await xylem('login', '--password-file=-');
  writeFileSync(stored('notes.tmp'), '');
  await xylem('profiles', 'rm', 'default');
  assert.deepEqual(readdirSync(stored()), ['deployment', 'notes.tmp']);
  await assertFails(intoDefault, 2, /was removed, but belonged/);
  await xylem(...login(production));
  assert.match(await profiles(), /^\*127\S+$/);
  assert.match(await succeed([...intoDefault, '--replace']), /replaced the login/);
  await xylem('kubeconfig', 'berlin', '--profile=default', '--context=new');
  assert.match(await succeed(whoami('new')), /\[production /);
  await assertFails(whoami('xylem-berlin'), 1, /refused/);
});

test('a new address keeps the profile, and another CA at the same address does not', async (t) => {
  let behind = staging;
  const root = await startBalancer(t, () => behind);
  await xylem(...login(staging));
  await xylem('login', '--root', root, '--password-file=-');
  assert.equal(await profiles(), '*default');
  behind = production;
  await assertFails([...XYLEM, 'login', '--root', root, '--password-file=-'], 69, /--pin/);
  assert.match(await xylem(...login({ ...production, root })), /profile default has the same address but another CA/);
  assert.equal(await profiles(), 'default *127-0-0-1');
  assert.equal(await reached(), 'production');
  // The password for one profile is not sent to another profile's deployment.
  behind = staging;
  await assertFails([...XYLEM, 'login', '--password-file=-'], 69, /--pin/);
});

test('a terminal asks for the pin of a second deployment', async () => {
  await xylem(...login(staging));
  const confirm: Step = [new RegExp(`${production.pin}.*yes/no`, 's'), () => 'yes\n'];
  assert.match(
    await onTerminal([...IN_HOME, ...XYLEM, 'login', '--root', production.root], home, confirm, TYPE_PASSWORD),
    /added profile/,
  );
});

test('login, logout and passkeys follow --config and XYLEM_CONFIG', async () => {
  await xylem(...login(staging));
  const [file, identityDir] = [join(home, 'other.yaml'), join(home, 'other')];
  const settings = { root: production.root, pin: production.pin, user: 'alice' };
  for (const content of [stringify({ ...settings, identityDir }), stringify(settings)]) {
    writeFileSync(file, content);
    await xylem('--config', file, 'login', '--password-file=-');
    assert.equal(existsSync(join(identityDir, 'cert.pem')), content.includes('identityDir'));
    assert.equal(await reached(['--config', file]), 'production');
    assert.match(await succeed([...XYLEM, 'logout'], { XYLEM_CONFIG: file }), /^logged out/);
    await assertFails([...XYLEM, '--config', file, 'passkeys', 'approve', 'a'.repeat(20)], 2, /\/(?:other|profiles)\b/);
    assert.equal(readFileSync(file, 'utf8'), content);
  }
  await xylem('--config', join(home, 'new.yaml'), ...login(production));
  assert.equal(await reached(['--config', join(home, 'new.yaml')]), 'production');
  assert.equal(await reached(), 'staging');
  const ofAgent = { XYLEM_IDENTITY_DIR: staging.deployment.agentDirectory('berlin', 'a1') };
  await assertFails([...XYLEM, 'logout'], 2, /not a user's login/, ofAgent);
});

test('an expired login is renewed in a terminal, and the command continues with its input', async () => {
  await xylem(...login(staging));
  await xylem(...login(production), '--profile=prod');
  const expire = (): void => {
    const file = stored('profiles', 'prod', 'identity.json');
    writeFileSync(
      file,
      readFileSync(file, 'utf8').replace(/"notAfterMs": \d+/, `"notAfterMs": ${Date.now() - 60_000}`),
    );
  };
  const prod = `${XYLEM.join(' ')} --profile prod`;
  const inShell = (line: string, ...steps: Step[]): Promise<string> => {
    expire();
    return onTerminal([...IN_HOME, 'sh', '-c', `${line}; echo status $?`], home, ...steps);
  };
  const answer = (reply: string): Step => [
    /your login to profile prod expired .* log in now\? \(yes\/no\) /,
    () => reply,
  ];
  const accept = [answer('yes\n'), TYPE_PASSWORD];
  assert.match(await inShell(`echo piped | ${prod} connect production.berlin:7 > ~/out`, ...accept), /status 0/);
  assert.equal(readFileSync(join(home, 'out'), 'utf8'), 'piped\n');
  const typed: Step = [/logged in as/, () => 'typed\n\u0004'];
  await inShell(`${prod} connect production.berlin:7 > ~/out`, ...accept, typed);
  assert.equal(readFileSync(join(home, 'out'), 'utf8'), 'typed\n');
  const pipeline = await inShell(`${prod} policy get | ${prod} policy diff -`, ...accept);
  assert.match(pipeline, /status 0/);
  assert.equal(pipeline.match(/log in now/g)?.length, 1);
  assert.match(await inShell(`${prod} whoami`, answer('no\n')), /run: xylem login --profile prod\s+status 77/);
  assert.match(await inShell(`${prod} ls`, answer('yes\n'), [TYPE_PASSWORD[0], () => 'wrong password\n']), /status 77/);
  await assertFails([...XYLEM, 'whoami', '--profile=prod'], 77, /^xylem: your login has expired/);
  const tomorrow = fakeClockWrapper('+1d');
  await assertFails(
    [...tomorrow, ...XYLEM, 'ls', '--profile=prod'],
    77,
    /expired .* run: xylem login --profile prod\n$/,
  );
  const asLocalAdmin = `XYLEM_PROFILE=prod ${XYLEM.join(' ')} users ls ${production.deployment.adminFlags.join(' ')}`;
  assert.doesNotMatch(
    await inShell(`${asLocalAdmin} && ${prod} profiles ls && ${prod} logout`),
    /log in now|status [^0]/,
  );
  assert.equal(await profiles(), '*default prod');
});

test('an unanswered offer ends, and with xylem up, kubectl waits for the next login', async (t) => {
  await xylem(...login(await startSite('brief', { XYLEM_AUTHORITY_USER_TTL_MS: '60000' })));
  await xylem('kubeconfig', 'berlin');
  while (!(await xylem('profiles', 'ls')).includes('expired')) await sleep(10_000);
  const unattended = [...IN_HOME, 'sh', '-c', `${XYLEM.join(' ')} ls; echo status $?`];
  assert.match(await onTerminal(unattended, home), /log in now.*run: xylem login\s+status 77/s);

  const helper = await startStandInNameHelper(home);
  t.after(() => xylem('down').finally(() => helper.close()));
  // With an empty PATH, the client finds no program that shows a notification.
  await succeed([...XYLEM, 'up'], { ...helper.env, PATH: home });
  const [program = '', ...args] = whoami('xylem-berlin');
  const kubectl = spawn(program, args, {
    env: { PATH: childEnvironment()['PATH'], HOME: home },
    timeout: LONG_WAIT_MS,
  });
  const output = text(kubectl.stdout);
  assert.match(String(await once(kubectl.stderr, 'data')), /waiting for you to log in again/);
  await xylem('login', '--password-file=-');
  assert.match(await output, /\[brief /);
});

test('a profile follows a CA rotation that it missed while logged out', async () => {
  await xylem(...login(production));
  await xylem('kubeconfig', 'berlin');
  await xylem('logout');
  await xylem(...login(staging));
  const { deployment } = production;
  for (let step = 0; step < 3; step += 1) await deployment.administer('ca', 'rotate', '--force');
  const pin = await addUser(deployment, 'bob');
  assert.notEqual(pin, production.pin);
  assert.match(await xylem(...login({ deployment, root: deployment.enrol, pin })), /switched to profile default/);
  assert.match(await xylem('kubernetes-credential', 'berlin'), /ExecCredential/);
});
