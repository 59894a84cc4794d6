import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { Incarnation } from '@xylem/base';
import { isClaimAnswer } from '@xylem/control';
import type {
  Hello,
  ProxyRunner,
  ProxySession,
  RegistryLinkStatus,
  RegistryView,
  SessionHost,
  ViewDelta,
} from '@xylem/control';
import { StatusError } from '@xylem/grpc';
import type { IdentityKeeper } from '@xylem/trust';
import type { registry as wire } from '@xylem/wire/registry';
import { now } from '../clock.ts';
import type { Dials } from '../dials/dials.ts';
import type { Journal } from '../journal.ts';
import type { Peers } from '../peers/peers.ts';
import type { Security } from '../security/security.ts';
import type { TunnelPlane } from '../tunnels/plane.ts';
import type { EnrolmentAddresses } from './enrolment-addresses.ts';
import { readReply } from './messages.ts';
import { RegistrySession } from './session.ts';

/** A registry answers within 5 s. */
const ANSWER_MS = 6_000;
const ROSTER_MS = 5_000;

export interface LinkParts {
  readonly domain: string;
  readonly tls: IdentityKeeper;
  readonly runner: ProxyRunner;
  readonly plane: TunnelPlane;
  readonly dials: Dials;
  readonly peers: Peers;
  readonly security: Security;
  readonly enrolment: EnrolmentAddresses;
  readonly journal: Journal;
}

/** Opens the sessions with registries that ProxyRunner asks for, and passes their news on to the rest of the root proxy. */
export class Link implements SessionHost {
  readonly #parts: LinkParts;
  readonly #left = Promise.withResolvers<boolean>();
  /** Set while there is no session. */
  #silent: { readonly since: number; readonly why: string } | undefined = { since: now(), why: '' };
  #session: RegistrySession | undefined;

  constructor(parts: LinkParts) {
    this.#parts = parts;
  }

  status(): RegistryLinkStatus {
    return this.#parts.runner.link.status();
  }

  view(): RegistryView | undefined {
    return this.#parts.runner.link.view();
  }

  /** For how long there has been no session with a registry, and why; 0 while there is one. */
  silence(): { readonly silentMs: number; readonly why: string } {
    return this.#silent === undefined
      ? { silentMs: 0, why: '' }
      : { silentMs: now() - this.#silent.since, why: this.#silent.why };
  }

  /** Calls a method of the registry that the session is with. Rejects with a StatusError: UNAVAILABLE at once without a session. */
  async unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs = ANSWER_MS,
  ): Promise<Response> {
    if (this.#session?.isOpen === true && this.status().state === 'connected')
      return this.#session.unary(method, request, deadlineMs);
    throw new StatusError(Status.UNAVAILABLE, 'there is no session with a registry');
  }

  /** Removes this proxy's records. Resolves, within the deadline, with whether the registry said so. */
  leave(deadlineMs: number): Promise<boolean> {
    this.#parts.runner.leave(deadlineMs);
    return this.#left.promise;
  }

  openSession(number: number, registry: string, hello: Hello): ProxySession {
    const { domain, tls, journal } = this.#parts;
    this.#session = new RegistrySession(registry, domain, tls, journal);
    void this.#read(this.#session, number, hello);
    return this.#session;
  }

  registered(incarnation: Incarnation): void {
    const { plane, dials, security, journal } = this.#parts;
    this.#silent = undefined;
    journal.registryConnected(incarnation, this.status().registry ?? '');
    security.fill();
    void plane.roster.describe(ROSTER_MS).then(({ agents }) => dials.leavesKnown(agents.map(({ leaf }) => leaf)));
  }

  registryLost(): void {
    this.#silent = { since: now(), why: '' };
    this.#parts.journal.registryLost();
  }

  left(isClean: boolean): void {
    this.#left.resolve(isClean);
  }

  async #read(session: RegistrySession, number: number, hello: Hello): Promise<void> {
    const detail = await session.run(hello, (message) => this.#received(number, session.registry, message));
    if (detail === undefined) return;
    this.#failed(session.registry, detail);
    this.#parts.runner.sessionEnded(number, detail);
  }

  #received(session: number, registry: string, { kind }: wire.SessionResponse): void {
    const { runner, journal, enrolment } = this.#parts;
    if (kind?.$case === 'security') return this.#securityChanged(kind.value);
    if (kind?.$case === 'welcome') enrolment.welcomed(registry, kind.value.enrolPort);
    const reply = readReply(kind);
    if (reply === undefined) return;
    if (isClaimAnswer(reply)) journal.claimAnswered(reply);
    runner.received(session, reply);
    if (reply.type === 'refused') this.#failed(registry, `${reply.code}: ${reply.detail}`);
    if (reply.type === 'viewReceived') this.#viewChanged(undefined);
    if (reply.type === 'viewDeltaReceived') this.#viewChanged(reply.delta);
  }

  /** Policy, revocations, trust. */
  #securityChanged(told: wire.Security): void {
    this.#parts.plane.trustChanged(told.trustGeneration);
    this.#parts.security.update(told);
    this.#parts.tls.trustChanged(Number(told.trustGeneration));
  }

  /** @param delta undefined: the whole view is new. */
  #viewChanged(delta: ViewDelta | undefined): void {
    const { dials, peers } = this.#parts;
    const view = this.view();
    if (view === undefined) return;
    if (delta !== undefined && delta.members.length + delta.removedMembers.length === 0)
      return dials.leavesKnown([...delta.claims, ...delta.removedClaims].map(({ leaf }) => leaf));
    dials.leavesKnown(view.leaves());
    peers.replace(view.members().map(({ record, peerAddress }) => ({ proxy: record.id, address: peerAddress })));
  }

  #failed(registry: string, detail: string): void {
    this.#silent = { since: this.#silent?.since ?? now(), why: `${registry}: ${detail}` };
    this.#parts.journal.sessionFailed(registry, detail);
  }
}
