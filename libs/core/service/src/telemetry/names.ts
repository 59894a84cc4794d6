/**
 * The names of all spans, attributes, metrics and log events. Dashboards and alerts depend on them, and the reference
 * pages are generated from this file.
 */

export { ATTRIBUTE, SPAN } from './span-names.ts';
export type { AttributeName, SpanName } from './span-names.ts';

/** Describes a metric. In the Prometheus name, dots become underscores and counters end in `_total`. */
export interface MetricDefinition<Label extends string = string> {
  readonly name: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  readonly labels: readonly Label[];
  /** The upper bounds of a histogram's buckets, if they differ from the default. */
  readonly bounds?: readonly number[];
}

function metric<const Label extends string = never>(
  kind: MetricDefinition['kind'],
  name: string,
  help: string,
  labels: readonly Label[] = [],
): MetricDefinition<Label> {
  return { name, kind, help, labels };
}

/** Dashboards and alerts depend on these names, types and labels: add to them, never rename or remove. */
export const METRIC = {
  // Root proxy and leaf agent.
  openConnections: metric('gauge', 'xylem.connections', 'Number of open user connections.'),
  memoryBudgetUsed: metric(
    'gauge',
    'xylem.memory_budget_used_ratio',
    'Share of the memory budget in use. New dials are refused at 1.',
  ),
  carriedBytes: metric(
    'counter',
    'xylem.carried_bytes',
    'Total payload bytes forwarded, by direction: up (user to node) or down (node to user).',
    ['direction'],
  ),
  dials: metric(
    'counter',
    'xylem.dials',
    'Total user dials by outcome, except those to shares, counted at the root proxy that the user connected to and at the agent.',
    ['outcome'],
  ),
  dialSeconds: metric(
    'histogram',
    'xylem.dial_seconds',
    'Dial latency in seconds. Root proxies record successful dials only; agents record every outcome.',
    ['outcome'],
  ),
  connectionEnds: metric(
    'counter',
    'xylem.connections_ended',
    'Total user connections closed, by reason, counted at the root proxy that the user connected to and at the agent.',
    ['reason'],
  ),
  tunnels: metric(
    'gauge',
    'xylem.tunnels',
    'Number of open tunnels between agents and root proxies, by state. Only root proxies set the leaf label.',
    ['leaf', 'state'],
  ),
  webSocketTransport: metric(
    'gauge',
    'xylem.transport_websocket',
    'Whether the agent opens new connections to the root cluster inside WebSockets (1) or directly (0).',
  ),
  relayedTunnels: metric(
    'gauge',
    'xylem.tunnels_relayed',
    'Number of open tunnels relayed through a second root proxy. The agent and both root proxies each count the same tunnel.',
  ),
  tunnelsOpened: metric('counter', 'xylem.tunnels_opened', 'Total tunnels established.'),
  tunnelsClosed: metric('counter', 'xylem.tunnels_closed', 'Total tunnels closed, by reason.', ['reason']),
  pingSeconds: metric('histogram', 'xylem.ping_seconds', 'Round-trip time of tunnel keepalive pings, in seconds.'),
  livenessLosses: metric(
    'counter',
    'xylem.liveness_losses',
    'Total tunnels closed because the peer stopped answering keepalive pings.',
  ),
  gossipMessages: metric(
    'counter',
    'xylem.gossip.messages',
    'Total membership updates sent by a root proxy or accepted by an agent. The kind label is always snapshot.',
    ['kind'],
  ),
  gossipAgeSeconds: metric(
    'gauge',
    'xylem.gossip.age_seconds',
    'Seconds since an agent last accepted a membership update, or since a root proxy last received a registry message.',
  ),
  identityAlarm: metric(
    'gauge',
    'xylem.identity.alarm',
    'Whether the service certificate is past two thirds of its lifetime or its renewal was refused (1) or not (0).',
  ),
  identityGeneration: metric(
    'gauge',
    'xylem.identity.generation',
    'Generation number of the service certificate, which increases with each renewal.',
  ),
  identityRenewals: metric(
    'counter',
    'xylem.identity.renewals',
    'Total certificate renewal attempts, by result: renewed, failed (will be retried) or refused (permanent).',
    ['result'],
  ),
  // Root proxy.
  handshakesRefused: metric(
    'counter',
    'xylem.handshakes_refused',
    'Total connections rejected or lost before authentication, by cause. The plane label is tunnel for the public port and peer for the peer port.',
    ['plane', 'cause'],
  ),
  pendingDials: metric('gauge', 'xylem.dials_pending', 'Number of dials in progress.'),
  peerForwards: metric('counter', 'xylem.peer.forwards', 'Total dials forwarded to another root proxy, by outcome.', [
    'outcome',
  ]),
  frontDoorAnswers: metric(
    'counter',
    'xylem.front_door.answers',
    'Total HTTP CONNECT proxy responses, by status code, or by cause for requests rejected before authentication.',
    ['status'],
  ),
  appRequestSeconds: {
    ...metric(
      'histogram',
      'xylem.app.request_seconds',
      'Time from the arrival of a request for an app until the first byte of its response, in seconds.',
      ['app'],
    ),
    // The bounds that OpenTelemetry advises for HTTP.
    bounds: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10],
  },
  appRequestErrors: metric(
    'counter',
    'xylem.app.request_errors',
    'Total requests for an app that got a status of 500 or above, or whose response was cut off.',
    ['app'],
  ),
  heldBackSeconds: metric(
    'counter',
    'xylem.held_back_seconds',
    'Total seconds that reads were throttled, summed over connections, by cause: user or leaf (the bandwidth limit of a user or site), or turn (fair scheduling between connections).',
    ['by'],
  ),
  relays: metric(
    'counter',
    'xylem.relays',
    'Total incoming connections addressed to another root proxy, by result: relayed, unreachable or relay-limit.',
    ['result'],
  ),
  enrolmentsRelayed: metric(
    'counter',
    'xylem.enrolments_relayed',
    'Total join and login connections relayed to a registry, by result.',
    ['result'],
  ),
  claimDecisions: metric(
    'counter',
    'xylem.claim.decisions',
    'Total claim decisions for connecting agents, by result: granted, held (by another agent) or refused-<cause>.',
    ['result'],
  ),
  claimsUnrecorded: metric(
    'gauge',
    'xylem.claims_unrecorded',
    'Number of claims whose record in the store is not up to date.',
  ),
  claimRecordSeconds: metric(
    'histogram',
    'xylem.claim.record_seconds',
    'Time taken by the registry to record a claim, in seconds.',
  ),
  registryConnected: metric(
    'gauge',
    'xylem.registry.connected',
    'Whether this root proxy has a session with a registry (1) or not (0).',
  ),
  registryDown: metric(
    'gauge',
    'xylem.registry.down',
    'Set to 1 for each address in `registries` that has failed two checks in a row. While no registry is ready, only unreachable ones count.',
    ['address'],
  ),
  // Root proxy and registry.
  claims: metric(
    'gauge',
    'xylem.claims',
    'Number of claims per leaf cluster. A registry reports the total across root proxies; a root proxy reports its own, by state: claimed or provisional.',
    ['leaf', 'state'],
  ),
  members: metric('gauge', 'xylem.members', 'Number of root proxies in the latest list of root cluster members.'),
  viewRevision: metric('gauge', 'xylem.view_revision', 'Store revision of the latest list of root cluster members.'),
  // Leaf agent.
  poolEntries: metric(
    'gauge',
    'xylem.pool.entries',
    'Number of root proxies known to this agent, by connection state.',
    ['state'],
  ),
  wantedProxies: metric(
    'gauge',
    'xylem.discovery.wanted',
    'Number of root proxies that this agent is still trying to connect to.',
  ),
  claimedProxies: metric(
    'gauge',
    'xylem.discovery.claimed',
    'Number of root proxies at which this agent holds the claim for its leaf cluster.',
  ),
  discoveryDials: metric(
    'counter',
    'xylem.discovery.dials',
    'Total attempts to open a tunnel, by result: attached, or the cause of the failure.',
    ['result'],
  ),
  wastedDials: metric(
    'counter',
    'xylem.discovery.wasted_dials',
    'Total tunnel attempts that reached an already connected root proxy or targeted one that had left the cluster.',
  ),
  balancerHits: metric(
    'counter',
    'xylem.discovery.balancer_hits',
    'Total tunnels established, by the root proxy that the load balancer selected.',
    ['proxy'],
  ),
  fullMeshSeconds: metric(
    'gauge',
    'xylem.discovery.full_mesh_seconds',
    'Seconds that the agent most recently took to connect to all root proxies.',
  ),
  gossipRefused: metric(
    'counter',
    'xylem.gossip.refused',
    'Total membership updates discarded, by cause: refused (invalid) or ignored (during the backoff after an invalid update).',
    ['cause'],
  ),
  dialsUnproven: metric(
    'counter',
    'xylem.dials.unproven',
    'Total dials that the agent rejected because it could not verify that a user requested them, by cause.',
    ['cause'],
  ),
  handoverConnections: metric(
    'counter',
    'xylem.handover.connections',
    'Total connections handed over by the previous agent process, by outcome: restored or reset.',
    ['outcome'],
  ),
  grantsRefused: metric(
    'counter',
    'xylem.grants.refused',
    'Total dials forwarded by a root proxy that the agent refused to authorize, by cause, including policy denials.',
    ['cause'],
  ),
  // Registry.
  rootProxies: metric('gauge', 'xylem.root_proxies', 'Number of registered root proxies.'),
  rootProxiesLost: metric(
    'counter',
    'xylem.root_proxies_lost',
    'Total root proxies whose lease expired without a graceful shutdown.',
  ),
  sessions: metric(
    'gauge',
    'xylem.registry.sessions',
    'Number of root proxies that have a session with this registry.',
  ),
  sessionEnds: metric('counter', 'xylem.registry.sessions_ended', 'Total root proxy sessions closed, by reason.', [
    'reason',
  ]),
  enrolments: metric(
    'counter',
    'xylem.enrolments',
    'Total join, renewal and login requests, by path and result code.',
    ['path', 'code'],
  ),
  rivalIdentities: metric(
    'counter',
    'xylem.identities.rivals',
    'Total detections of two machines using the same identity.',
  ),
  storeReachable: metric('gauge', 'xylem.store.reachable', 'Whether the store is reachable (1) or not (0).'),
  storeOperations: metric(
    'counter',
    'xylem.store.operations',
    'Total store operations for membership and claims, by operation and result: done, failed or unknown.',
    ['operation', 'result'],
  ),
  storeSeconds: metric(
    'histogram',
    'xylem.store.operation_seconds',
    'Latency of store operations for membership and claims, in seconds.',
    ['operation'],
  ),
  watchRestarts: metric(
    'counter',
    'xylem.watch.restarts',
    'Total restarts of the membership watch on the store, by cause: lost (the watch was interrupted and resumed) or relisted (all keys had to be reloaded).',
    ['cause'],
  ),
  storeWritable: metric('gauge', 'xylem.store.writable', 'Whether the store accepts writes (1) or rejects them (0).'),
  storeRolledBack: metric(
    'gauge',
    'xylem.store.rolled_back',
    'Set to 1 when a store rollback is detected, until an administrator accepts the rollback.',
  ),
  changeUnconfirmed: metric(
    'gauge',
    'xylem.change.unconfirmed',
    'Set to 1 for each root proxy that has not confirmed that it enforces the latest access change, such as a revocation.',
    ['proxy'],
  ),
  rootProxyMissing: metric(
    'gauge',
    'xylem.root_proxy.missing',
    'Set to 1 for each root proxy that lost its membership without a shutdown, and has not returned.',
    ['proxy'],
  ),
  storeMemberDown: metric(
    'gauge',
    'xylem.store.member_down',
    'Set to 1 for each etcd member in `store.endpoints` that has failed two checks in a row. Without a quorum, only unreachable members count.',
    ['address'],
  ),
  storeProblem: metric(
    'gauge',
    'xylem.store.problem',
    'Set to 1, with the cause as a label, while the store rejects writes.',
    ['cause'],
  ),
  storeSizeBytes: metric('gauge', 'xylem.store.size_bytes', 'Size of the store on disk, in bytes.'),
  backupHealthy: metric('gauge', 'xylem.backup.healthy', 'Set to 0 while scheduled backups are failing, otherwise 1.'),
  backupLastSuccess: metric(
    'gauge',
    'xylem.backup.last_success_timestamp_seconds',
    'Time of the last successful scheduled backup, in seconds since the Unix epoch.',
  ),
  acmeFailures: metric(
    'gauge',
    'xylem.acme.consecutive_failures',
    'Consecutive failed ACME attempts for a host name. The name is empty if the whole order failed.',
    ['name'],
  ),
  // Registries with ACME, and root proxies with `web.cert`.
  webCertificateExpirySeconds: metric(
    'gauge',
    'xylem.web_certificate.expiry_seconds',
    'Seconds until the TLS certificate served to browsers expires.',
  ),
  webCertificateLifetimeSeconds: metric(
    'gauge',
    'xylem.web_certificate.lifetime_seconds',
    'Total validity period of the TLS certificate served to browsers, in seconds.',
  ),
  // Every service.
  certificateExpirySeconds: metric(
    'gauge',
    'xylem.certificate.expiry_seconds',
    'Seconds until the service certificate expires.',
  ),
  caExpirySeconds: metric(
    'gauge',
    'xylem.ca.expiry_seconds',
    'Seconds until the root CA that signs certificates expires.',
  ),
  tlsReloads: metric(
    'counter',
    'xylem.tls.reloads',
    'Total reloads of the tls.* certificate files, by result: reloaded or failed.',
    ['result'],
  ),
  auditWritable: metric('gauge', 'xylem.audit.writable', 'Whether the audit log is writable (1) or not (0).'),
  recordingsWritable: metric(
    'gauge',
    'xylem.recordings.writable',
    'Whether a root proxy can record sessions (1) or refuses those that must be recorded (0).',
  ),
  recordingsQuotaUsed: metric(
    'gauge',
    'xylem.recordings.quota_used',
    'Highest fraction of a recording quota used by any user or site. At 1, recorded sessions are refused for that user or site.',
  ),
  databasesUnconfirmed: metric(
    'gauge',
    'xylem.databases.unconfirmed_revocations',
    'Number of databases, across connected agents, with a revocation that the database server has not confirmed.',
  ),
  storageHealthy: metric('gauge', 'xylem.storage.healthy', 'Whether uploads to the bucket succeed (1) or fail (0).'),
  storagePendingBytes: metric(
    'gauge',
    'xylem.storage.pending_bytes',
    'Bytes on the local disk that are not yet in the bucket, by kind: audit or recordings.',
    ['kind'],
  ),
  storageLosses: metric(
    'counter',
    'xylem.storage.losses',
    'Total times that data was deleted from the local disk before it reached the bucket, by kind: audit or recordings.',
    ['kind'],
  ),
  startTime: metric(
    'gauge',
    'process.start_time_seconds',
    'Start time of the process, in seconds since the Unix epoch.',
  ),
  cpuSeconds: metric('counter', 'process.cpu_seconds', 'Total user and system CPU time, in seconds.'),
  residentBytes: metric('gauge', 'process.resident_memory_bytes', 'Resident memory size, in bytes.'),
  heapBytes: metric('gauge', 'process.heap_used_bytes', 'JavaScript heap in use, in bytes.'),
  openDescriptors: metric('gauge', 'process.open_fds', 'Number of open file descriptors.'),
  mostDescriptors: metric('gauge', 'process.max_fds', 'Maximum number of open file descriptors.'),
  loopBusyRatio: metric(
    'gauge',
    'process.event_loop_busy_ratio',
    'Fraction of time that the event loop was busy since the previous scrape.',
  ),
  loopDelaySeconds: metric(
    'gauge',
    'process.event_loop_delay_seconds',
    'Event loop delay since the previous scrape, in seconds: 99th percentile (quantile 0.99) and maximum (quantile 1).',
    ['quantile'],
  ),
} as const;

/** Values of the `event` field of a log line, usually of the form `<subject>.<past tense verb>`. */
export const EVENT = {
  /** A registry or root proxy started and is listening. */
  serviceStarted: 'service.started',
  /** A leaf agent finished starting and began connecting to root proxies. */
  serviceReady: 'service.ready',
  /** A leaf agent reloaded its configuration or discovered a change, and now offers the listed nodes. */
  nodesOffered: 'nodes.offered',
  /**
   * The owner of a site has opened, closed, locked or unlocked it, or the time given to `xylem site open --for` has run
   * out.
   */
  siteChanged: 'site.changed',
  /** A leaf agent cannot use its site's open/closed state, lock or site log; `detail` gives the cause. */
  siteProblem: 'site.problem',
  /**
   * A leaf agent handed connections over to its next process. `connections` counts them, and `closed` counts the
   * connections that had to be closed instead.
   */
  handoverParked: 'handover.parked',
  /**
   * A leaf agent took over the connections that its previous process handed over `parkedMs` ago. `connections` counts
   * the restored connections, and `reset` counts the rest.
   */
  handoverCollected: 'handover.collected',
  /** After an upgrade, the old process is exiting because its last session has ended. */
  handoverFinished: 'handover.finished',
  /** A leaf agent cannot hand over or take over connections; `detail` gives the cause. */
  handoverFailed: 'handover.failed',
  /** A remote upgrade of a leaf agent entered the next `phase`. */
  upgradeProgress: 'upgrade.progress',
  /** A leaf agent refused an upgrade order or could not install the release file; `detail` gives the cause. */
  upgradeFailed: 'upgrade.failed',
  /** A starting registry or a root proxy has found `count` agents too old to serve ordinary users; `detail` names them. */
  agentsUnsupported: 'agents.unsupported',
  /** A leaf agent cannot watch the Kubernetes API server or Docker engine in `source`. It keeps retrying. */
  serviceDiscoveryFailed: 'service_discovery.failed',
  /** A leaf agent resumed watching the Kubernetes API server or Docker engine in `source`. */
  serviceDiscoveryRecovered: 'service_discovery.recovered',
  /** A Kubernetes Service or Docker container is marked for Xylem but is not offered as a node; `detail` says why. */
  serviceDiscoverySkipped: 'service_discovery.skipped',
  /** A leaf agent rejected an invalid configuration on reload and kept its previous node list. */
  configurationRefused: 'configuration.refused',
  /** The service began a graceful shutdown. */
  serviceStopping: 'service.stopping',
  /** The service finished shutting down. */
  serviceStopped: 'service.stopped',
  /** The registry failed to produce a signed statement, such as a leaf policy or an attestation. */
  statementFailed: 'statement.failed',
  /** The certificate files configured in `tls.*` changed and were reloaded. */
  tlsReloaded: 'tls.reloaded',
  /** The certificate files configured in `tls.*` could not be reloaded, so the previous ones stay in use. */
  tlsReloadFailed: 'tls.reload_failed',
  /** The certificate in `tls.cert` is in use, but peers may reject it because of its identity or issuer. */
  tlsUntrusted: 'tls.untrusted',
  /** The service joined the cluster with a join token and received its first certificate. */
  identityJoined: 'identity.joined',
  /** An attempt to join the cluster failed. */
  identityJoinFailed: 'identity.join_failed',
  /** The service presented a fleet token, or returned after a long absence, and is waiting for an administrator's approval. */
  identityApprovalPending: 'identity.approval_pending',
  /**
   * The agent's identity was issued to other hardware, as with a cloned disk, so the agent joins again as a new device.
   */
  identityCloned: 'identity.cloned',
  /** The agent joined with a fleet token but could not delete the token file. */
  identityTokenKept: 'identity.token_kept',
  /** The identity directory is on an in-memory file system, so a reboot discards the newest key. */
  identityVolatile: 'identity.volatile',
  /** The registry failed to remove offline ephemeral devices or expired fleet tokens, and will try again. */
  fleetSweepFailed: 'fleet.sweep_failed',
  /** The service renewed its certificate. */
  identityRenewed: 'identity.renewed',
  /** The service loaded a new certificate that another process wrote to its identity directory. */
  identityReplaced: 'identity.replaced',
  /** A certificate renewal failed and will be retried. */
  identityRenewalFailed: 'identity.renewal_failed',
  /** The registry refused to renew the service certificate. */
  identityRenewalRefused: 'identity.renewal_refused',
  /** Renewal of the service certificate is overdue or was refused. */
  identityAlarmRaised: 'identity.alarm_raised',
  /** The certificate renewal alarm was cleared. */
  identityAlarmCleared: 'identity.alarm_cleared',
  /** The service certificate expired before it could be renewed. */
  identityExpired: 'identity.expired',
  /** The identity directory is unreadable or its contents are invalid. */
  identityFolderBroken: 'identity.folder_broken',
  /** A renewed certificate could not be written to the identity directory. */
  identityUnsaved: 'identity.unsaved',
  /** The certificate was written to the identity directory after an earlier failure. */
  identitySaved: 'identity.saved',
  /** An audit event, written to the service log because `audit.file` is not set. */
  audit: 'audit',
  /** The latest sequence number and hash of the audit chain, logged so that truncation can be detected. */
  auditHead: 'audit.head',
  /** The audit log could not be written. */
  auditFailed: 'audit.failed',
  /** The audit log is writable again. */
  auditRecovered: 'audit.recovered',
  /** An agent's audit events remain queued, because no root proxy accepts them. */
  auditUndelivered: 'audit.undelivered',
  /** A request to the bucket failed. Data stays on the local disk, and the upload is retried. */
  storageFailed: 'storage.failed',
  /** Uploads to the bucket succeed again. */
  storageRecovered: 'storage.recovered',
  /** Audit events or a recording were deleted from the local disk before they reached the bucket. */
  storageLost: 'storage.lost',
  // Discovery, leaf agent.
  /** The agent discovered a root proxy. */
  proxyFound: 'discovery.proxy_found',
  /** The agent removed a root proxy from its list of known root proxies. */
  proxyGone: 'discovery.proxy_gone',
  /** The agent's connection state for a root proxy changed. */
  proxyStateChanged: 'discovery.proxy_state_changed',
  /** The agent started an attempt to open a tunnel. */
  dialStarted: 'discovery.dial_started',
  /** The agent opened a tunnel to a root proxy that is bound to its site. */
  siteProxyConnected: 'site_proxy.connected',
  /** The agent cannot reach a root proxy that is bound to its site. It keeps trying, and works without it. */
  siteProxyUnreachable: 'site_proxy.unreachable',
  /** The agent opened a tunnel to a root proxy. */
  dialSucceeded: 'discovery.dial_succeeded',
  /** The agent has a tunnel, but could not open a further connection to the root proxy for a user. */
  laneFailed: 'lane.failed',
  /** An attempt by the agent to open a tunnel failed. */
  dialFailed: 'discovery.dial_failed',
  /** The agent switched between direct TLS and the WebSocket transport. */
  transportChanged: 'transport.changed',
  /** A root proxy cannot listen on one of its `extraListen` addresses, and continues without that address. */
  extraListenFailed: 'listen.failed',
  /** The agent now connects to another address of its deployment. */
  rootAddressChanged: 'root.address_changed',
  /** An agent on a metered link tested whether a connection survives being idle for `idleMs`. */
  keepaliveProbed: 'keepalive.probed',
  /** The agent is connected to all the root proxies that it needs. */
  meshCompleted: 'discovery.mesh_completed',
  /** The agent has no tunnel and cannot reach any root proxy. */
  rootUnreachable: 'root.unreachable',
  /** The agent reached a root proxy for the first time or after an outage. */
  rootReached: 'root.reached',
  /** The agent accepted a membership update from a root proxy. */
  gossipReceived: 'gossip.received',
  /** The agent ignored a membership update that arrived after a newer one. This is routine. */
  gossipIgnored: 'gossip.ignored',
  /** A root proxy sent a membership update to an agent. */
  gossipSent: 'gossip.sent',
  /** The agent rejected an invalid membership update. */
  gossipRejected: 'gossip.rejected',
  /** The agent rejected a dial that had no valid proof that a user requested it. */
  dialUnproven: 'dial.unproven',
  /** The agent refused to authorize a dial; `dial.unproven` is also logged if no user was authenticated. */
  grantRefused: 'grant.refused',
  /** A root proxy applied a new policy version; `cut` is the number of connections that it terminated. */
  policyChanged: 'policy.changed',
  /** A root proxy could not obtain the signed policy for a leaf cluster. */
  leafPolicyFailed: 'leaf_policy.failed',
  // Tunnels and claims.
  /** A root proxy accepted a tunnel from an agent. */
  tunnelAttached: 'tunnel.attached',
  /** A root proxy rejected a tunnel from an agent. */
  tunnelRefused: 'tunnel.refused',
  /** A tunnel between an agent and a root proxy closed. */
  tunnelClosed: 'tunnel.closed',
  /** A root proxy relayed an incoming connection to the root proxy that it was addressed to. */
  tunnelRelayed: 'tunnel.relayed',
  /** A root proxy relayed a join or login connection to a registry, or failed to do so. */
  enrolmentRelayed: 'enrolment.relayed',
  /** A root proxy granted a leaf cluster's claim to an agent. */
  claimGranted: 'claim.granted',
  /** A claim was written to the store and received its fencing token. */
  claimRecorded: 'claim.recorded',
  /** An agent did not get the claim because another agent of its leaf cluster holds it. */
  claimHeld: 'claim.held',
  /** A claim was released and removed from the store. */
  claimReleased: 'claim.released',
  /** An agent lost its claim because the tunnel closed, or a root proxy could not get a claim recorded. */
  claimLost: 'claim.lost',
  /** The agent is keeping a tunnel open as a standby while another agent holds the claim. */
  standbyKept: 'standby.kept',
  /** A standby tunnel was granted the claim. */
  standbyPromoted: 'standby.promoted',
  /** A root proxy or agent started draining connections before shutdown. */
  drainStarted: 'drain.started',
  /** A root proxy or agent finished draining connections. */
  drainFinished: 'drain.finished',
  /** The agent closed a tunnel because the root proxy stopped answering pings. */
  peerSilent: 'peer.silent',
  /** A root proxy connected to another root proxy. */
  peerConnected: 'peer.connected',
  /** A root proxy lost its connection to another root proxy. */
  peerLost: 'peer.lost',
  /** The agent rejected a root proxy whose identity was revoked. */
  proxyRevoked: 'proxy.revoked',
  // Connections.
  /** A user connection to a node was established. */
  connectionOpened: 'connection.opened',
  /** A dial was denied or failed; `outcome` gives the reason. */
  connectionRefused: 'connection.refused',
  /** A user connection closed. */
  connectionClosed: 'connection.closed',
  /** An agent could not check, lock or unlock the Unix accounts that it created. It keeps trying. */
  accountsUnchecked: 'accounts.unchecked',
  /**
   * An agent could not serve a database session, or could not check or disable database accounts. Account operations
   * are retried.
   */
  databaseFailed: 'database.failed',
  /**
   * While relaying an SSH connection or a recorded `kubectl exec`, an agent or root proxy refused a request, or closed
   * a channel or connection.
   */
  relayRefused: 'relay.refused',
  /** An SSH session recording could not be written or maintained. */
  recordingFailed: 'recording.failed',
  /** A user or site has used 80% of its recording quota at a root proxy. */
  recordingQuotaLow: 'recording.quota_low',
  /** A root proxy that refused recorded sessions can record again. */
  recordingRecovered: 'recording.recovered',
  /** A root proxy started listening on a published port. */
  publishOpened: 'publish.opened',
  /** A root proxy could not listen on a published port. */
  publishFailed: 'publish.failed',
  /** A request to a web app has ended. Logged only with `log.requests`. */
  appRequest: 'app.request',
  /** A request to a web app failed with 502, 503 or 504, or its response was cut off. `cause` and `detail` say why. */
  appRequestFailed: 'app.request_failed',
  /** A file in `downloads.dir` is damaged, unreadable or for another platform, and is not offered. `detail` says why. */
  downloadFileInvalid: 'download.file_invalid',
  /** An incoming connection failed or was rejected during its handshake. */
  handshakeFailed: 'handshake.failed',
  /**
   * An `X-Forwarded-For` header was ignored, because `http.balancers` does not include the sender. Also logged if
   * `http.balancers` lacks the frontend address that a Google Cloud load balancer adds to the header. Logged once a
   * minute.
   */
  forwardedForIgnored: 'request.forwarded_for_ignored',
  /** A request was rejected as invalid, unauthenticated or unauthorized. */
  requestRejected: 'request.rejected',
  // Registry and store.
  /** The registry rejected a join, renewal or login request. */
  enrolmentRefused: 'enrolment.refused',
  /** The registry detected two machines using the same identity. */
  identityRivals: 'identity.rivals',
  /** The wall clock jumped by `forwardMs`, for example after system sleep. The service renews whatever has expired. */
  clockStepped: 'clock.stepped',
  /** The registry renewed its own certificate. */
  authorityRenewed: 'authority.renewed',
  /** The set of trusted root CA certificates changed during a CA rotation. */
  authorityTrustChanged: 'authority.trust_changed',
  /** Periodic CA maintenance failed and will be retried. */
  authorityFailed: 'authority.failed',
  /** The root CA has expired, so no certificate is accepted. Repeated every minute. */
  authorityExpired: 'authority.expired',
  /** The registry obtained or renewed the web UI certificate. */
  pageCertificateRenewed: 'page_certificate.renewed',
  /** The web UI certificate could not be obtained, renewed or loaded. */
  pageCertificateFailed: 'page_certificate.failed',
  /** The ACME CA did not say when to renew the web UI certificate. The certificate is still renewed on schedule. */
  pageCertificateHintFailed: 'page_certificate.hint_failed',
  /** The registry stored the initial policy from `policy.file`. */
  policySet: 'policy.set',
  /**
   * While carrying out a large `xylem apply` in batches, the registry skipped a change, could not continue for now, or
   * abandoned the apply; `detail` says which.
   */
  applyProblem: 'apply.problem',
  /** The registry could not store the initial policy yet and will retry. */
  policyDelayed: 'policy.delayed',
  /** The stored policy could not be parsed. */
  policyUnreadable: 'policy.unreadable',
  /** The registry found a non-fatal problem with the policy or `policy.file`. */
  policyWarning: 'policy.warning',
  /** The registry could not store the history for access reports and will retry. */
  accessHistoryFailed: 'access.history_failed',
  /** The registry gave up delivering an access request event to the webhook. */
  accessWebhookFailed: 'access.webhook_failed',
  /** The registry could not check for problems, or could not deliver a message to a receiver. */
  notificationFailed: 'notification.failed',
  /** The registry rejected a root proxy's session. */
  sessionRefused: 'session.refused',
  /** A session between a root proxy and a registry closed. */
  sessionClosed: 'session.closed',
  /** A root proxy registered with the registry. */
  memberRegistered: 'member.registered',
  /** A root proxy notified the registry that it is draining. */
  memberDraining: 'member.draining',
  /** A root proxy deregistered during a graceful shutdown. */
  memberLeft: 'member.left',
  /** A root proxy dropped out of the membership without a graceful shutdown. */
  memberLost: 'member.lost',
  /** The registry evicted a root proxy whose registration had expired. */
  memberExpired: 'member.expired',
  /** A root proxy established a session with a registry. */
  registryConnected: 'registry.connected',
  /**
   * A root proxy lost its registry session. User connections continue, and claims are provisional until the root proxy
   * reconnects.
   */
  registryLost: 'registry.lost',
  /** The registry backed up the store before migrating it to a newer format. */
  storeBackedUp: 'store.backed_up',
  /** The registry migrated the store to the current format. */
  storeMigrated: 'store.migrated',
  /** The store migration found a condition that needs an operator's attention. */
  storeMigrationWarning: 'store.migration_warning',
  /** The registry cannot reach the store. */
  storeUnreachable: 'store.unreachable',
  /** The registry reached the store, at startup or after an outage. */
  storeRecovered: 'store.recovered',
  /** The store is rejecting writes; `cause` and `remedy` give the reason and the fix. */
  storeUnwritable: 'store.unwritable',
  /** The store is accepting writes again. */
  storeWritable: 'store.writable',
  /** The registry compacted the store's revision history. */
  storeCompacted: 'store.compacted',
  /** Periodic store maintenance, such as compaction, failed. */
  storeMaintenanceFailed: 'store.maintenance_failed',
  /** The registry wrote a scheduled backup. */
  backupCreated: 'backup.created',
  /** A scheduled backup failed. */
  backupFailed: 'backup.failed',
  /** The registry restarted a watch on the store. */
  watchRestarted: 'watch.restarted',
  /** The store has lost writes, as happens when it is restored from a snapshot. */
  storeWentBack: 'store.went_back',
  /** A running registry accepted a rollback of the store, and repeated the withdrawals in its audit log. */
  storeReplayed: 'store.replayed',
  /** A rollback lost a change that granted access; `command` makes it again. */
  storeChangeLost: 'store.change_lost',
  /** This registry was restored from a backup, but the original deployment still answers. */
  originalRunning: 'restore.original_running',
  /** Spans were dropped because they could not be exported to the collector. */
  spansDropped: 'telemetry.spans_dropped',
  /** An `OTEL_*` variable has an invalid or unsupported value; `detail` states the effect and the remedy. */
  tracingMisconfigured: 'telemetry.misconfigured',
  /** The process runs on a Node.js with known vulnerabilities; `detail` states the remedy. Logged at startup. */
  runtimeVulnerable: 'process.runtime_vulnerable',
  /** The limit on file descriptors is too low for the service's connection limits. Logged at startup. */
  descriptorLimitLow: 'process.descriptor_limit_low',
  /** The process is using at least 80% of its file descriptor limit; `detail` states the limit and the remedy. */
  descriptorsLow: 'process.descriptors_low',
  /** The process's file descriptor usage has dropped back below 70% of the limit. */
  descriptorsRecovered: 'process.descriptors_recovered',
  /** An unexpected error occurred, which indicates a bug or a malformed record in the store. */
  internalError: 'internal.error',
} as const;
export type EventName = (typeof EVENT)[keyof typeof EVENT];
