import type { Incarnation } from '@xylem/base';
import { isClaimResponse } from '@xylem/discovery';
import type { RegistryHello, ProxyRunner, ProxySession, SessionHost, ViewDelta } from '@xylem/discovery';
import type { AuditLog } from '@xylem/audit';
import type { ServiceCredentials } from '@xylem/api';
import type { StreamPeer } from '@xylem/connection';
import type { TransportSelector } from '@xylem/net';
import { isRootRevocationName } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';
import type { registry as wire } from '@xylem/wire/registry';
import type { DialRouter } from './routing/router.ts';
import type { MtlsAcceptor } from './listener/mtls-acceptor.ts';
import type { ProxyRecorder } from './telemetry/recorder.ts';
import type { PeerPool } from './peers/peers.ts';
import type { PublishedPorts } from './published/ports.ts';
import { formatRevocationMessage } from './auth/revocation-checker.ts';
import { LabelUpdateAssembler } from './auth/label-updates.ts';
import { EVERY_LEAF, isListedInLeafPolicies, LeafPolicyTracker } from './auth/leaf-policy-changes.ts';
import type { ProxyAuthState } from './auth/auth-state.ts';
import { WebCertificateReporter } from './auth/web-certificate-reporter.ts';
import type { TunnelServer } from './tunnels/tunnel-server.ts';
import { answerApiCall } from './registry/api-calls.ts';
import type { UserMethods } from './registry/api-calls.ts';
import type { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import type { RegistryChannel, SilenceReason } from './registry/registry-channel.ts';
import { parseSessionReply } from './registry/messages.ts';
import { RegistrySession } from './registry/session.ts';
import { answerPeerCall } from './site-proxy/peer-calls.ts';
import type { PeerMethods } from './site-proxy/peer-calls.ts';

const INVENTORY_TIMEOUT_MS = 5_000;
/** Maximum interval between checks for an expired rule. Polling is needed because timers ignore wall clock jumps. */
const EXPIRY_CHECK_MS = 1_000;

export interface RegistryUpdateHandlerDeps {
  readonly proxy: string;
  readonly isReplica: boolean;
  readonly link: RegistryChannel;
  readonly acceptor: MtlsAcceptor;
  readonly published: PublishedPorts;
  readonly audit: AuditLog;
  readonly domain: string;
  readonly tls: ServiceCredentials;
  readonly runner: ProxyRunner;
  readonly tunnelServer: TunnelServer;
  readonly dials: DialRouter;
  readonly peers: PeerPool;
  readonly security: ProxyAuthState;
  readonly enrolment: EnrolmentAddresses;
  readonly transport: TransportSelector | undefined;
  readonly calls: UserMethods;
  readonly peerMethods: PeerMethods;
  readonly recorder: ProxyRecorder;
}

/** Opens the registry sessions that ProxyRunner requests and applies their updates to the other components. */
export class RegistryUpdateHandler implements SessionHost {
  readonly #deps: RegistryUpdateHandlerDeps;
  readonly #left = Promise.withResolvers<boolean>();
  #expiryTimer: NodeJS.Timeout | undefined;
  #trust: string | undefined;
  #incarnation: Incarnation | undefined;
  /**
   * Revision of the newest policy, revocation or label update. Sent in each hello, so that the registry can detect a
   * rollback of the store.
   */
  #applied: Pick<wire.Security, 'revision' | 'checkpoint'> = { revision: 0n };
  readonly #leafPolicyChanges = new LeafPolicyTracker();
  readonly #labelUpdates = new LabelUpdateAssembler();
  readonly #webCertificate: WebCertificateReporter;

  constructor(deps: RegistryUpdateHandlerDeps) {
    this.#deps = deps;
    this.#webCertificate = new WebCertificateReporter(deps.link, deps.security.certificate);
  }

  /** Removes this proxy's records. Resolves within the deadline to whether the registry confirmed the removal. */
  leave(deadlineMs: number): Promise<boolean> {
    this.#deps.runner.leave(deadlineMs);
    return this.#left.promise;
  }

  openSession(number: number, registry: string, hello: RegistryHello): ProxySession {
    const { domain, tls, link, recorder, transport, isReplica } = this.#deps;
    // Root proxies relay connections for the enrolment name from their public port to a registry.
    const serverName = `${link.isSiteProxy ? 'enrol' : 'registry'}.${domain}`;
    link.session = new RegistrySession({
      addresses: link.nextAddresses(registry),
      transport,
      serverName,
      tls,
      recorder,
      isReplica,
    });
    void this.#read(link.session, number, hello);
    return link.session;
  }

  registered(incarnation: Incarnation): void {
    const { link, tunnelServer, dials, security, recorder } = this.#deps;
    link.markReachable();
    recorder.registryConnected(incarnation, link.status().registry ?? '');
    tunnelServer.leafPolicies.fill();
    security.sessions.fill();
    this.#webCertificate.report();
    // Every restore ends the incarnations of all root proxies.
    if (this.#incarnation !== undefined && incarnation !== this.#incarnation) tunnelServer.reportAgentsAgain();
    this.#incarnation = incarnation;
    void tunnelServer.inventory
      .describe(INVENTORY_TIMEOUT_MS)
      .then(({ agents }) => dials.rememberLeaves(agents.map(({ leaf }) => leaf)));
  }

  registryLost(): void {
    this.#deps.link.markUnreachable('');
    this.#deps.recorder.registryLost();
  }

  left(isClean: boolean): void {
    this.#left.resolve(isClean);
  }

  async #read(session: RegistrySession, number: number, hello: RegistryHello): Promise<void> {
    const { calls, recorder } = this.#deps;
    const onError = (where: string, cause: unknown): void =>
      recorder.fault('public', { kind: 'handler', where, cause });
    const { revision, checkpoint } = this.#applied;
    const newestRevision = revision > hello.newestRevision ? revision : hello.newestRevision;
    const detail = await session.run({ ...hello, newestRevision, checkpoint }, (message) => {
      if (message.kind?.$case === 'apiCall') void answerApiCall(message.kind.value, session, calls, onError);
      else if (message.kind?.$case === 'peerCall')
        void answerPeerCall(message.kind.value, session, this.#deps.peerMethods);
      // Confirm immediately: updates are applied synchronously, so all earlier updates have already taken effect.
      else if (message.kind?.$case === 'confirm') session.confirm(message.kind.value);
      else this.#received(number, session.registry, message);
    });
    if (detail === undefined) return;
    this.#failed(session.registry, detail);
    this.#deps.runner.sessionEnded(number, detail);
  }

  #received(session: number, registry: string, { kind }: wire.SessionResponse): void {
    const { runner, recorder, enrolment } = this.#deps;
    if (kind?.$case === 'security' || kind?.$case === 'labels') {
      const { revision, checkpoint = this.#applied.checkpoint } = kind.value;
      if (revision >= this.#applied.revision) this.#applied = { revision, checkpoint };
    }
    if (kind?.$case === 'security') return this.#securityChanged(session, kind.value);
    if (kind?.$case === 'labels') return this.#labelsChanged(session, kind.value);
    if (kind?.$case === 'welcome') enrolment.welcomed(registry, kind.value.enrolPort);
    const reply = parseSessionReply(kind);
    if (reply === undefined) return;
    if (reply.type !== 'refused') this.#deps.link.messageReceived();
    if (isClaimResponse(reply)) recorder.claimAnswered(reply);
    const traceparent = kind?.$case === 'viewDelta' ? kind.value.traceparent : undefined;
    this.#deps.tunnelServer.gossipTracer.during(traceparent, () => runner.received(session, reply));
    if (reply.type === 'refused') this.#failed(registry, `${reply.code}: ${reply.detail}`, reply.code);
    if (reply.type === 'viewReceived') this.#viewChanged(undefined);
    if (reply.type === 'viewDeltaReceived') this.#viewChanged(reply.delta);
  }

  /** Applies policy, revocation and trust changes immediately, including to open connections. */
  #securityChanged(session: number, update: wire.Security): void {
    const { tls, tunnelServer, dials, published, recorder } = this.#deps;
    const { certificate, browsers, revoked, authorizer, sessions } = this.#deps.security;
    this.#deps.security.isOnHold = update.isOnHold === true;
    tunnelServer.trustChanged(update.trustGeneration);
    certificate.update(update);
    certificate.keyAuthorizations = update.acmeKeyAuthorizations;
    browsers.updateKeys(update.browserKeys);
    const revocations = revoked.update(update);
    for (const record of revocations) this.#cut(record);
    const nowMs = Date.now();
    this.#leafPolicyChanges.record(session, update);
    const isPolicyNew = authorizer.update(update);
    this.#sharesChanged(authorizer.updateShares(update));
    // Renew signed statements as soon as the trust bundle changes. Seconds after a root CA stops signing, agents may
    // stop trusting that CA and reject the statements that it signed.
    const isTrustNew = update.trust !== (this.#trust ?? update.trust);
    this.#trust = update.trust;
    if (isTrustNew) sessions.renewAll();
    const isRootNews = isTrustNew || revocations.some(({ identity }) => isRootRevocationName(identity));
    if (revocations.some(isListedInLeafPolicies)) tunnelServer.leafPolicies.revocationsChanged();
    if (isRootNews) tunnelServer.leafPolicies.renewAll(EVERY_LEAF);
    else if (isPolicyNew) tunnelServer.leafPolicies.renewAll(this.#leafPolicyChanges.findAffected());
    if (isPolicyNew) {
      sessions.dropOutdated();
      this.#awaitExpiry(authorizer.findNextExpiry(nowMs));
      published.update(authorizer.served.published);
      recorder.policyChanged(update.policyVersion, authorizer.cutsOpenConnections ? dials.closeDenied() : 0);
      dials.sealed.retireDenied();
      // A user's role decides whether a watch has the claims.
      this.#deps.link.viewChanged();
    }
    tls.trustChanged(Number(update.trustGeneration));
    this.#deps.security.firstUpdate.resolve();
  }

  /** Closes what the shares at these sites no longer allow, whatever `cutOpenConnections` says. */
  #sharesChanged(sites: ReadonlySet<string>): void {
    if (sites.size === 0) return;
    const { tunnelServer, dials, published, security } = this.#deps;
    const { served } = security.authorizer;
    dials.closeDenied((leaf) => sites.has(leaf));
    published.update(served.published);
    for (const site of sites) if (!served.shares.bySite.has(site)) tunnelServer.endShare(site);
    tunnelServer.leafPolicies.renewAll((leaf) => sites.has(leaf) && served.shares.bySite.has(leaf));
  }

  /** Handles a label change like a policy change, but only for the leaf clusters whose rules are affected. */
  #labelsChanged(session: number, update: wire.LabelUpdate): void {
    if (!this.#labelUpdates.receive(session, update)) return;
    const { tunnelServer, dials, published, recorder, security } = this.#deps;
    const { authorizer } = security;
    const { labels } = this.#labelUpdates;
    authorizer.setLabels(labels);
    const isAffected = this.#leafPolicyChanges.recordLabels(labels);
    if (isAffected === undefined || authorizer.version === undefined) return;
    tunnelServer.leafPolicies.renewAll(isAffected);
    published.update(authorizer.served.published);
    const cut = authorizer.cutsOpenConnections ? dials.closeDenied(isAffected) : 0;
    dials.sealed.retireDenied();
    if (cut > 0) recorder.policyChanged(BigInt(authorizer.version), cut);
  }

  /** Closes published ports and connections when a rule expires, whether or not a registry is reachable. */
  #awaitExpiry(expiresAtMs: number): void {
    clearTimeout(this.#expiryTimer);
    if (expiresAtMs === Infinity) return;
    const check = (): void => {
      const { published, dials, security } = this.#deps;
      const nowMs = Date.now();
      if (nowMs < expiresAtMs) return this.#awaitExpiry(expiresAtMs);
      security.authorizer.served.dropExpiredPublications();
      published.update(security.authorizer.served.published);
      // Without `cutOpenConnections`, it is left to the agent to close the connections that depended on the expired
      // rule.
      if (security.authorizer.cutsOpenConnections) dials.closeDenied();
      this.#awaitExpiry(security.authorizer.findNextExpiry(nowMs));
    };
    this.#expiryTimer = setTimeout(check, Math.max(0, Math.min(EXPIRY_CHECK_MS, expiresAtMs - Date.now()))).unref();
  }

  #cut(record: RevocationRecord): void {
    const { proxy, dials, acceptor, peers, link, security, audit } = this.#deps;
    const { identity, reason } = record;
    const detail = formatRevocationMessage(record);
    const [kind, name = ''] = identity.split('/', 2);
    const kept = kind === 'user' ? this.#deps.published.recheck(name, detail) : [];
    const isCovered = (peer: StreamPeer): boolean => security.revoked.recordOf(peer) === record;
    const isRoot = isRootRevocationName(identity);
    // Reset user connections before closing lanes and tunnels. Otherwise the connections would resume on another route.
    let connections = isRoot ? dials.closeMatching(security.revoked.matchDials(identity), detail) : 0;
    if (kind === 'user' || kind === 'login') connections = dials.closeAllFor(kind, name, detail, kept);
    let sessions = acceptor.cut(isCovered, detail);
    if (kind === 'proxy') peers.cut(name, detail);
    if (isRoot) {
      sessions += peers.cutMatching(isCovered, detail);
      const registry = link.session?.peer;
      if (registry !== undefined && isCovered(registry)) link.session?.abort(detail);
    }
    if (sessions + connections === 0) return;
    const details = { reason, sessions, connections };
    audit.record({ kind: 'identity.cut', actor: `proxy/${proxy}`, subject: identity, outcome: 'done', details });
  }

  /** Applies a membership change. `delta` is undefined if the whole view was replaced. */
  #viewChanged(delta: ViewDelta | undefined): void {
    const { link, dials, peers } = this.#deps;
    const view = link.view();
    if (view === undefined) return;
    link.viewChanged();
    if (delta !== undefined && delta.members.length + delta.removedMembers.length === 0)
      return dials.rememberLeaves([...delta.claims, ...delta.removedClaims].map(({ leaf }) => leaf));
    dials.rememberLeaves(view.leaves());
    peers.replace(view.members().map(({ record, peerAddress }) => ({ proxy: record.id, address: peerAddress })));
  }

  #failed(registry: string, detail: string, reason?: SilenceReason): void {
    this.#deps.link.markUnreachable(`${registry}: ${detail}`, reason);
    this.#deps.recorder.sessionFailed(registry, detail);
  }
}
