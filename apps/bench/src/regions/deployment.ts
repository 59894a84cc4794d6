/** A deployment in two regions: root proxy p1 is near, and p2 is behind the delayed link. Needs an empty network namespace. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { Agent, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { connect } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { ECHO_PORT, USER, childEnvironment, xylemCommand } from '@xylem/harness';
import type { Command, ProxyInstance, Rig, RigOptions } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startHaproxy, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { DISTANT_HOST } from '../distance.ts';
import { freePort, portOfAddress, runCommand } from '../run.ts';

export const REGION_DISTANCE_MS = 150;
/** By this time, root proxies have measured each other twice. */
const MEASURED_MS = 8_000;
const SITES = ['one', 'each', 'far', 'old'] as const;
type Site = (typeof SITES)[number];

export const REGIONS_RIG: RigOptions = {
  policy: `apps: { ${SITES.map((site) => `${site}.test: 'web.${site}:80'`).join(', ')} }
rules: [{ name: all, allow: [${USER}], sites: ['*'], nodes: ['*'], logins: [${userInfo().username}] }]`,
};

/** An open connection to a site. */
export interface Exchange {
  /** Makes one round trip that brings back this many bytes. */
  roundTrip(bytes: number): Promise<void>;
  close(): void;
}

interface Forward {
  readonly open: () => Exchange;
  readonly stop: () => void;
}

export class TwoRegions {
  readonly near: ProxyInstance;
  readonly far: ProxyInstance;
  readonly #rig: Rig;
  readonly #sshd: SshdProcess;
  readonly #web = createServer(({ url = '' }, response) => response.end(Buffer.alloc(Number(url.slice(1)))));
  readonly #balancers: { dispose(): Promise<void> }[] = [];

  private constructor(rig: Rig, near: ProxyInstance, far: ProxyInstance, sshd: SshdProcess) {
    this.#rig = rig;
    this.near = near;
    this.far = far;
    this.#sshd = sshd;
  }

  /** @param rig A rig that was created with `REGIONS_RIG`. The delayed link must be running. */
  static async start(rig: Rig): Promise<TwoRegions> {
    await rig.startRegistry();
    const [near, far] = [await rig.startProxy('p1', acrossLink), await rig.startProxy('p2', acrossLink)];
    const regions = new TwoRegions(rig, near, far, await startSshd());
    await once(regions.#web.listen(0, '127.0.0.1'), 'listening');
    await delay(MEASURED_MS);
    return regions;
  }

  /** Starts a load balancer beside one root proxy, and resolves with its address. */
  async startBalancer(beside: ProxyInstance, other: 'equal' | 'backup'): Promise<string> {
    const servers = [this.near, this.far].map(({ id, addresses }) =>
      id === beside.id
        ? { name: id, address: addresses.public, ops: addresses.ops }
        : {
            name: id,
            address: acrossLink(addresses.public),
            ops: acrossLink(addresses.ops),
            isBackup: other === 'backup',
          },
    );
    const balancer = await startHaproxy({ mode: 'roundrobin', servers });
    this.#balancers.push(balancer);
    return balancer.address;
  }

  /** Starts a site's agent, and resolves when both root proxies have its tunnel. */
  async startSite(site: Site, root: string, xylem?: Command): Promise<void> {
    const { recorder } = this.#rig;
    // A listening TCP server always has an AddressInfo.
    const { port } = this.#web.address() as AddressInfo;
    const ports = [
      { port: 22, address: this.#sshd.address },
      { port: 80, address: `127.0.0.1:${port}` },
    ];
    const echo = { name: 'echo', ports: [{ port: ECHO_PORT, address: this.#rig.echoAddress }] };
    const config = { nodes: [echo, { name: 'web', ports }] };
    const { name } = await this.#rig.startAgent(site, 'a1', { root, config, xylem });
    await recorder.until('both claims', () => recorder.events(EVENT.claimRecorded, name)[1], WAIT_MS);
    const authority = await runCommand(this.#command(root, ['ssh-authority', `web.${site}`]));
    appendFileSync(join(this.#sshd.directory, 'authorities'), authority);
  }

  /** Starts `xylem forward` to the site's echo server. */
  async startForward(site: Site, root: string, xylem?: Command): Promise<Forward> {
    const port = await freePort(this.#rig);
    const [program, ...args] = this.#command(root, ['forward', `${port}:echo.${site}:${ECHO_PORT}`], xylem);
    const forward = this.#rig.run(`forward-${port}`, program, args);
    await eventually(() => forward.tail().includes(`:${port}`), { describe: () => forward.tail() });
    const open = (): Exchange => {
      const socket = connect({ host: '127.0.0.1', port, noDelay: true });
      return toEcho(socket, socket);
    };
    return { open, stop: () => forward.kill('SIGTERM') };
  }

  /** Runs `cat` with `xylem ssh`. */
  openSsh(site: Site, root: string): Exchange {
    const [program, ...args] = this.#command(root, ['ssh', `web.${site}`, 'cat']);
    const ssh = spawn(program, args, { env: childEnvironment(), stdio: ['pipe', 'pipe', 'inherit'] });
    return toEcho(ssh.stdin, ssh.stdout);
  }

  /** Requests pages of the site's app over one connection, as a browser does. */
  openPage(site: Site, root: string): Exchange {
    const agent = new Agent({ keepAlive: true, rejectUnauthorized: false });
    const headers = { host: `${site}.test`, 'xylem-authorization': `Bearer ${this.#rig.accessToken}` };
    const options = { agent, headers, host: '127.0.0.1', port: portOfAddress(root) };
    const roundTrip = async (bytes: number): Promise<void> => {
      const request = get({ ...options, path: `/${bytes}`, signal: AbortSignal.timeout(WAIT_MS) });
      const [response] = await once(request, 'response');
      const body = await buffer(response);
      if (body.length !== bytes) throw new Error(`expected a page of ${bytes} bytes, but received: ${body.toString()}`);
    };
    return { roundTrip, close: () => agent.destroy() };
  }

  async close(): Promise<void> {
    this.#web.close();
    this.#web.closeAllConnections();
    await Promise.all([this.#sshd, ...this.#balancers].map((each) => each.dispose()));
  }

  /** With `--root`, the client does not bypass the load balancer by the addresses that root proxies advertise. */
  #command(root: string, words: readonly string[], xylem = xylemCommand()): Command {
    return [...xylem, '--root', root, '--identity-dir', this.#rig.user.path, ...words];
  }
}

function acrossLink(address: string): string {
  return address.replace('127.0.0.1', DISTANT_HOST);
}

function toEcho(input: Writable, output: Readable): Exchange {
  const ended = new AbortController();
  let missingBytes = 0;
  output.on('data', ({ length }: Buffer) => (missingBytes -= length) === 0 && output.emit('echoed'));
  output.once('close', () => ended.abort(new Error('the connection has ended')));
  for (const stream of [input, output]) stream.on('error', (error) => ended.abort(error));
  const roundTrip = async (bytes: number): Promise<void> => {
    missingBytes += bytes;
    input.write(Buffer.alloc(bytes));
    await once(output, 'echoed', { signal: AbortSignal.any([ended.signal, AbortSignal.timeout(WAIT_MS)]) });
  };
  return { roundTrip, close: () => void input.end() };
}
