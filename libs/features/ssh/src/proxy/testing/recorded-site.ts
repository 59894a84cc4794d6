/** A site in this process whose agent records, with a real OpenSSH server and a client that writes its own dials. */
import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import type { TestContext } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { requestSshCertificate } from '@xylem/api';
import type { SshCertificateResponse } from '@xylem/api';
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  Connection,
  ControlLane,
  openSealedLane,
  PreambleEndpoint,
  ResumableEndpoint,
  SocketEndpoint,
} from '@xylem/connection';
import type { Endpoint, Lane } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import { installIssuedCertificate, memoryTlsSource, readIdentityDirectory, verifyHostKey } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';
import { VerifiedCertificateCache } from '@xylem/pki/statements';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { logInToNode, NodeAuthenticator } from '../../index.ts';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import type { carry } from '@xylem/wire';
import { AdminService } from '@xylem/wire/admin';
import type { Client } from 'ssh2';
import { DOMAIN } from '@xylem/root-proxy/testing/credentials';
import { SSH_ACCOUNT } from './ssh-deployment.ts';
import { buildOpenMessage, laneTo, signed } from '@xylem/root-proxy/testing/user-channel';
import { claimedBy, World } from '@xylem/root-proxy/testing/world';
import type { WorldProxy } from '@xylem/root-proxy/testing/world';

const HOUR_MS = 3_600_000;
const NO_DIALOGUE = { challenge: () => Promise.resolve(undefined), notice: () => undefined };

/** The SSH server is ports 22 and 2222 of the node `web`, the node `www`, and an address in the offered subnet. */
export class RecordedSite {
  readonly world: World;
  readonly proxy: WorldProxy;
  readonly sshd: SshdProcess;
  /** The port on which the SSH server listens. */
  readonly realPort: number;
  readonly #home: string;
  #revision = 0;
  #rules: readonly object[] | undefined;

  private constructor(world: World, proxy: WorldProxy, sshd: SshdProcess) {
    this.world = world;
    this.proxy = proxy;
    this.sshd = sshd;
    this.realPort = Number(sshd.address.split(':')[1]);
    this.#home = join(world.tempDir, 'alice');
  }

  static async start(): Promise<RecordedSite> {
    const [world, sshd] = await Promise.all([World.create(), startSshd()]);
    const site = new RecordedSite(world, await world.proxy('p1', { recordingBytes: 1e9 }), sshd);
    const { credentials, tempDir } = world;
    const dir = credentials.identityDirectory({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, tempDir);
    await world.echoNode('probe');
    const probe = { name: 'probe', ports: [{ port: 80, address: `127.0.0.1:${world.nodes.get('probe')}` }] };
    world.agentKeys = {
      identity: { dir, enrol: site.registries.map(({ host, port }) => `${host}:${port}`) },
      nodes: [
        { name: 'web', ports: [22, 2_222].map((port) => ({ port, address: sshd.address })) },
        { name: 'www', ports: [{ port: 22, address: sshd.address }] },
        probe,
      ],
      networks: [{ subnets: ['127.0.0.1/32'], dnsSuffixes: [], ports: [{ from: site.realPort, to: site.realPort }] }],
    };
    await world.agent('berlin', 'a1');
    await world.join('berlin', 'a1');
    await eventually('the root proxy is claimed', () => claimedBy(site.proxy, 'a1'));
    await site.addLogin('alice');
    await site.trust('web');
    return site;
  }

  /** Makes the SSH server trust the CAs of these names, and no other. */
  async trust(...nodes: readonly string[]): Promise<void> {
    const answers = await Promise.all(nodes.map((node) => this.certify({ leaf: 'berlin', node, port: 22 })));
    const lines = answers.flatMap(({ authorities }) => authorities);
    writeFileSync(join(this.sshd.directory, 'authorities'), `${lines.join('\n')}\n`);
  }

  /** Logs in at the SSH server itself, with the certificate that alice gets for the target. */
  async logInDirectly(t: TestContext, target: Target): Promise<Client> {
    const hostKey = Buffer.from(
      readFileSync(join(this.sshd.directory, 'host_key.pub'), 'utf8').split(' ')[1] ?? '',
      'base64',
    );
    const { certificate } = await this.certify(target);
    return this.logInOn(t, { stream: connect(this.realPort, '127.0.0.1'), hostKey }, certificate);
  }

  /** Logs alice in with a new key, and returns the login's directory. */
  async addLogin(name: string): Promise<string> {
    const [alice, directory] = [{ kind: 'user', user: 'alice' } as const, join(this.world.tempDir, name)];
    const known = { domain: DOMAIN, trustGeneration: 1, enrol: [...this.registries] };
    installIssuedCertificate(directory, alice, await this.world.credentials.authority.issue(alice, HOUR_MS), known);
    return directory;
  }

  get registries(): readonly { readonly host: string; readonly port: number }[] {
    return [{ host: '127.0.0.1', port: this.world.registry?.enrolPort ?? 0 }];
  }

  get #own(): TlsMaterial {
    return readIdentityDirectory(this.#home).material;
  }

  get userKey(): KeyObject {
    return createPrivateKey(this.#own.key);
  }

  async close(): Promise<void> {
    await this.world.close();
    await this.sshd.dispose();
  }

  /** Lets alice log in everywhere, adds rules for all sites, and waits until the agent has them. */
  async setRules(t: TestContext, ...rules: readonly object[]): Promise<void> {
    if (isDeepStrictEqual(rules, this.#rules)) return;
    this.#rules = rules;
    // The agent's grants name this rule, which shows what policy it has.
    const name = `work-${(this.#revision += 1)}`;
    const work = { name, allow: ['alice'], nodes: ['*'], networks: ['127.0.0.1/32'], logins: [SSH_ACCOUNT] };
    const yaml = JSON.stringify({ rules: [work, ...rules].map((rule) => ({ sites: ['*'], ...rule })) });
    const request = { yaml, expectedVersion: BigInt(this.proxy.status().policyVersion ?? 0), checkOnly: false };
    const tls = await this.world.credentials.source({ kind: 'user', user: 'admin@r1' });
    const address = `127.0.0.1:${this.world.registryPort}`;
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` });
    const { version } = await channel.unary(AdminService.setPolicy, request, WAIT_MS).finally(() => channel.close());
    await eventually('the policy', () => this.proxy.status().policyVersion === Number(version));
    await eventually('the agent has the policy', async () => {
      const { lane, outcome } = await this.dial(t, { leaf: 'berlin', node: 'probe', port: 80 });
      lane.close();
      return outcome.grant?.rules.includes(name);
    });
  }

  /** Asks the registry for alice's certificate, as `xylem ssh` does. */
  certify(target: Target, login = this.#home): Promise<SshCertificateResponse> {
    return requestSshCertificate(login, formatTarget(target));
  }

  async dial(t: TestContext, target: Target, asked: Partial<carry.UserRequest> = {}, more: Partial<carry.Open> = {}) {
    const lane = await laneTo(t, this.proxy.ports.public, this.#own);
    const userRequest = { ...signed(this.#own, 'p1', target), ...asked };
    return { lane, userRequest, outcome: await ask(lane, userRequest, { target, ...more }) };
  }

  /** Gets a sealed lane as an SSH client, and then sends any dial on it. */
  async dialSealed(t: TestContext, target: Target, userRequest: carry.UserRequest, more: Partial<carry.Open> = {}) {
    const control = await this.dial(t, target, { wantsHostKey: true }, { seal: { reusable: true } });
    assert.equal(control.outcome.sealed, true, control.outcome.detail);
    const ticket = await new Promise<string>((resolve, reject) =>
      new ControlLane(control.lane).start({
        received: (message) => message.$case === 'ticket' && resolve(message.value),
        ended: () => reject(new Error('the control lane ended')),
        lost: (_reason, detail) => reject(new Error(detail)),
      }),
    );
    const { lane } = await openSealedLane({
      ...{ address: `127.0.0.1:${this.proxy.ports.public}`, serverName: `p1.${DOMAIN}`, timeoutMs: WAIT_MS },
      ...{ tls: memoryTlsSource(this.#own), ticket, leaf: target.leaf },
      certificates: new VerifiedCertificateCache({ domain: DOMAIN, eku: 'client' }, 1),
    });
    t.after(() => lane.close());
    return ask(lane, userRequest, { target, ...more });
  }

  /** Logs in as `xylem ssh` does, with a new certificate unless one is given. */
  async logIn(t: TestContext, target: Target, kept?: string): Promise<Client> {
    const certificate = kept ?? (await this.certify(target)).certificate;
    return this.logInOn(t, await this.openSsh(t, target, certificate), certificate);
  }

  /** Dials the SSH server, for a client that will log in with `certificate`. */
  async openSsh(t: TestContext, target: Target, certificate: string): Promise<{ stream: Duplex; hostKey: Buffer }> {
    const asked = { wantsHostKey: true, sshLogin: { login: SSH_ACCOUNT, certificate } };
    const { lane, userRequest, outcome } = await this.dial(t, target, asked);
    assert.ok(outcome.grant !== undefined, outcome.detail);
    const hostKey = Promise.withResolvers<Buffer>();
    const dial = { ...target, nonce: userRequest.signature?.nonce ?? new Uint8Array() };
    const { stream } = attachStream(
      new PreambleEndpoint(new ResumableEndpoint(lane), (message) => {
        const key = verifyHostKey(message, this.#own.ca, DOMAIN, dial);
        if (typeof key === 'string') hostKey.reject(new Error(key));
        else hostKey.resolve(key);
        return undefined;
      }),
    );
    return { stream, hostKey: await hostKey.promise };
  }

  async logInOn(t: TestContext, server: { stream: Duplex; hostKey: Buffer }, certificate: string): Promise<Client> {
    const own = {
      key: this.userKey,
      certificate: Buffer.from(certificate.split(' ')[1] ?? '', 'base64'),
    };
    const authenticator = new NodeAuthenticator({
      login: SSH_ACCOUNT,
      dialogue: NO_DIALOGUE,
      onRejected: () => undefined,
    });
    t.after(() => server.stream.destroy());
    return (await logInToNode(server, SSH_ACCOUNT, own, authenticator)).client;
  }
}

export function attachStream(endpoint: Endpoint): { readonly stream: Duplex; readonly carried: Connection } {
  const [stream, far] = duplexPair();
  return { stream, carried: new Connection(new SocketEndpoint(far), endpoint) };
}

async function ask(lane: Lane, userRequest: carry.UserRequest, open: Partial<carry.Open>): Promise<carry.Outcome> {
  lane.send(buildOpenMessage(userRequest, { timeoutMs: WAIT_MS, ...open }));
  const answer = await lane.next(WAIT_MS);
  assert.ok(answer?.$case === 'outcome', `the answer is ${answer?.$case ?? 'missing'}`);
  return answer.value;
}
