import type { Incarnation } from '@xylem/base';
import { isClaimAnswer } from '@xylem/control';
import type { Hello, ProxyRunner, ProxySession, SessionHost, ViewDelta } from '@xylem/control';
import type { AuditLog } from '@xylem/trust/audit';
import type { ServiceCredentials, RevocationRecord } from '@xylem/trust/pki';
import type { registry as wire } from '@xylem/wire/registry';
import type { Dials } from './routing/router.ts';
import type { Entrance } from './listener/mtls-acceptor.ts';
import type { Journal } from './telemetry/recorder.ts';
import type { Peers } from './peers/peers.ts';
import type { PublishedPorts } from './published/ports.ts';
import { revocationText } from './auth/revocation-checker.ts';
import type { Security } from './auth/auth-state.ts';
import type { TunnelPlane } from './tunnels/tunnel-server.ts';
import type { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import type { Link } from './registry/link.ts';
import { readReply } from './registry/messages.ts';
import { RegistrySession } from './registry/session.ts';

const ROSTER_MS = 5_000;

export interface NewsParts {
  readonly proxy: string;
  readonly link: Link;
  readonly entrance: Entrance;
  readonly published: PublishedPorts;
  readonly audit: AuditLog;
  readonly domain: string;
  readonly tls: ServiceCredentials;
  readonly runner: ProxyRunner;
  readonly plane: TunnelPlane;
  readonly dials: Dials;
  readonly peers: Peers;
  readonly security: Security;
  readonly enrolment: EnrolmentAddresses;
  readonly journal: Journal;
}

/** Opens the sessions with registries that ProxyRunner asks for, and passes their news on to the rest of the root proxy. */
export class RegistryNews implements SessionHost {
  readonly #parts: NewsParts;
  readonly #left = Promise.withResolvers<boolean>();

  constructor(parts: NewsParts) {
    this.#parts = parts;
  }

  /** Removes this proxy's records. Resolves, within the deadline, with whether the registry said so. */
  leave(deadlineMs: number): Promise<boolean> {
    this.#parts.runner.leave(deadlineMs);
    return this.#left.promise;
  }

  openSession(number: number, registry: string, hello: Hello): ProxySession {
    const { domain, tls, link, journal } = this.#parts;
    link.session = new RegistrySession(registry, domain, tls, journal);
    void this.#read(link.session, number, hello);
    return link.session;
  }

  registered(incarnation: Incarnation): void {
    const { link, plane, dials, security, journal } = this.#parts;
    link.answers();
    journal.registryConnected(incarnation, link.status().registry ?? '');
    plane.leafPolicies.fill();
    security.sessions.fill();
    void plane.roster.describe(ROSTER_MS).then(({ agents }) => dials.leavesKnown(agents.map(({ leaf }) => leaf)));
  }

  registryLost(): void {
    this.#parts.link.isSilent('');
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
    if (reply.type !== 'refused') this.#parts.link.messageReceived();
    if (isClaimAnswer(reply)) journal.claimAnswered(reply);
    runner.received(session, reply);
    if (reply.type === 'refused') this.#failed(registry, `${reply.code}: ${reply.detail}`);
    if (reply.type === 'viewReceived') this.#viewChanged(undefined);
    if (reply.type === 'viewDeltaReceived') this.#viewChanged(reply.delta);
  }

  /** Policy, revocations and trust take effect at once, for open connections as well. */
  #securityChanged(told: wire.Security): void {
    const { tls, plane, dials, published, journal } = this.#parts;
    const { certificate, browsers, revoked, gate } = this.#parts.security;
    plane.trustChanged(told.trustGeneration);
    certificate.told(told.pageCertificate);
    browsers.told(told.browserKeys);
    const revocations = revoked.update(told);
    for (const record of revocations) this.#cut(record);
    const isPolicyNew = gate.update(told);
    if (revocations.length > 0 || isPolicyNew) plane.leafPolicies.renewAll();
    if (isPolicyNew) {
      published.update(gate.published);
      journal.policyChanged(told.policyVersion, gate.cutsOpenConnections ? dials.cutDenied() : 0);
    }
    tls.trustChanged(Number(told.trustGeneration));
  }

  #cut(record: RevocationRecord): void {
    const { proxy, dials, entrance, peers, security, audit } = this.#parts;
    const { identity, reason } = record;
    const detail = revocationText(record);
    const [kind, name = ''] = identity.split('/', 2);
    const connections = kind === 'user' || kind === 'login' ? dials.cutAll(kind, name, detail) : 0;
    const sessions = entrance.cut((peer) => security.revoked.recordOf(peer) === record, detail);
    if (kind === 'proxy') peers.cut(name, detail);
    if (sessions + connections === 0) return;
    const details = { reason, sessions, connections };
    audit.record({ kind: 'identity.cut', actor: `proxy/${proxy}`, subject: identity, outcome: 'done', details });
  }

  /** @param delta undefined: the whole view is new. */
  #viewChanged(delta: ViewDelta | undefined): void {
    const { link, dials, peers } = this.#parts;
    const view = link.view();
    if (view === undefined) return;
    if (delta !== undefined && delta.members.length + delta.removedMembers.length === 0)
      return dials.leavesKnown([...delta.claims, ...delta.removedClaims].map(({ leaf }) => leaf));
    dials.leavesKnown(view.leaves());
    peers.replace(view.members().map(({ record, peerAddress }) => ({ proxy: record.id, address: peerAddress })));
  }

  #failed(registry: string, detail: string): void {
    this.#parts.link.isSilent(`${registry}: ${detail}`);
    this.#parts.journal.sessionFailed(registry, detail);
  }
}
