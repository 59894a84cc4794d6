import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Balancer, childEnvironment } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { stringify } from 'yaml';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy, XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

export interface DatabaseDeploymentOptions {
  readonly rules: readonly object[];
  /** Entries of the agents' `databases`. A `password` is moved to a `passwordFile`. */
  readonly databases: readonly { readonly name: string; readonly password?: string; readonly [key: string]: unknown }[];
  readonly program?: JoinedDeployment['program'];
  /** The default is alice. */
  readonly users?: readonly string[];
  /** The default is a1. */
  readonly agents?: readonly string[];
  /** Further keys of the agents' configuration, the policy, and the root proxies' and registry's configuration. */
  readonly agentKeys?: object;
  readonly policyKeys?: object;
  readonly proxyKeys?: object;
  readonly registryKeys?: Readonly<Record<string, unknown>>;
}

const PASSWORD = 'a long password';

/** Two root proxies, agents of the site berlin that serve databases, and users who are logged in. */
export class DatabaseDeployment {
  readonly joined: JoinedDeployment;
  readonly proxies: JoinedProxy[] = [];
  readonly #options: DatabaseDeploymentOptions;
  readonly #children: ChildProcessWithoutNullStreams[] = [];
  readonly #balancer = new Balancer();
  #agentRoot = '';
  #pin = '';

  private constructor(joined: JoinedDeployment, options: DatabaseDeploymentOptions) {
    this.joined = joined;
    this.#options = options;
  }

  static async start(options: DatabaseDeploymentOptions): Promise<DatabaseDeployment> {
    const { rules, policyKeys, proxyKeys = {}, users = ['alice'], agents = ['a1'] } = options;
    const policy = stringify({ ...policyKeys, rules }, { aliasDuplicateObjects: false });
    const registry = { keys: options.registryKeys ?? {}, env: {} };
    const joined = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy,
      registry,
      proxyKeys,
      isAudited: true,
    });
    joined.program = options.program ?? joined.program;
    const deployment = new DatabaseDeployment(joined, options);
    try {
      await joined.startRegistry();
      deployment.proxies.push(...(await Promise.all([joined.startProxy('p1'), joined.startProxy('p2')])));
      deployment.#balancer.setBackends(deployment.proxies.map(({ addresses }) => addresses.public));
      deployment.#agentRoot = `127.0.0.1:${await deployment.#balancer.listen('127.0.0.1:0')}`;
      await Promise.all([
        ...users.map((user) => deployment.addUser(user)),
        ...agents.map((agent) => deployment.addAgent(agent)),
      ]);
      const claims = (): unknown[] =>
        agents.flatMap((id) => joined.recorder.events(EVENT.claimRecorded, `berlin/${id}`));
      await joined.recorder.until('both claims', () => claims()[1], LONG_WAIT_MS);
      return deployment;
    } catch (error) {
      await deployment.close();
      throw error;
    }
  }

  /** Starts an agent without waiting for it. It connects through a load balancer. */
  async addAgent(agent: string): Promise<void> {
    const root = this.#agentRoot;
    const databases = this.#options.databases.map(({ password, ...entry }) => {
      if (password === undefined) return entry;
      const passwordFile = join(this.joined.directory, `${agent}-${entry.name}.password`);
      writeFileSync(passwordFile, password, { mode: 0o600 });
      return { ...entry, passwordFile };
    });
    await this.joined.joinAgent('berlin', agent, root);
    await this.joined.startAgent('berlin', agent, root, { keys: { databases, ...this.#options.agentKeys } });
  }

  async addUser(user: string, ...flags: readonly string[]): Promise<void> {
    const added = await this.#run(
      ['users', 'add', user, '--password-file', '-', ...flags, ...this.joined.adminFlags],
      PASSWORD,
    );
    this.#pin = /sha256:[0-9a-f]{64}/.exec(added)?.[0] ?? assert.fail(added);
    await this.logIn(user);
  }

  /** @param login The name by which the other methods refer to this login. */
  async logIn(user: string, login = user): Promise<void> {
    await this.#run(
      ['login', '--user', user, '--pin', this.#pin, '--password-file', '-', ...this.flags(login)],
      PASSWORD,
    );
  }

  /** The flags that make a command use a login. */
  flags(login: string): readonly string[] {
    const roots = this.proxies.flatMap(({ addresses }) => ['--root', addresses.public]);
    return [...roots, '--identity-dir', join(this.joined.directory, login)];
  }

  xylem(login: string, ...args: readonly string[]): Promise<XylemResult> {
    const end = args.includes('--') ? args.indexOf('--') : args.length;
    return this.joined.xylem(args.toSpliced(end, 0, ...this.flags(login)));
  }

  /** Starts a command, which `close` kills. */
  spawn(...args: readonly string[]): ChildProcessWithoutNullStreams {
    const [program, ...before] = this.joined.program;
    const env = { ...childEnvironment(), HOME: this.joined.directory };
    const child = spawn(program, [...before, ...args], { env });
    this.#children.push(child);
    return child;
  }

  /** Starts `xylem forward`, and resolves with its port on 127.0.0.1. */
  forward(login: string, target: string): Promise<number> {
    const child = this.spawn('forward', target, '--local-users', 'any', '--json', ...this.flags(login));
    let [out, err] = ['', ''];
    return new Promise((resolve, reject) => {
      child.stderr.setEncoding('utf8').on('data', (more: string) => (err += more));
      child.stdout.setEncoding('utf8').on('data', (more: string) => {
        const [, port] = /127\.0\.0\.1:(\d+)\D/.exec((out += more)) ?? [];
        if (port !== undefined) resolve(Number(port));
      });
      child.once('close', () => reject(new Error(`xylem forward exited: ${out}${err}`)));
    });
  }

  /** Sets the policy. It reaches the agents shortly afterwards. */
  async setRules(rules: readonly object[]): Promise<void> {
    const policy = JSON.stringify({ ...this.#options.policyKeys, rules });
    await this.#run(['policy', 'set', '-', '--yes', ...this.joined.adminFlags], policy);
  }

  /** Runs a command on the machine of the agent a1. */
  onAgent(...args: readonly string[]): Promise<XylemResult> {
    const directory = this.joined.agentDirectory('berlin', 'a1');
    copyFileSync(`${directory}.yaml`, join(directory, 'leaf-agent.yaml'));
    return this.joined.xylem([...args, '--dir', directory]);
  }

  /** Returns the audit files of the root proxies, which include the events that agents have reported. */
  readAudit(): string {
    return this.proxies.map(({ id }) => readFileSync(join(this.joined.directory, `${id}.audit`), 'utf8')).join('');
  }

  async close(): Promise<void> {
    for (const child of this.#children) child.kill('SIGKILL');
    await this.joined.close();
    this.#balancer.close();
  }

  async #run(args: readonly string[], input: string): Promise<string> {
    const { status, out, err } = await this.joined.xylem(args, input);
    assert.equal(status, 0, err);
    return out;
  }
}
