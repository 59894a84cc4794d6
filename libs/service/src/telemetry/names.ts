/**
 * Every name that leaves the product as telemetry: spans, attributes, metrics, log events. One file, so that a dashboard or
 * an alert has one place to look, and a rename is seen for what it is.
 */

/** One trace per user connection, attach and drain. */
export const SPAN = {
  /** At each root proxy that a dial passes: until its outcome. The root of a connection's trace, unless the user brought one. */
  dial: 'xylem.dial',
  /** The agent connects to the node. */
  nodeConnect: 'xylem.node.connect',
  /** From the outcome of the dial to the end of the connection. Recorded at the end, where the user came in. */
  connection: 'xylem.connection',
  /** One discovery dial of an agent, up to the welcome. */
  discoveryDial: 'xylem.discovery.dial',
  /** A root proxy takes in a tunnel: from its hello until its claim is recorded, or another agent has it. */
  attach: 'xylem.tunnel.attach',
  /** The registry writes the claim to the store. */
  claimRecord: 'xylem.claim.record',
  /** From the announcement to the last connection. */
  drain: 'xylem.drain',
} as const;
export type SpanName = (typeof SPAN)[keyof typeof SPAN];

export const ATTRIBUTE = {
  // Of OpenTelemetry's semantic conventions.
  /** `web.berlin`, as the user named it. */
  serverAddress: 'server.address',
  serverPort: 'server.port',
  clientAddress: 'client.address',
  /** Why there is no connection, or none any more; absent when all went well. */
  errorType: 'error.type',
  user: 'user.id',
  // Of our own.
  leaf: 'xylem.leaf',
  agent: 'xylem.agent',
  proxy: 'xylem.proxy',
  connection: 'xylem.connection',
  tunnel: 'xylem.tunnel',
  /** Root proxies and agent that a dial passed. */
  via: 'xylem.via',
  steered: 'xylem.steered',
  upBytes: 'xylem.up_bytes',
  downBytes: 'xylem.down_bytes',
  openConnections: 'xylem.open_connections',
} as const;
export type AttributeName = (typeof ATTRIBUTE)[keyof typeof ATTRIBUTE];

/** What a metric is. Prometheus names have dots as underscores; counters end in `_total`. */
export interface MetricDefinition<Label extends string = string> {
  readonly name: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  readonly labels: readonly Label[];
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
  openConnections: metric('gauge', 'xylem.connections', 'Open user connections.'),
  carriedBytes: metric(
    'counter',
    'xylem.carried_bytes',
    'Payload bytes forwarded: up is from user to node, down is from node to user.',
    ['direction'],
  ),
  dials: metric(
    'counter',
    'xylem.dials',
    'User dials by outcome, counted at the root proxy that the user connected to and at the agent.',
    ['outcome'],
  ),
  dialSeconds: metric(
    'histogram',
    'xylem.dial_seconds',
    'Dial latency. Root proxies record only connected dials; agents record every outcome.',
    ['outcome'],
  ),
  connectionEnds: metric(
    'counter',
    'xylem.connections_ended',
    'Closed user connections by reason, counted at the root proxy that the user connected to and at the agent.',
    ['reason'],
  ),
  tunnels: metric(
    'gauge',
    'xylem.tunnels',
    'Open tunnels between agents and root proxies by state. Only root proxies set the leaf label.',
    ['leaf', 'state'],
  ),
  relayedTunnels: metric(
    'gauge',
    'xylem.tunnels_relayed',
    'Open tunnels that pass through a second root proxy. The agent and both root proxies count them.',
  ),
  tunnelsOpened: metric('counter', 'xylem.tunnels_opened', 'Tunnels established.'),
  tunnelsClosed: metric('counter', 'xylem.tunnels_closed', 'Tunnels closed, by reason.', ['reason']),
  pingSeconds: metric('histogram', 'xylem.ping_seconds', 'Round-trip time of tunnel keepalive pings.'),
  livenessLosses: metric(
    'counter',
    'xylem.liveness_losses',
    'Tunnels closed because the other end stopped answering pings.',
  ),
  gossipMessages: metric(
    'counter',
    'xylem.gossip.messages',
    'Membership updates sent by a root proxy or accepted by an agent. The kind is always snapshot.',
    ['kind'],
  ),
  gossipAgeSeconds: metric(
    'gauge',
    'xylem.gossip.age_seconds',
    'Time since an agent last accepted a membership update, or since a root proxy last heard from a registry.',
  ),
  identityAlarm: metric(
    'gauge',
    'xylem.identity.alarm',
    '1 if the service certificate is past two thirds of its lifetime or its renewal was refused, otherwise 0.',
  ),
  identityGeneration: metric(
    'gauge',
    'xylem.identity.generation',
    'Generation of the service certificate; increases with each renewal.',
  ),
  identityRenewals: metric(
    'counter',
    'xylem.identity.renewals',
    'Certificate renewal attempts by result: renewed, failed (will be retried) or refused (final).',
    ['result'],
  ),
  // Root proxy.
  handshakesRefused: metric(
    'counter',
    'xylem.handshakes_refused',
    'Connections rejected or lost before authentication, by cause. The plane is tunnel for the public port and peer for the peer port.',
    ['plane', 'cause'],
  ),
  pendingDials: metric('gauge', 'xylem.dials_pending', 'Dials that are waiting for an outcome.'),
  peerForwards: metric('counter', 'xylem.peer.forwards', 'Dials forwarded to another root proxy, by outcome.', [
    'outcome',
  ]),
  frontDoorAnswers: metric(
    'counter',
    'xylem.front_door.answers',
    'HTTP CONNECT proxy responses by status code, or by cause for requests rejected before authentication.',
    ['status'],
  ),
  heldBackSeconds: metric(
    'counter',
    'xylem.held_back_seconds',
    'Time that reads were paused, summed over connections: by the user or leaf byte-rate limit, or for a turn of the event loop.',
    ['by'],
  ),
  relays: metric(
    'counter',
    'xylem.relays',
    'Incoming connections addressed to another root proxy, by result: relayed, unreachable or relay-limit.',
    ['result'],
  ),
  enrolmentsRelayed: metric(
    'counter',
    'xylem.enrolments_relayed',
    'Join and login connections relayed to a registry, by result.',
    ['result'],
  ),
  claimDecisions: metric(
    'counter',
    'xylem.claim.decisions',
    'Answers to attaching agents: granted, held (by another agent) or refused-<cause>.',
    ['result'],
  ),
  claimsUnrecorded: metric('gauge', 'xylem.claims_unrecorded', 'Claims whose record in the store is not up to date.'),
  claimRecordSeconds: metric(
    'histogram',
    'xylem.claim.record_seconds',
    'Time that the registry took to record a claim.',
  ),
  registryConnected: metric(
    'gauge',
    'xylem.registry.connected',
    '1 if this root proxy has a session with a registry, otherwise 0.',
  ),
  // Root proxy and registry.
  claims: metric(
    'gauge',
    'xylem.claims',
    'Claims per leaf cluster. A registry reports the total over all root proxies; a root proxy reports its own, with the state claimed or provisional.',
    ['leaf', 'state'],
  ),
  members: metric('gauge', 'xylem.members', 'Root proxies in the latest membership view.'),
  viewRevision: metric('gauge', 'xylem.view_revision', 'Store revision of the latest membership view.'),
  // Leaf agent.
  poolEntries: metric('gauge', 'xylem.pool.entries', 'Root proxies known to this agent, by state.', ['state']),
  wantedProxies: metric(
    'gauge',
    'xylem.discovery.wanted',
    'Root proxies that this agent is still trying to connect to.',
  ),
  claimedProxies: metric('gauge', 'xylem.discovery.claimed', 'Root proxies at which this agent holds the claim.'),
  discoveryDials: metric(
    'counter',
    'xylem.discovery.dials',
    'Attempts to open a tunnel, by result: attached or the cause of the failure.',
    ['result'],
  ),
  wastedDials: metric(
    'counter',
    'xylem.discovery.wasted_dials',
    'Tunnel attempts that reached an already connected root proxy or were for one that had left.',
  ),
  balancerHits: metric(
    'counter',
    'xylem.discovery.balancer_hits',
    'Tunnels established, by the root proxy that the load balancer chose.',
    ['proxy'],
  ),
  fullMeshSeconds: metric(
    'gauge',
    'xylem.discovery.full_mesh_seconds',
    'Time that the agent last took to become connected to every root proxy.',
  ),
  gossipRefused: metric(
    'counter',
    'xylem.gossip.refused',
    'Membership updates discarded: refused (invalid) or ignored (during the backoff after an invalid one).',
    ['cause'],
  ),
  dialsUnproven: metric(
    'counter',
    'xylem.dials.unproven',
    'Dials refused because they carried no valid proof that a user requested them, by cause.',
    ['cause'],
  ),
  grantsRefused: metric(
    'counter',
    'xylem.grants.refused',
    'Dials that a root proxy forwarded and the agent refused to authorize, by cause. Includes policy denials.',
    ['cause'],
  ),
  // Registry.
  rootProxies: metric('gauge', 'xylem.root_proxies', 'Registered root proxies.'),
  rootProxiesLost: metric(
    'counter',
    'xylem.root_proxies_lost',
    'Root proxies whose lease expired without a graceful shutdown.',
  ),
  sessions: metric('gauge', 'xylem.registry.sessions', 'Root proxies that have a session with this registry.'),
  sessionEnds: metric('counter', 'xylem.registry.sessions_ended', 'Root proxy sessions closed, by reason.', ['reason']),
  enrolments: metric('counter', 'xylem.enrolments', 'Join, renewal and login requests by path and result code.', [
    'path',
    'code',
  ]),
  rivalIdentities: metric(
    'counter',
    'xylem.identities.rivals',
    'Times that two machines were found to use the same identity.',
  ),
  clonedIdentities: metric(
    'counter',
    'xylem.identities.cloned',
    'Alias of xylem_identities_rivals_total. The identity is not locked automatically.',
  ),
  storeReachable: metric('gauge', 'xylem.store.reachable', '1 if the store answers, otherwise 0.'),
  storeOperations: metric(
    'counter',
    'xylem.store.operations',
    'Store operations for membership and claims, by result: done, failed or unknown.',
    ['operation', 'result'],
  ),
  storeSeconds: metric(
    'histogram',
    'xylem.store.operation_seconds',
    'Latency of store operations for membership and claims.',
    ['operation'],
  ),
  watchRestarts: metric(
    'counter',
    'xylem.watch.restarts',
    'Restarts of the membership watch on the store: lost (resumed) or relisted (read again in full).',
    ['cause'],
  ),
  storeWritable: metric('gauge', 'xylem.store.writable', '0 while the store refuses writes.'),
  storeProblem: metric('gauge', 'xylem.store.problem', '1 while the store refuses writes, by cause.', ['cause']),
  storeSizeBytes: metric('gauge', 'xylem.store.size_bytes', 'Size of the store on disk.'),
  backupHealthy: metric('gauge', 'xylem.backup.healthy', '0 while scheduled backups fail.'),
  backupLastSuccess: metric(
    'gauge',
    'xylem.backup.last_success_timestamp_seconds',
    'Unix time of the newest scheduled backup.',
  ),
  // Every service.
  certificateExpirySeconds: metric(
    'gauge',
    'xylem.certificate.expiry_seconds',
    'Time until the service certificate expires.',
  ),
  tlsReloads: metric(
    'counter',
    'xylem.tls.reloads',
    'Reloads of the tls.* certificate files by result: reloaded or failed.',
    ['result'],
  ),
  auditWritable: metric('gauge', 'xylem.audit.writable', '1 if the audit log can be written, otherwise 0.'),
  startTime: metric(
    'gauge',
    'process.start_time_seconds',
    'Start time of the process, in seconds since the Unix epoch.',
  ),
  cpuSeconds: metric('counter', 'process.cpu_seconds', 'User and system CPU time.'),
  residentBytes: metric('gauge', 'process.resident_memory_bytes', 'Resident memory.'),
  heapBytes: metric('gauge', 'process.heap_used_bytes', 'JavaScript heap in use.'),
  openDescriptors: metric('gauge', 'process.open_fds', 'Open file descriptors.'),
  mostDescriptors: metric('gauge', 'process.max_fds', 'Limit on open file descriptors.'),
  loopBusyRatio: metric(
    'gauge',
    'process.event_loop_busy_ratio',
    'Fraction of time that the event loop was busy since the previous scrape.',
  ),
  loopDelaySeconds: metric(
    'gauge',
    'process.event_loop_delay_seconds',
    'Event loop delay since the previous scrape: 99th percentile and maximum.',
    ['quantile'],
  ),
} as const;

/** What happened, as `event` of a log line. `<thing>.<past tense>`. */
export const EVENT = {
  serviceStarted: 'service.started',
  serviceReady: 'service.ready',
  nodesOffered: 'nodes.offered',
  configurationRefused: 'configuration.refused',
  serviceStopping: 'service.stopping',
  serviceStopped: 'service.stopped',
  statementFailed: 'statement.failed',
  tlsReloaded: 'tls.reloaded',
  tlsReloadFailed: 'tls.reload_failed',
  tlsUntrusted: 'tls.untrusted',
  identityJoined: 'identity.joined',
  identityJoinFailed: 'identity.join_failed',
  identityRenewed: 'identity.renewed',
  identityReplaced: 'identity.replaced',
  identityRenewalFailed: 'identity.renewal_failed',
  identityRenewalRefused: 'identity.renewal_refused',
  identityAlarmRaised: 'identity.alarm_raised',
  identityAlarmCleared: 'identity.alarm_cleared',
  identityExpired: 'identity.expired',
  identityFolderBroken: 'identity.folder_broken',
  identityUnsaved: 'identity.unsaved',
  identitySaved: 'identity.saved',
  audit: 'audit',
  auditHead: 'audit.head',
  auditFailed: 'audit.failed',
  auditRecovered: 'audit.recovered',
  // Discovery, leaf agent.
  proxyFound: 'discovery.proxy_found',
  proxyGone: 'discovery.proxy_gone',
  proxyStateChanged: 'discovery.proxy_state_changed',
  dialStarted: 'discovery.dial_started',
  dialSucceeded: 'discovery.dial_succeeded',
  dialFailed: 'discovery.dial_failed',
  meshCompleted: 'discovery.mesh_completed',
  rootUnreachable: 'root.unreachable',
  rootReached: 'root.reached',
  gossipReceived: 'gossip.received',
  gossipSent: 'gossip.sent',
  gossipRejected: 'gossip.rejected',
  dialUnproven: 'dial.unproven',
  /** The agent refused to authorize a dial. `dial.unproven` is logged too when no user was authenticated. */
  grantRefused: 'grant.refused',
  policyChanged: 'policy.changed',
  leafPolicyFailed: 'leaf_policy.failed',
  // Tunnels and claims.
  tunnelAttached: 'tunnel.attached',
  tunnelRefused: 'tunnel.refused',
  tunnelClosed: 'tunnel.closed',
  tunnelRelayed: 'tunnel.relayed',
  enrolmentRelayed: 'enrolment.relayed',
  claimGranted: 'claim.granted',
  claimRecorded: 'claim.recorded',
  claimHeld: 'claim.held',
  claimReleased: 'claim.released',
  claimLost: 'claim.lost',
  standbyKept: 'standby.kept',
  standbyPromoted: 'standby.promoted',
  drainStarted: 'drain.started',
  drainFinished: 'drain.finished',
  peerSilent: 'peer.silent',
  peerConnected: 'peer.connected',
  peerLost: 'peer.lost',
  proxyRevoked: 'proxy.revoked',
  // Connections.
  connectionOpened: 'connection.opened',
  connectionRefused: 'connection.refused',
  connectionClosed: 'connection.closed',
  recordingFailed: 'recording.failed',
  publishOpened: 'publish.opened',
  publishFailed: 'publish.failed',
  handshakeFailed: 'handshake.failed',
  requestRejected: 'request.rejected',
  // Registry and store.
  enrolmentRefused: 'enrolment.refused',
  identityRivals: 'identity.rivals',
  /** Alias of `identity.rivals`, logged with `locked: false`. */
  identityLocked: 'identity.locked',
  authorityRenewed: 'authority.renewed',
  authorityTrustChanged: 'authority.trust_changed',
  authorityFailed: 'authority.failed',
  pageCertificateRenewed: 'page_certificate.renewed',
  pageCertificateFailed: 'page_certificate.failed',
  policySet: 'policy.set',
  policyDelayed: 'policy.delayed',
  policyUnreadable: 'policy.unreadable',
  policyWarning: 'policy.warning',
  sessionRefused: 'session.refused',
  sessionClosed: 'session.closed',
  memberRegistered: 'member.registered',
  memberDraining: 'member.draining',
  memberLeft: 'member.left',
  memberLost: 'member.lost',
  memberExpired: 'member.expired',
  registryConnected: 'registry.connected',
  registryLost: 'registry.lost',
  storeBackedUp: 'store.backed_up',
  storeMigrated: 'store.migrated',
  storeMigrationWarning: 'store.migration_warning',
  upgradeRequired: 'peer.upgrade_required',
  storeUnreachable: 'store.unreachable',
  storeRecovered: 'store.recovered',
  storeUnwritable: 'store.unwritable',
  storeWritable: 'store.writable',
  storeCompacted: 'store.compacted',
  storeMaintenanceFailed: 'store.maintenance_failed',
  backupCreated: 'backup.created',
  backupFailed: 'backup.failed',
  watchRestarted: 'watch.restarted',
  storeWentBack: 'store.went_back',
  spansDropped: 'telemetry.spans_dropped',
  internalError: 'internal.error',
} as const;
export type EventName = (typeof EVENT)[keyof typeof EVENT];
