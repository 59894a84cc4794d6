/** A deployment without any agent, in which the user `tester` runs `xylem share`. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy, XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { readTrustedCa, writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { childEnvironment } from '@xylem/harness';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

export const BASE_POLICY = `admins: [tester]
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }
`;
export const SHARING_POLICY = `${BASE_POLICY}sharing:
  - { allow: [everyone], domain: share.localhost, ways: [users, key, public] }
`;

export class RunningShare {
  /** Standard output and standard error. */
  output = '';
  readonly child: ChildProcess;
  /** Resolves with the exit status, or the signal. */
  readonly ended: Promise<number | string>;

  constructor([program = '', ...args]: readonly string[], env: NodeJS.ProcessEnv) {
    this.child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'], env });
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.on('data', (chunk: Buffer) => (this.output += String(chunk)));
    this.ended = once(this.child, 'close').then(() => this.child.signalCode ?? this.child.exitCode ?? -1);
  }

  get host(): string {
    return /^https:\/\/([^:\s]+)/m.exec(this.output)?.[1] ?? assert.fail(this.output);
  }

  get key(): string {
    return /xylem_pk_\w+/.exec(this.output)?.[0] ?? assert.fail(this.output);
  }

  async shows(pattern: RegExp): Promise<void> {
    await eventually(() => pattern.test(this.output) || this.child.exitCode !== null, { describe: () => this.output });
    assert.match(this.output, pattern);
  }
}

export class SharingSite {
  readonly deployment: JoinedDeployment;
  readonly proxies: JoinedProxy[] = [];
  readonly #shares: RunningShare[] = [];

  private constructor(deployment: JoinedDeployment) {
    this.deployment = deployment;
  }

  /** @param keys Further keys of the registry. Its `root` defaults to the address of the first root proxy. */
  static async start(policy: string, proxyCount = 1, keys: object = {}): Promise<SharingSite> {
    const root = await freeAddress();
    const registry = { keys: { root, ...keys }, env: {} };
    const deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      policy,
      registry,
      isAudited: true,
    });
    const site = new SharingSite(deployment);
    await deployment.startRegistry();
    const web = await writeTrustedCertificate(deployment.directory, ['127.0.0.1', '*.share.localhost']);
    for (let index = 0; index < proxyCount; index += 1)
      site.proxies.push(await deployment.startProxy(`p${index + 1}`, index === 0 ? root : undefined, web));
    return site;
  }

  #toArguments(line: string, user: string): readonly string[] {
    const roots = this.proxies.flatMap(({ addresses }) => ['--root', addresses.public]);
    return [...roots, '--identity-dir', join(this.deployment.directory, user), ...line.split(' ')];
  }

  xylem(line: string, user = 'tester'): Promise<XylemResult> {
    return this.deployment.xylem(this.#toArguments(line, user));
  }

  /** Runs `xylem share`, and resolves once it has printed the address. */
  async share(line: string, user = 'tester'): Promise<RunningShare> {
    const { program, directory } = this.deployment;
    const command = [...program, ...this.#toArguments(`share ${line}`, user)];
    const share = new RunningShare(command, { ...childEnvironment(), HOME: directory });
    this.#shares.push(share);
    await share.shows(/https:\/\/.*\n/);
    return share;
  }

  /** Adds a user who is logged in, and returns a function that logs the user in again. */
  async addUser(name: string): Promise<() => Promise<void>> {
    const { directory, enrol } = this.deployment;
    const password = ['--password-file', join(directory, 'tester.password')];
    const { out } = await this.deployment.administer('users', 'add', name, ...password);
    const where = [
      '--root',
      enrol,
      '--pin',
      /sha256:\w+/.exec(out)?.[0] ?? '',
      '--identity-dir',
      join(directory, name),
    ];
    const logIn = async (): Promise<void> => {
      const { status, err } = await this.deployment.xylem(['login', '--user', name, ...password, ...where]);
      assert.equal(status, 0, err);
    };
    await logIn();
    return logIn;
  }

  async setPolicy(policy: string): Promise<void> {
    const file = join(this.deployment.directory, 'new-policy.yaml');
    writeFileSync(file, policy);
    await this.deployment.administer('policy', 'set', file);
  }

  /** Sends a request to the last root proxy, and resolves with the status and the body. */
  async visit(host: string, path = '/', headers: Readonly<Record<string, string>> = {}): Promise<string> {
    const port = this.proxies.at(-1)?.addresses.public.split(':')[1];
    const to = { host: '127.0.0.1', port, servername: host, ca: await readTrustedCa(), agent: false };
    const request = get({ ...to, path, headers: { host: `${host}:${port}`, ...headers } });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return `${response.statusCode} ${await text(response)}`;
  }

  async close(): Promise<void> {
    for (const { child } of this.#shares) child.kill('SIGKILL');
    await this.deployment.close();
  }
}
