/** Users, rules and keys that one release writes, and the decisions that any release makes with them. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { computeTotp } from '@xylem/e2e-kit/totp';
import { AdminClient, childEnvironment } from '@xylem/harness';
import type { Command } from '@xylem/harness';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import type { ClientSettings } from '../openid/relying-party.ts';
import { APPS, NODES, formatPolicy, listUsers } from './access-policy.ts';
import { dial, request } from './requests.ts';

/** A deployment with an agent of the site `berlin` that offers the fixture's `nodes`. */
export interface FixtureDeployment {
  readonly root: string;
  readonly registry: string;
  readonly adminDir: string;
}

/** Outcomes by question, such as `dial anna1 web`. */
export type Decisions = Record<string, unknown>;

/** The columns `from` and `until`, which both hold the time of the report. */
const REPORT_TIME = /("[\dT:.-]+Z",)\1/g;

export class AccessFixture {
  readonly nodes: { name: string; port: number; address: string }[] = [];
  /** The release that runs commands from now on. */
  program: Command;
  readonly #deployment: FixtureDeployment;
  readonly #home = mkdtempSync(join(tmpdir(), 'xylem-access-'));
  readonly #tokens = new Map<string, string>();
  readonly #keys = new Map([['none', '']]);
  readonly #recoveryCodes = new Map<string, string[]>();
  #client: ClientSettings | undefined;
  #pin = '';

  private constructor(program: Command, deployment: FixtureDeployment) {
    this.program = program;
    this.#deployment = deployment;
    writeFileSync(join(this.#home, 'password'), 'a long enough password', { mode: 0o600 });
  }

  /** Starts the nodes. Each has its own address, because a closed port is closed under every name. */
  static async create(t: TestContext, program: Command, deployment: FixtureDeployment): Promise<AccessFixture> {
    const fixture = new AccessFixture(program, deployment);
    t.after(() => rmSync(fixture.#home, { recursive: true, force: true }));
    for (const [name, port] of Object.entries(NODES)) {
      const server = createServer((_, response) => response.setHeader('connection', 'close').end(name));
      await once(server.listen(0, '127.0.0.1'), 'listening');
      t.after(() => server.close().closeAllConnections());
      fixture.nodes.push({ name, port, address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
    }
    return fixture;
  }

  /** Replaces the policy, and adds users and keys whose names end in `round`. Those of earlier rounds stay. */
  async write(round: number): Promise<void> {
    await this.#run(['policy', 'set', '-', ...this.#adminFlags], formatPolicy(round));
    await this.#administer('machines', 'label', 'db.berlin', 'env=prod', 'city=Munich', '--yes');
    for (const [user, groups] of Object.entries(listUsers(round))) {
      const flags = [...groups.flatMap((group) => ['--group', group]), '--password-file', 'password'];
      this.#pin = /sha256:\w+/.exec(await this.#administer('users', 'add', user, ...flags))?.[0] ?? '';
      await this.#run(this.#logIn(user, user));
      if (user.startsWith('dana')) await this.#addSecondFactor(user);
      this.#tokens.set(user, readFileSync(join(this.#home, user, 'access-token'), 'utf8').trim());
    }
    await this.#administer('users', 'disable', `erik${round}`);
    const addKey = async (name: string, ...args: readonly string[]): Promise<void> => {
      const output = await this.#run([...args, name, '--path', '/public', '--json', ...this.userFlags(`boss${round}`)]);
      this.#keys.set(name, (JSON.parse(output) as { key: { secret: string } }).key.secret);
    };
    await addKey(`guest${round}`, 'apps', 'share', 'wiki.apps.test', '--name');
    await addKey(`ci${round}`, 'publish', `hooks${round}.apps.test:web.berlin:80`, '--key');
    const addClient = ['apps', 'openid', 'add', 'wiki.apps.test', '--redirect', '/callback', '--json'];
    this.#client ??= JSON.parse(await this.#administer(...addClient)) as ClientSettings;
  }

  userFlags(user: string): readonly string[] {
    return ['--root', this.#deployment.root, '--identity-dir', join(this.#home, user)];
  }

  /** Requests an app as a user, and returns the status. */
  async openApp(user: string, host: string, root = this.#deployment.root): Promise<number> {
    const token = this.#tokens.get(user) ?? assert.fail(`${user} has not been added`);
    return (await request(root, host, '/', { 'xylem-authorization': `Bearer ${token}` })).status;
  }

  /** Tries every node and app as every user, and every key at every host. */
  async readConnections(root = this.#deployment.root): Promise<Decisions> {
    const decisions: Decisions = {};
    for (const [user, token] of this.#tokens) {
      for (const { name, port } of this.nodes)
        decisions[`dial ${user} ${name}`] = await dial(root, `${name}.berlin:${port}`, token);
      for (const host of APPS) decisions[`open ${user} ${host}`] = await this.openApp(user, host, root);
    }
    const published = [1, 2].filter((round) => this.#keys.has(`ci${round}`));
    for (const host of ['wiki.apps.test', ...published.map((round) => `hooks${round}.apps.test`)])
      for (const [name, key] of this.#keys)
        for (const path of ['/public', '/private']) {
          const { status } = await request(root, host, path, key ? { 'xylem-key': key } : {});
          decisions[`key ${name} ${host}${path}`] = status;
        }
    return decisions;
  }

  /** Adds what the registry says, logins, and the OpenID provider to `readConnections`. */
  async readDecisions(): Promise<Decisions> {
    return {
      ...(await this.readConnections()),
      ...(await this.#checkPolicy()),
      ...(await this.#tryLogins()),
      ...(await this.#askOpenIdProvider()),
      policy: (await this.#administer('policy', 'get')).replace(/^# xylem policy version .*\n/, ''),
      report: (await this.#administer('access', 'report', '--csv')).replaceAll(REPORT_TIME, '').split('\n'),
    };
  }

  async #checkPolicy(): Promise<Decisions> {
    const admin = new AdminClient(this.#deployment.adminDir, this.#deployment.registry);
    const targets = [
      ...this.nodes.map(({ name, port }) => ({ name, target: { leaf: 'berlin', node: name, port } })),
      ...APPS.map((app) => ({ name: app, target: { leaf: '', node: '', port: 0, app } })),
    ];
    const decisions: Decisions = {};
    try {
      for (const user of this.#tokens.keys())
        for (const { name, target } of targets) {
          const { allowed, rule, logins, mfaMaxAgeSeconds, expiresAt } = await admin.checkPolicy({ user, ...target });
          decisions[`check ${user} ${name}`] = { allowed, rule, logins, mfaMaxAgeSeconds, expiresAt };
        }
    } finally {
      admin.close();
    }
    return decisions;
  }

  async #tryLogins(): Promise<Decisions> {
    const decisions: Decisions = {};
    for (const [user, codes] of this.#recoveryCodes) {
      const logIn = this.#logIn(user, 'another-computer');
      decisions[`login ${user}`] = (await this.#try(logIn)).status;
      decisions[`login ${user} with a code`] = (await this.#try([...logIn, '--code-file', '-'], codes.pop())).status;
    }
    return decisions;
  }

  async #askOpenIdProvider(): Promise<Decisions> {
    const { issuer, clientId, clientSecret } = this.#client ?? assert.fail('nothing has been written');
    const { host, pathname } = new URL(issuer);
    const call = async (path: string, form?: Record<string, string>): Promise<Decisions> =>
      JSON.parse((await request(this.#deployment.root, host, `${pathname}${path}`, {}, form)).body) as Decisions;
    const redeem = { grant_type: 'authorization_code', code: 'unknown', client_id: clientId };
    return {
      'openid keys': (await call('/keys'))['keys'] ?? assert.fail('the provider lists no keys'),
      'openid secret': (await call('/token', { ...redeem, client_secret: clientSecret }))['error'],
      'openid wrong secret': (await call('/token', { ...redeem, client_secret: 'wrong' }))['error'],
    };
  }

  async #addSecondFactor(user: string): Promise<void> {
    const child = this.#spawn(['mfa', 'add', '--password-file', 'password', '--code-file=-', '--identity-dir', user]);
    let prompt = '';
    child.stderr.on('data', (chunk) => {
      const [, secret] = /key in the app: (\w+)\n/.exec((prompt += String(chunk))) ?? [];
      if (secret !== undefined && child.stdin.writable) child.stdin.end(computeTotp(secret));
    });
    assert.deepEqual(await once(child, 'close'), [0, null], prompt);
    this.#recoveryCodes.set(user, prompt.split('has been added')[1]?.match(/(?<=^ {2})\S+$/gm) ?? assert.fail(prompt));
  }

  #logIn(user: string, directory: string): readonly string[] {
    return ['login', '--user', user, '--pin', this.#pin, '--password-file', 'password', ...this.userFlags(directory)];
  }

  get #adminFlags(): readonly string[] {
    return ['--admin-dir', this.#deployment.adminDir, '--registry', this.#deployment.registry];
  }

  #administer(...args: readonly string[]): Promise<string> {
    return this.#run([...args, ...this.#adminFlags]);
  }

  async #run(args: readonly string[], input?: string): Promise<string> {
    const { status, out, err } = await this.#try(args, input);
    assert.equal(status, 0, `xylem ${args.join(' ')}: ${err}`);
    return out;
  }

  async #try(args: readonly string[], input = '') {
    const child = this.#spawn(args);
    child.stdin.on('error', () => undefined).end(input);
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { status: child.exitCode, out, err };
  }

  #spawn(args: readonly string[]) {
    const [file, ...first] = this.program;
    const env = { ...childEnvironment(), HOME: this.#home, XDG_CONFIG_HOME: join(this.#home, '.config') };
    return spawn(file, [...first, ...args], { env, cwd: this.#home, timeout: LONG_WAIT_MS });
  }
}
