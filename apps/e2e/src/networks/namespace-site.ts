/** A site whose agent runs in its own network namespace, with its own DNS server and no route to anything else. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { Server } from 'node:net';
import { join } from 'node:path';
import { Service, childEnvironment, serviceCommand, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { parse, stringify } from 'yaml';
import type { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

export interface NamespaceSiteOptions {
  readonly name: string;
  readonly root: string;
  /** The address of an SSH server that answers on port 22 of every host of the site. */
  readonly ssh?: string;
  /** Other servers of the test, as `127.0.0.1:port`, that have the same address inside the namespace. */
  readonly servers?: readonly string[];
  readonly joinFlags: readonly string[];
  /** Keys that are merged over the configuration that `xylem join` wrote. */
  readonly config?: object;
  /** The answers to successive lookups of each name; see site-hosts.ts. */
  readonly zone?: Readonly<Record<string, readonly (readonly string[])[]>>;
  /** The release that joins and runs the agent. Defaults to this one. */
}

const HOSTS_PROGRAM = join(import.meta.dirname, '..', 'processes', 'site-hosts.ts');
/** The agent's machine is 10.0.0.2. The local routes make every other address answer inside the namespace too. */
const PREPARE = `
set -e
PATH="$PATH:/usr/sbin:/sbin"
ip link set lo up
ip address add 10.0.0.2/32 dev lo
ip route add local 0.0.0.0/0 dev lo
ip -6 route add local fd00::/8 dev lo
mount --bind "$1/resolv.conf" /etc/resolv.conf
mount --bind "$1/hosts" /etc/hosts
shift
exec "$@"
`;

export class NamespaceSite {
  readonly configFile: string;
  readonly #directory: string;
  readonly #relays: Server[] = [];
  #hosts: ChildProcess | undefined;
  #agent: Service | undefined;

  constructor(deployment: JoinedDeployment, name: string) {
    this.#directory = join(deployment.directory, name);
    this.configFile = join(this.#directory, 'agent', 'leaf-agent.yaml');
  }

  /** The ID of a process in the site's namespaces. */
  get pid(): number | undefined {
    return this.#hosts?.pid;
  }

  /** Joins and starts the agent, and resolves when it holds a claim. Call `close` even if this rejects. */
  async start(deployment: JoinedDeployment, options: NamespaceSiteOptions): Promise<void> {
    const { name, root } = options;
    const directory = this.#directory;
    mkdirSync(directory);
    const zone = JSON.stringify(options.zone ?? {});
    const files = {
      'resolv.conf': 'nameserver 127.0.0.1\n',
      hosts: '',
      'zone.json': zone,
      lookups: '',
      connections: '',
    };
    for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, file), text);
    const servers = [root, ...(options.servers ?? [])];
    const ports = servers.map((address) => address.split(':')[1] ?? '');
    for (const [index, address] of servers.entries()) this.#relay(`${ports[index]}.sock`, address);
    if (options.ssh !== undefined) this.#relay('ssh.sock', options.ssh);
    const unshare = ['--map-root-user', '--net', '--mount', 'sh', '-c', PREPARE, 'sh', directory];
    const command = [process.execPath, HOSTS_PROGRAM, directory, name, ...ports];
    const hosts = spawn('unshare', [...unshare, ...command], { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#hosts = hosts;
    await Promise.race([once(hosts.stdout, 'data'), once(hosts, 'exit')]);
    if (hosts.exitCode !== null) throw new Error(`cannot create the network namespace of site ${name}`);
    const enter = [`--target=${hosts.pid}`, '--user', '--net', '--mount', '--preserve-credentials'];
    const env = { ...childEnvironment(), HTTPS_PROXY: '', https_proxy: '' };
    const flags = ['--root', root, '--name', 'a1', '--dir', join(directory, 'agent'), '--no-start'];
    const joining = spawn('nsenter', [...enter, ...xylemCommand(), 'join', ...flags, ...options.joinFlags], { env });
    let output = '';
    joining.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()));
    const joined = once(joining, 'close');
    joining.stdin.on('error', () => undefined).end(await deployment.token('--leaf', name));
    if ((await joined)[0] !== 0) throw new Error(`xylem join failed: ${output}`);
    this.configure({ log: { level: 'info' }, ...options.config });
    const args = [...enter, ...serviceCommand('leaf-agent', this.configFile)];
    const { recorder } = deployment;
    this.#agent = new Service(
      { name, command: 'nsenter', args, env, logFile: join(directory, 'log') },
      recorder.record,
    );
    await recorder.until(`the claim of ${name}`, () => recorder.events(EVENT.claimRecorded, name)[0], LONG_WAIT_MS);
  }

  /** Merges keys into the agent's configuration file. */
  configure(keys: object): void {
    writeFileSync(this.configFile, stringify({ ...(parse(readFileSync(this.configFile, 'utf8')) as object), ...keys }));
  }

  /** Returns the names that were looked up, or the `<address> <port>` of the connections that were accepted. */
  read(log: 'lookups' | 'connections'): readonly string[] {
    return readFileSync(join(this.#directory, log), 'utf8').split('\n').filter(Boolean);
  }

  async close(): Promise<void> {
    await this.#agent?.stop(2_000);
    this.#hosts?.kill('SIGKILL');
    for (const relay of this.#relays) relay.close();
  }

  #relay(socketName: string, address: string): void {
    const [host = '', port = ''] = address.split(':');
    const relay = createServer({ allowHalfOpen: true }, (inside) => {
      const outside = connect({ host, port: Number(port), allowHalfOpen: true });
      inside.on('error', () => outside.destroy()).pipe(outside);
      outside.on('error', () => inside.destroy()).pipe(inside);
    });
    this.#relays.push(relay.listen(join(this.#directory, socketName)));
  }
}
