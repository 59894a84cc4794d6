/** A deployment of one size, and OpenSSH and nginx beside it. The user's link and the site's link are both delayed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { DOMAIN, USER } from '@xylem/harness';
import type { ProxyInstance, Rig, Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { createMemoryGroup, findOpenSsh10, launcherIn, startNginx, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { buildSizedPolicy, buildSizedRecords, scaleDeployment } from '@xylem/testkit/sized-deployment';
import type { DeploymentSize } from '@xylem/testkit/sized-deployment';
import { DISTANT_HOST } from '../distance.ts';
import { fillStore } from '../fill-store.ts';
import { READY_MS, freePort, portOfAddress, retryUntilReady, runCommand, waitUntilAccepting } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { createUserHome } from '../user-home.ts';
import type { UserHome } from '../user-home.ts';
import { lazily } from './trial.ts';

/** The memory that the Helm chart gives a registry. */
export const REGISTRY_MIB = 512;
export const PROMPT = 'ready>';
export const HOSTS = { ui: 'xylem.test', app: 'app.test', static: 'static.test' } as const;

const OWN_RULES = [
  `{ name: work, allow: [${USER}], sites: [berlin, fleet, udp], nodes: ['*'], logins: [${userInfo().username}] }`,
  `{ name: recorded, record: [everyone], sites: [berlin], nodes: [recorded], channels: [terminal, command, files] }`,
  `{ name: data, allow: [${USER}], sites: [shop], nodes: ['*'], databaseRoles: [reader] }`,
  `{ name: cluster, allow: [${USER}], sites: [cluster], kubernetesGroups: [developers] }`,
];

export class Scene {
  readonly size: DeploymentSize;
  readonly policy: string;
  /** Stops what the rig does not. */
  readonly cleanup = new AsyncDisposableStack();
  readonly #link: Service;
  roundTripMs = 0;
  // `start` sets these.
  rig!: Rig;
  registry!: Service;
  proxy!: ProxyInstance;
  sshd!: SshdProcess;
  home!: UserHome;
  /** The root proxy's address, from the far end of a link. */
  root!: string;
  #certificate!: { readonly cert: string; readonly key: string };

  constructor(link: Service, scale: number) {
    this.#link = link;
    this.size = scaleDeployment(scale);
    const policy = buildSizedPolicy(this.size, USER, OWN_RULES);
    this.policy = policy.replace('apps:\n', `apps:\n  ${HOSTS.app}: www.berlin:80\n`);
  }

  /** The directory that the site's web server serves. */
  get www(): string {
    return this.path('www');
  }

  path(...names: readonly string[]): string {
    return join(this.rig.directory, ...names);
  }

  async start(run: BenchRun): Promise<void> {
    await this.setRoundTrip(0);
    const group = createMemoryGroup(REGISTRY_MIB * 2 ** 20);
    if (group === undefined) throw new Error("cannot create a cgroup to limit the registry's memory; run as root");
    this.cleanup.defer(() => rmdirSync(group));
    this.#certificate = await writeTrustedCertificate(run.rig.directory, Object.values(HOSTS));
    const launchers = { registry: launcherIn(group) };
    this.rig = await run.createRig({ policy: this.policy, launchers, proxy: { web: this.#certificate } });
    this.cleanup.defer(() => this.rig.close());
    const empty = await this.rig.startRegistry();
    await this.#addSshKey();
    await empty.stop(READY_MS);
    await fillStore(this.rig, buildSizedRecords(this.size));
    await this.restartCrashed();
    this.root = `${DISTANT_HOST}:${portOfAddress(this.proxy.addresses.public)}`;
    await this.#startSsh();
    const nodes = [
      { name: 'shell', ports: [{ port: 22, address: this.sshd.address }] },
      { name: 'recorded', ports: [{ port: 22, address: this.sshd.secondAddress }] },
      { name: 'www', ports: [{ port: 80, address: `127.0.0.1:${await this.appPort()}` }] },
    ];
    const agent = await this.startSite('berlin', { nodes });
    await this.trustAuthorities(['shell.berlin', 'recorded.berlin']);
    for (const node of ['shell', 'recorded'])
      await retryUntilReady([agent], () => this.shell(`xylem ssh ${node}.berlin true`));
  }

  /** Starts the registry and the root proxy, unless they are running. */
  async restartCrashed(): Promise<void> {
    const isRunning = (service?: Service): boolean => service !== undefined && service.exit === undefined;
    if (!isRunning(this.registry)) this.registry = await this.rig.startRegistry();
    // With its real address, clients would discover a path that avoids the delayed link.
    if (!isRunning(this.proxy?.service)) this.proxy = await this.rig.startProxy('p1', `${DISTANT_HOST}:1`);
  }

  async setRoundTrip(ms: number): Promise<void> {
    this.roundTripMs = ms;
    this.#link.writeLine(String(ms / 2));
    await delay(20);
  }

  /** Runs `work` while one link is as long as both, which is the distance of a direct connection. */
  async directly<Result>(work: () => Promise<Result>): Promise<Result> {
    const ms = this.roundTripMs;
    await this.setRoundTrip(2 * ms);
    return work().finally(() => this.setRoundTrip(ms));
  }

  /** Runs a script as the user, and resolves with its output. `ssh-peer` is ssh with the hosts of `#startSsh`. */
  async shell(script: string, signal = AbortSignal.timeout(2 * READY_MS)): Promise<string> {
    const child = this.spawn(script);
    const kill = (): void => {
      if (child.exitCode === null) process.kill(-Number(child.pid), 'SIGKILL');
    };
    signal.addEventListener('abort', kill);
    const [[status], out, err] = await Promise.all([once(child, 'exit'), text(child.stdout), text(child.stderr)]);
    signal.removeEventListener('abort', kill);
    if (status !== 0) throw new Error(`${script.slice(0, 200)} exited with ${status}: ${err}${out.slice(-300)}`);
    return out;
  }

  /** Starts a script as the user, in its own process group. */
  spawn(script: string) {
    const [program, ...args] = this.home.launcher;
    return spawn(program, [...args, 'sh', '-ec', script], { env: this.home.env, detached: true });
  }

  /** Starts a program of the user that listens on a port, until the scene ends. */
  async listen(script: (port: number) => string): Promise<number> {
    const [port, { env, launcher }] = [await freePort(this.rig), this.home];
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
    const args = ['-i', ...variables, ...launcher, 'sh', '-c', `exec ${script(port)}`];
    const service = this.rig.run(`port-${port}`, 'env', args);
    const isListening = `ss -Hlntu 'sport = ${port}' | grep -q .`;
    await retryUntilReady([service], () => runCommand(['sh', '-c', isListening]));
    return port;
  }

  /** Publishes a port of the site on the server with `ssh -R`, and resolves with the server's port. */
  async reverseForward(sitePort: number): Promise<number> {
    const port = await freePort(this.rig);
    const args = ['-N', '-R', `127.0.0.1:${port}:127.0.0.1:${sitePort}`, 'server'];
    await waitUntilAccepting({ port }, this.rig.run(`ssh-${port}`, this.path('bin', 'ssh-peer'), args));
    return port;
  }

  async startSite(site: string, config: object): Promise<Service> {
    const { recorder } = this.rig;
    const agent = await this.rig.startAgent(site, 'a1', { root: this.root, config });
    await recorder.until(`${site} to connect`, () => recorder.events(EVENT.claimRecorded, agent.name)[0], READY_MS);
    return agent;
  }

  /** Returns the curl command that gets these routes of the API. */
  curlApi(...routes: readonly string[]): string {
    const [{ ca, cert, key }, host] = [this.rig.user.tls, `enrol.${DOMAIN}`];
    const urls = routes.map((route) => `https://${host}${route}`).join(' ');
    return `curl -fsS --cacert ${ca} --cert ${cert} --key ${key} --connect-to ${host}:443:${this.root} ${urls}`;
  }

  async trustAuthorities(nodes: readonly string[]): Promise<void> {
    const curl = this.curlApi(...nodes.map((node) => `/v1/me/ssh-access/${node}:22`));
    const keys = (await this.shell(`${curl} --parallel --parallel-max 8`)).match(/ssh-ed25519 [\w+/=]+/g) ?? [];
    appendFileSync(join(this.sshd.directory, 'authorities'), `${keys.join('\n')}\n`);
  }

  /** The port of the server's nginx. It serves `HOSTS.static` from `www`, and forwards `HOSTS.app` over `ssh -R`. */
  readonly nginxPort = lazily(async () => {
    const app = await this.reverseForward(await this.appPort());
    const { port, stop } = await startNginx(
      this.path('nginx'),
      (address) => `upstream app { server 127.0.0.1:${app}; keepalive 32; }
      types { text/html html; text/css css; } ssl_protocols TLSv1.3;
      ssl_certificate ${this.#certificate.cert}; ssl_certificate_key ${this.#certificate.key};
      server { listen ${address} ssl http2; server_name ${HOSTS.static}; root ${this.www}; }
      server { listen ${address}; server_name ${HOSTS.app};
        location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; } }`,
    );
    this.cleanup.defer(stop);
    return port;
  });

  /** The port of the web server at the site. */
  readonly appPort = lazily(async () => {
    mkdirSync(this.www);
    const configure = (address: string): string => `server { listen ${address}; root ${this.www}; }`;
    const { port, stop } = await startNginx(this.path('app'), configure);
    this.cleanup.defer(stop);
    return port;
  });

  /** Creates the key with which the user logs in to sshd and to the gateway. */
  async #addSshKey(): Promise<void> {
    await runCommand(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', this.path('key')]);
    const admin = ['--admin-dir', this.path('registry', 'admin'), '--registry', this.rig.registryAddress];
    await runCommand([...this.rig.xylem, 'users', 'set', USER, '--add-ssh-key', this.path('key.pub'), ...admin]);
  }

  /** One sshd is the server of `ssh -R`, and every node. */
  async #startSsh(): Promise<void> {
    const [{ ssh, sshd: program }, key] = [await findOpenSsh10(), this.path('key')];
    const config = [`AuthorizedKeysFile ${key}.pub`, 'MaxStartups 200', 'PerSourcePenalties no', 'PrintMotd no'];
    this.sshd = await startSshd({ program, config, hasSecondPort: true });
    this.cleanup.defer(() => this.sshd.dispose());
    writeFileSync(join(this.sshd.directory, '.profile'), `PS1='${PROMPT} '\n`);
    mkdirSync(this.path('bin'));
    this.home = await createUserHome(this.rig, 'home', this.root, [dirname(ssh), this.path('bin')]);
    const [file, sshdPort] = [this.path('ssh_config'), portOfAddress(this.sshd.address)];
    writeFileSync(this.path('bin', 'ssh-peer'), `#!/bin/sh\nexec ${ssh} -F ${file} "$@"\n`, { mode: 0o700 });
    writeFileSync(
      file,
      `HostName ${DISTANT_HOST}\nIdentityFile ${key}\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR
      Host server\nPort ${sshdPort}\nHost gateway\nUser shell.berlin\nPort ${portOfAddress(this.root)}\n`,
    );
    appendFileSync(file, `Host node\nPort ${await this.reverseForward(sshdPort)}\n`);
    // Ends the resident process.
    this.cleanup.defer(async () => {
      await this.shell('xylem down');
    });
  }
}
