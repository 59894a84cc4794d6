import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { LaneServer } from '@xylem/testkit/lane-server';
import {
  Connection,
  ControlLane,
  ResumableConnections,
  createTicket,
  outcomeToWire,
  SocketEndpoint,
} from '@xylem/connection';
import type { DialOutcome, Lane } from '@xylem/connection';
import { SessionLifetime, handleUnary } from '@xylem/grpc';
import type { SessionLifetimeOptions, StatusError } from '@xylem/grpc';
import { CertificateIssuer, createRootCa, memoryTlsSource, writeCertificateFile, writeKeyFile } from '@xylem/pki';
import type { Identity, TlsMaterial } from '@xylem/pki';
import { AccessService, access } from '@xylem/wire/access';

const DOMAIN = 'xylem.internal';
const TTL_MS = 3_600_000;
const FIRST_FRAME_MS = 5_000;
const OWNER = 'the user';

/** How the fake root proxy responds to a dial of `<node>.<leaf>`. */
export type FakeDialResponse =
  /** `next` is the response to the following dial. */
  | { readonly outcome: Exclude<DialOutcome, 'connected'>; readonly detail: string; readonly next?: FakeDialResponse }
  /** Simulates a shutdown: resets the lane after a delay, and uses the given response for the next dial. */
  | { readonly afterStop: FakeDialResponse; readonly stopsAfterMs?: number }
  | { readonly port: number };

/** A fake root proxy, and agent of the site berlin, that serves clients over mTLS with responses scripted by the test. */
export class FakeRootProxy {
  readonly answers = new Map<string, FakeDialResponse>();
  status: access.GetStatusResponse = access.GetStatusResponse.fromPartial({});
  /** The error that GetStatus returns. */
  refusal: StatusError | undefined;
  nodes: access.ListNodesResponse = access.ListNodesResponse.fromPartial({});
  /** Whether to connect a dial unsealed although the client asked for a sealed lane. */
  ignoresSeal = false;
  address = '';
  readonly #authority: CertificateIssuer;
  readonly #lasting = new ResumableConnections();
  readonly #lives = new Set<SessionLifetime>();
  #server: LaneServer | undefined;

  private constructor(authority: CertificateIssuer) {
    this.#authority = authority;
  }

  static async start(lifetime: SessionLifetimeOptions = {}): Promise<FakeRootProxy> {
    const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    const proxy = new FakeRootProxy(authority);
    const own = await authority.issue({ kind: 'proxy', proxy: 'p1' }, TTL_MS);
    const server = new LaneServer(
      {
        lifetime,
        endsWithCertificate: () => true,
        tls: memoryTlsSource({ ca: own.ca, cert: own.cert, key: own.key.reveal() }),
        services: [
          handleUnary(AccessService.listNodes, () => Promise.resolve(proxy.nodes)),
          handleUnary(AccessService.getStatus, () => {
            return proxy.refusal === undefined ? Promise.resolve(proxy.status) : Promise.reject(proxy.refusal);
          }),
        ],
      },
      (lane, peer) => {
        const ending = {
          retire: () => undefined,
          destroy: (isExpired: boolean) => lane.fail(isExpired ? 'tunnel-lost' : 'denied', peer.ending ?? ''),
        };
        proxy.#lives.add(new SessionLifetime(peer, ending, { ...lifetime, endsWithCertificate: true }));
        void proxy.#dial(lane);
      },
      memoryTlsSource(await proxy.issue({ kind: 'agent', leaf: 'berlin', agent: 'a1' })),
    );
    proxy.#server = server;
    proxy.address = `127.0.0.1:${await server.listen()}`;
    return proxy;
  }

  /** Writes an identity directory and returns its path. */
  async identity(parent: string, identity: Identity, ttlMs = TTL_MS): Promise<string> {
    const directory = join(parent, JSON.stringify(identity).replace(/\W+/g, '-'));
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const issued = await this.#authority.issue(identity, ttlMs);
    writeCertificateFile(join(directory, 'ca.pem'), issued.ca);
    writeCertificateFile(join(directory, 'cert.pem'), issued.cert);
    writeKeyFile(join(directory, 'key.pem'), issued.key.reveal());
    return directory;
  }

  /** Returns credentials from the same CA, for a second fake root proxy. */
  async issue(identity: Identity): Promise<TlsMaterial> {
    const { ca, cert, key } = await this.#authority.issue(identity, TTL_MS);
    return { ca, cert, key: key.reveal() };
  }

  /** Closes all user connections, as a revocation would. */
  cut(detail: string): void {
    for (const life of this.#lives) life.cut(detail);
  }

  async close(): Promise<void> {
    await this.#server?.close();
  }

  async #dial(lane: Lane): Promise<void> {
    const first = await lane.next(FIRST_FRAME_MS);
    if (first?.$case !== 'open') return lane.close();
    const { target, userRequest, resume } = first.value;
    const seals = first.value.seal !== undefined && !this.ignoresSeal;
    const say = (outcome: DialOutcome, detail: string, receivedBytes?: bigint): void =>
      lane.send({ $case: 'outcome', value: { code: outcomeToWire(outcome), detail, via: [], receivedBytes } });
    if (resume !== undefined) {
      if (seals) return grantSealedLane(lane);
      const taken = this.#lasting.takeOver(resume.connection.toString('hex'), OWNER, resume.attempt);
      if (typeof taken === 'string') return say('invalid', taken);
      say('connected', '', BigInt(taken.receivedBytes));
      return taken.side.attach(lane, Number(resume.receivedBytes));
    }
    const name = `${target?.node}.${target?.leaf}`;
    const answer = this.answers.get(name);
    if (answer === undefined) return say('no-such-node', 'unknown to the stand-in');
    if ('afterStop' in answer) {
      this.answers.set(name, answer.afterStop);
      await delay(answer.stopsAfterMs ?? 0);
      return lane.fail('tunnel-lost', 'the root proxy is about to stop');
    }
    if ('outcome' in answer) {
      if (answer.next !== undefined) this.answers.set(name, answer.next);
      say(answer.outcome, answer.detail);
      return this.#dial(lane);
    }
    if (seals) return grantSealedLane(lane);
    const socket = await connected(answer.port);
    say('connected', '');
    const id = userRequest?.signature?.nonce.toString('hex') ?? '';
    await new Connection(this.#lasting.begin(id, OWNER, lane), new SocketEndpoint(socket)).closed;
    this.#lasting.finish(id);
  }
}

function grantSealedLane(lane: Lane): void {
  lane.send({ $case: 'outcome', value: { code: outcomeToWire('connected'), detail: '', via: ['a1'], sealed: true } });
  new ControlLane(lane).send({ $case: 'ticket', value: createTicket() });
}

function connected(port: number): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port, allowHalfOpen: true });
  return new Promise((resolve, reject) => socket.once('connect', () => resolve(socket)).once('error', reject));
}
