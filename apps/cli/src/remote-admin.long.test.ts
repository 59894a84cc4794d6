/** Tests remote administration by a logged-in user on a machine that knows only the root proxy's public port. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { freeAddress } from '@xylem/testkit';
import { fileTlsSource } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import { identityFiles } from '@xylem/client/cluster/root-proxy-client';
import { runCommand, runXylem, startXylem } from './testing/run.ts';
import type { CliResult } from './testing/run.ts';

const PASSWORD = 'a long enough password';
const POLICY = `admins: [alice, bob]
rules:
  - name: berlin-web
    allow: [alice]
    leaves: [berlin]
    nodes: [web]
  - name: everywhere
    allow: [alice]
    leaves: ['*']
    nodes: ['*']
    publish: ['*.example.com']
apps:
  wiki.example.com: web.berlin:80
`;

const tempDir = mkdtempSync(join(tmpdir(), 'xylem-remote-admin-'));
const server = join(tempDir, 'server');
const stops: (() => Promise<unknown>)[] = [];
let root = '';
let pin = '';

/** Starts a long-running command and resolves with its output once that matches `ready`. */
async function start(
  args: readonly string[],
  ready: RegExp,
  env: NodeJS.ProcessEnv = {},
  input?: string,
): Promise<string> {
  const child = startXylem(args, { HOME: tempDir, ...env });
  if (input !== undefined) child.stdin.end(input);
  const closed = once(child, 'close');
  stops.push(() => (child.kill('SIGKILL'), closed));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  await eventually(() => ready.test(output) || child.exitCode !== null, { describe: () => output });
  assert.match(output, ready);
  return output;
}

const loginDirectory = (user: string): string => join(tempDir, user, '.config', 'xylem');
const runAs = (user: string, ...args: readonly string[]): Promise<CliResult> =>
  runCommand([...args, '--root', root, '--identity-dir', loginDirectory(user)]);

async function succeed(command: Promise<CliResult>): Promise<string> {
  const { status, out, err } = await command;
  assert.equal(status, 0, `${out}${err}`);
  return out;
}

function logIn(user: string): Promise<string> {
  const args = ['login', '--root', root, '--pin', pin, '--user', user, '--password-file', '-'];
  return succeed(runXylem(args, { HOME: join(tempDir, user) }, PASSWORD));
}

function writeFile(name: string, text: string): string {
  writeFileSync(join(tempDir, name), text, { mode: 0o600 });
  return join(tempDir, name);
}

async function joinAgent(name: string, node: string): Promise<void> {
  const token = await succeed(runAs('alice', 'tokens', 'add', '--site', 'berlin'));
  const args = ['join', '--name', name, '--node', node, '--dir', join(tempDir, name), '--no-start'];
  await succeed(runXylem(args, { HOME: tempDir }, token));
  // Agents that join at the same time would choose the same default port for ops.listen.
  const env = { XYLEM_OPS_LISTEN: '127.0.0.1:0', XYLEM_LOG_LEVEL: 'info' };
  await start(['leaf-agent', '--config', join(tempDir, name, 'leaf-agent.yaml')], /service\.ready/, env);
}

before(async () => {
  root = await freeAddress();
  const address = ['--address', '127.0.0.1', '--port', root.split(':')[1] ?? ''];
  const user = ['--user', 'alice', '--password-file', writeFile('password', PASSWORD)];
  const output = await start(['server', '--dir', server, '--site', 'first', ...address, ...user], /more machines/);
  pin = /sha256:[0-9a-f]+/.exec(output)?.[0] ?? assert.fail(output);
  await logIn('alice');
});

after(async () => {
  await Promise.all(stops.map((stop) => stop()));
  rmSync(tempDir, { recursive: true, force: true });
});

describe('administration with a login', () => {
  it('manages users, the policy, tokens and identities, and is audited under the user name', async () => {
    await succeed(runAs('alice', 'users', 'add', 'bob', '--password-file', join(tempDir, 'password')));
    await succeed(runAs('alice', 'policy', 'set', writeFile('policy.yaml', POLICY)));
    await succeed(runAs('alice', 'tokens', 'add', '--site', 'paris'));
    assert.match(await succeed(runAs('alice', 'tokens', 'ls')), /paris .* user\/alice/);
    assert.match(await succeed(runAs('alice', 'identities', 'ls')), /proxy\/p1 +active/);
    assert.match(await succeed(runAs('alice', 'ca', 'status')), /steady/);
    assert.match(await succeed(runXylem(['users', 'ls'], { HOME: join(tempDir, 'alice') })), /^bob +active/m);
    assert.match(readFileSync(join(server, 'registry.audit'), 'utf8'), /"user\/alice".*"user\/bob"/);
  });

  it('keeps the CA key on the server', async () => {
    for (const command of [
      ['backup', '--unencrypted', join(tempDir, 'stolen')],
      ['ca', 'rotate'],
    ]) {
      const { status, err } = await runAs('alice', ...command);
      assert.equal(status, 77, err);
      assert.match(err, /only a registry's local administrator may do this/);
    }
    assert.equal(existsSync(join(tempDir, 'stolen')), false);
  });

  it('refuses the certificates of a root proxy and of the local administrator on the public port', async () => {
    // A root proxy is told why, because a site proxy that was joined with the wrong token connects in the same way.
    const refusals = { p1: { message: /p1 is not bound to a site/ }, admin: { code: 14 } };
    for (const [name, refusal] of Object.entries(refusals)) {
      const tls = fileTlsSource(identityFiles(join(server, name)));
      const channel = new GrpcChannel({ address: root, tls, serverName: 'enrol.xylem.internal' });
      await assert.rejects(channel.unary(AdminService.getPolicy, { version: 0n }, 30_000), refusal);
      channel.close();
      tls.close();
    }
  });

  it('refuses a removed administrator, and then their revoked login', async () => {
    await logIn('bob');
    await succeed(runAs('bob', 'users', 'ls'));
    await succeed(runAs('alice', 'policy', 'set', writeFile('policy.yaml', POLICY.replace(', bob', ''))));
    const removed = await runAs('bob', 'users', 'ls');
    assert.equal(removed.status, 77);
    assert.match(removed.err, /restricted to administrators.*; they are listed under admins/);

    await succeed(runAs('alice', 'policy', 'set', writeFile('policy.yaml', POLICY)));
    cpSync(join(tempDir, 'bob'), join(tempDir, 'copy'), { recursive: true, verbatimSymlinks: true });
    await succeed(runXylem(['logout'], { HOME: join(tempDir, 'bob') }));
    const listUsers = () => runAs('copy', 'users', 'ls');
    const revoked = await eventually(listUsers, ({ status }) => status === 77);
    assert.match(revoked.err, /its certificate was revoked; log in again: xylem login/);
    assert.match((await runAs('copy', 'api', '/v1/users')).err, /was revoked; log in again: xylem login \(HTTP 401\)/);
  });

  it('tells only a user who can log in again to do so', async () => {
    const expectRemedy = async (remedy: RegExp): Promise<void> => {
      // The first command uses gRPC, and the second a lane.
      for (const command of [['ls'], ['connect', 'web.first:80']]) {
        await eventually(async () => (await runAs('erin', ...command)).err, remedy);
      }
    };
    const askAdministrator = /was revoked: [\w ]+; your account is disabled or was removed, so ask an administrator\n$/;
    await succeed(runAs('alice', 'users', 'add', 'erin', '--password-file', join(tempDir, 'password')));
    await logIn('erin');
    await succeed(runAs('alice', 'users', 'disable', 'erin'));
    await expectRemedy(askAdministrator);
    assert.match((await runAs('erin', 'api', '/v1/me')).err, /so ask an administrator \(HTTP 401\)/);
    await succeed(runAs('alice', 'users', 'enable', 'erin'));
    await expectRemedy(/was revoked: [\w ]+; log in again: xylem login\n$/);
    await succeed(runAs('alice', 'users', 'rm', 'erin'));
    await expectRemedy(askAdministrator);
  });

  it('explains that neither a login nor local credentials exist', async () => {
    const { status, err } = await runXylem(['users', 'ls'], { HOME: join(tempDir, 'nobody') });
    assert.equal(status, 2);
    assert.match(err, /you are not logged in, and there are no readable administrator credentials/);
  });
});

describe('xylem sites', () => {
  before(() => Promise.all([joinAgent('a1', 'web:80=127.0.0.1:1'), joinAgent('a2', 'db=127.0.0.1:2')]));

  it('lists agents with their nodes', async () => {
    await eventually(() => succeed(runAs('alice', 'sites', 'ls')), /berlin +a1 +online +web\nberlin +a2 +online +db\n/);
  });

  it("uses the protocol's terms only in JSON", async () => {
    for (const command of ['status', 'doctor'])
      assert.doesNotMatch(await succeed(runAs('alice', command)), /claim|standby|leaf|incarnation|mesh/i);
    assert.match(await succeed(runAs('alice', 'doctor', '--json')), /"what": "leaf berlin"/);
  });

  it('removes nothing without confirmation or for a wrong name', async () => {
    const unconfirmed = await runXylem(['sites', 'rm', 'berlin'], { HOME: join(tempDir, 'alice') });
    assert.match(unconfirmed.err, /add --yes/);
    assert.match((await runAs('alice', 'sites', 'rm', 'berlim', '--yes')).err, /no such site: berlim.*berlin/);
    assert.match((await runAs('alice', 'sites', 'rm', 'berlin', '--agent', 'a3', '--yes')).err, /has no agent a3/);
    assert.equal((await runAs('alice', 'sites', 'rm', 'berlin', '--agent', '', '--yes')).status, 2);
    assert.match(await succeed(runAs('alice', 'sites', 'ls')), /a1.*\n.*a2/);
    assert.match(await succeed(runAs('alice', 'machines', 'show', 'berlin/a1')), /^host: /m);
  });

  it('removes one agent, and then the site with its tokens, and reports what still names it', async () => {
    await succeed(runAs('alice', 'publish', 'add', 'demo.example.com:web.berlin:80'));
    await succeed(runAs('alice', 'tokens', 'add', '--site', 'berlin'));
    assert.deepEqual(
      JSON.parse(await succeed(runAs('alice', 'sites', 'rm', 'berlin', '--agent=a2', '--yes', '--json'))),
      {
        site: 'berlin',
        agents: ['a2'],
        tokens: [],
        remainingAgents: 1,
        siteProxies: [],
        unpublished: [],
        workloadRules: [],
        retiresSshKeys: false,
        isReversible: false,
        revokedRequests: [],
        rules: [],
        apps: [],
        published: [],
      },
    );
    assert.match(
      await succeed(runAs('alice', 'sites', 'rm', 'berlin', '--yes')),
      /agents: a1\n.*join tokens: [0-9a-f]{8}\n.*shared: demo.example.com\n.*\n.*rules: berlin-web\n.*apps: wiki.example.com\n/,
    );
    assert.deepEqual(JSON.parse(await succeed(runAs('alice', 'sites', 'ls', '--json'))), { sites: [] });
    assert.doesNotMatch(await succeed(runAs('alice', 'tokens', 'ls')), /berlin/);
    await eventually(() => succeed(runAs('alice', 'status')), /^(?![^]*berlin)/);
  });
});

it('join --allow-upgrades in the foreground says when the agent is ready', async () => {
  const token = await succeed(runAs('alice', 'tokens', 'add', '--site', 'lima'));
  const args = ['join', '--allow-upgrades', '--name', 'a1', '--node', 'db=127.0.0.1:2', '--dir', join(tempDir, 'lima')];
  await start(args, /as machine lima\/a1\n[^]*the agent is ready/, {}, token);
});
