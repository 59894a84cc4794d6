/** Builds the deployment from the examples in docs/operate/high-availability.md, with a network namespace per machine. */
import { execFileSync, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import type { Command } from '@xylem/harness';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { Computer } from '../lifecycle-model/computer.ts';
import { NODE_PORT, installSshd, sshDirectory, startServices } from '../lifecycle-model/services.ts';

/** The test's own address, where the user and the node are. */
const OWN_ADDRESS = '10.0.0.1';
export const PORTS = { node: 7, forward: 8_007, published: 20_000 } as const;
/** Low enough that a crowd fills it. */
const AGENT_MEMORY_MB = 256;
/** Short enough that every service renews several times during a run. */
const CERTIFICATE_TTL_MS = 600_000;

export interface Recipe {
  readonly program: Command;
  /** The text of high-availability.md and backup-and-restore.md. */
  readonly manual: string;
  /** HAProxy's balancing algorithm. */
  readonly balance: 'roundrobin' | 'source';
}

function shell(script: string): string {
  return execFileSync('sh', ['-ec', script], { encoding: 'utf8', stdio: 'pipe', timeout: WAIT_MS });
}

export class Host extends Computer {
  readonly name: string;
  readonly address: string;
  /** etcd or HAProxy. */
  daemon: ChildProcess | undefined;
  hasVanished = false;
  readonly #manual: string;

  constructor(name: string, address: string, { program, manual }: Recipe) {
    super(join(process.cwd(), name), program, 0);
    this.#manual = manual;
    this.name = name;
    this.address = address;
    this.program = this.inNamespace(program);
    shell(`ip netns add ${name}; ip link add ${name} master lan up type veth peer name eth0 netns ${name}
      ip -n ${name} address add ${address}/24 dev eth0; ip -n ${name} link set eth0 up; ip -n ${name} link set lo up`);
    this.#nft('add table ip chaos; add set ip chaos lost { type ipv4_addr; }');
    this.#nft('add chain ip chaos in { type filter hook input priority 0; }; add rule ip chaos in ip saddr @lost drop');
  }

  inNamespace(program: Command): Command {
    return ['nsenter', `--net=/run/netns/${this.name}`, ...program];
  }

  /** Runs a command with this registry's administrator credentials, until it succeeds. */
  administer(...args: readonly string[]): Promise<string> {
    return succeed(this, [...args, '--admin-dir', join(this.dir, 'admin')]);
  }

  startService(name: string, directory = this.home): void {
    this.start([name, '--config', join(directory, `${name}.yaml`)]);
  }

  /** Drops the packets that arrive from another host, or accepts them again. */
  setDropping(sender: Host, isDropping: boolean): void {
    this.#nft(`${isDropping ? 'add' : 'delete'} element ip chaos lost { ${sender.address} }`);
  }

  /** Disconnects the machine from the network for good, without closing any of its connections. */
  async vanish(): Promise<void> {
    shell(`ip link set ${this.name} nomaster`);
    this.hasVanished = true;
    this.daemon?.kill('SIGKILL');
    await this.stop();
  }

  /** Runs the manual's `etcdctl` command that starts with these words, and returns its output. */
  runDocumentedEtcdctl(words: string): string {
    return this.runEtcdctl(new RegExp(`^etcdctl (${words}.*)`, 'm').exec(this.#manual)?.[1] ?? words);
  }

  runEtcdctl(args: string): string {
    const variables = this.#manual.match(/^export ETCDCTL_.*/gm)?.join('\n') ?? '';
    return shell(`${variables.replaceAll('/etc/etcd', this.home)}\netcdctl ${args}`);
  }

  /** Writes the manual's file with this name into the home directory, and returns its path. */
  writeDocumentedFile(name: string): string {
    const text = new RegExp(`cat > \\S*${name} <<END\\n(.*?)\\nEND`, 's').exec(this.#manual)?.[1];
    if (text === undefined) throw new Error(`the manual has no file named ${name}`);
    const adapted = text
      .replaceAll('$NAME', this.name)
      .replaceAll('$ADDRESS', this.address)
      .replaceAll(/\/etc\/(?:xylem|etcd)|\/var\/lib\/etcd/g, this.home)
      .replaceAll(/\/var\/lib\/xylem-[\w-]+/g, this.dir)
      .replace('root.example', '10.0.0.10')
      .replace('maxconn 50000', 'maxconn 8000');
    writeFileSync(join(this.home, name), `${adapted}\n`);
    return join(this.home, name);
  }

  startDaemon(script: string): void {
    const log = openSync(join(this.home, 'daemon.log'), 'a');
    const env = { PATH: process.env['PATH'] };
    this.daemon = spawn('nsenter', [`--net=/run/netns/${this.name}`, 'sh', '-ac', script], {
      env,
      stdio: ['ignore', log, log],
    });
  }

  /** @param prelude Shell commands that run first, with the manual's variables. */
  startEtcd(prelude = ':'): void {
    this.startDaemon(`. ${this.writeDocumentedFile('etcd')}; ${prelude}; exec etcd`);
  }

  async killDaemon(): Promise<void> {
    if (this.daemon?.kill('SIGKILL') === true) await once(this.daemon, 'exit');
  }

  async loseEtcd(): Promise<void> {
    await this.killDaemon();
    rmSync(join(this.home, 'xylem'), { recursive: true });
  }

  #nft(command: string): void {
    shell(`nsenter --net=/run/netns/${this.name} nft '${command}'`);
  }
}

export class Deployment {
  readonly balancer: Host;
  readonly registries: readonly [Host, Host, Host];
  readonly proxies: readonly Host[];
  readonly agents: readonly Host[];
  readonly laptop: Computer;
  readonly guestLaptop: Computer;
  readonly recipe: Recipe;
  readonly passwordFile = join(process.cwd(), 'password');
  /** The arguments of `xylem login`, without the user. */
  login: readonly string[] = [];

  constructor(recipe: Recipe) {
    this.recipe = recipe;
    shell(`mount -t tmpfs tmpfs /run; ip link add lan up type bridge; ip address add ${OWN_ADDRESS}/24 dev lan`);
    shell(/```sh\n(umask 077\nkey=.*?)```/s.exec(recipe.manual)?.[1] ?? 'false');
    const host = (name: string, number: number): Host => new Host(name, `10.0.0.${number}`, recipe);
    this.balancer = host('lb', 10);
    this.registries = [host('r1', 11), host('r2', 12), host('r3', 13)];
    this.proxies = [host('p1', 21), host('p2', 22)];
    // `balance source` sends every odd address to p2, as it would send a whole site behind NAT to one root proxy.
    this.agents = [host('a1', 31), host('a2', 33)];
    this.laptop = new Computer(join(process.cwd(), 'laptop'), recipe.program, 0);
    this.guestLaptop = new Computer(join(process.cwd(), 'guests'), recipe.program, 0);
  }

  async install(): Promise<void> {
    for (const host of this.registries) {
      host.startEtcd();
      setConfigKeys(host.writeDocumentedFile('registry.yaml'), { authority: { certificateTtlMs: CERTIFICATE_TTL_MS } });
      host.startService('registry');
    }
    const hardware = { options: { directory: process.cwd() }, elapsedHours: 0 };
    installSshd(hardware, OWN_ADDRESS);
    startServices(hardware);
    const echo = createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).pipe(socket));
    echo.listen(PORTS.node, OWN_ADDRESS);
    for (const host of this.proxies) {
      writeFileSync(join(host.home, 'token'), await this.#addToken(host, '--role', 'proxy'), { mode: 0o600 });
      host.start(['root-proxy', '--config', host.writeDocumentedFile('root-proxy.yaml')]);
    }
    const config = this.balancer.writeDocumentedFile('haproxy.cfg');
    this.balancer.startDaemon(`sed -i s/roundrobin/${this.recipe.balance}/ ${config}; exec haproxy -db -f ${config}`);
    // A connection to `via-p1` stands out in the audit log.
    const echoes = ['echo', 'via-p1', 'via-p2'].map((name) => `--node=${name}=${OWN_ADDRESS}:${PORTS.node}`);
    const nodes = [...echoes, `--node=shell=${OWN_ADDRESS}:22`, `--node=node=${OWN_ADDRESS}:${NODE_PORT}`];
    for (const host of this.agents) {
      const token = await this.#addToken(host, '--site', 'berlin');
      await succeed(host, ['join', '--name', host.name, ...nodes, '--dir', host.dir, '--no-start'], token);
      setConfigKeys(join(host.dir, 'leaf-agent.yaml'), { memoryLimitMb: AGENT_MEMORY_MB });
      host.startService('leaf-agent', host.dir);
    }
    await this.#addUser();
    const ssh = sshDirectory(hardware, OWN_ADDRESS);
    writeFileSync(
      join(ssh, 'xylem_authority'),
      (await succeed(this.laptop, ['ssh-authority', 'shell.berlin'])).slice(2),
    );
    appendFileSync(join(ssh, 'sshd_config'), 'TrustedUserCAKeys /etc/ssh/xylem_authority\n');
    await succeed(this.laptop, ['publish', `${PORTS.published}:echo.berlin:${PORTS.node}`]);
    this.laptop.start(['forward', `${PORTS.forward}:echo.berlin:${PORTS.node}`]);
  }

  async #addUser(): Promise<void> {
    const policy = this.registries[0].writeDocumentedFile('policy.yaml');
    const recorded = [
      '  - { name: root, allow: [alice], sites: [berlin], nodes: [shell], logins: [root] }',
      '  - { name: recorded, record: [everyone], sites: [berlin], nodes: [shell] }',
    ];
    appendFileSync(policy, `${recorded.join('\n')}\nadmins: [user:alice]\n`);
    const password = ['--password-file', this.passwordFile];
    writeFileSync(this.passwordFile, 'a long enough password', { mode: 0o600 });
    const added = await this.registries[0].administer('users', 'add', 'alice', '--group', 'team', ...password);
    await this.registries[0].administer('policy', 'set', policy);
    this.login = [...(/login --root .*/.exec(added)?.[0].replace(' --user alice', '').split(' ') ?? []), ...password];
    await succeed(this.laptop, [...this.login, '--user', 'alice']);
  }

  async #addToken({ name }: Host, ...flags: readonly string[]): Promise<string> {
    return (
      /xylem-join\S+/.exec(await this.registries[0].administer('tokens', 'add', '--name', name, ...flags))?.[0] ?? ''
    );
  }
}

export function living(hosts: readonly Host[]): readonly Host[] {
  return hosts.filter(({ hasVanished }) => !hasVanished);
}

/** Repeats a command while the services that it needs are starting. */
export async function succeed(computer: Computer, args: readonly string[], input?: string): Promise<string> {
  return (await eventually(() => computer.run(args, input), /^0 /, { ...LONG_WAIT, intervalMs: 1_000 })).input;
}
