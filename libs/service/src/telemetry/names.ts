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

/** Each one is for an alert, a panel of the dashboard, a row of docs/OPERATIONS.md, or a command that reads it. */
export const METRIC = {
  // Root proxy and leaf agent.
  openConnections: metric('gauge', 'xylem.connections', 'Carried connections open now.'),
  carriedBytes: metric('counter', 'xylem.carried_bytes', 'Payload bytes by direction, seen from the user.', [
    'direction',
  ]),
  // Root proxy.
  tunnels: metric('gauge', 'xylem.tunnels', 'Tunnels that leaf agents have to this root proxy.', ['leaf', 'state']),
  handshakesRefused: metric('counter', 'xylem.handshakes_refused', 'Connections that ended before they were anybody.', [
    'cause',
  ]),
  dials: metric('counter', 'xylem.dials', 'Dials at the root proxy where their users came in.', ['outcome']),
  dialSeconds: metric('histogram', 'xylem.dial_seconds', 'Time from a dial until its node was connected.'),
  connectionEnds: metric('counter', 'xylem.connections_ended', 'Carried connections that ended, where users came in.', [
    'reason',
  ]),
  registryConnected: metric('gauge', 'xylem.registry.connected', '1 while this root proxy has a registry.'),
  // Leaf agent.
  poolEntries: metric('gauge', 'xylem.pool.entries', 'Root proxies that this agent knows.', ['state']),
  dialsUnproven: metric('counter', 'xylem.dials.unproven', 'Dials that no user is shown to want.', ['cause']),
  // Registry.
  claims: metric('gauge', 'xylem.claims', 'Root proxies at which an agent of the leaf cluster serves.', ['leaf']),
  rootProxies: metric('gauge', 'xylem.root_proxies', 'Root proxies that are there.'),
  rootProxiesLost: metric('counter', 'xylem.root_proxies_lost', 'Root proxies that went without a word.'),
  rivalIdentities: metric('counter', 'xylem.identities.rivals', 'Times that two machines had keys of one identity.'),
  storeReachable: metric('gauge', 'xylem.store.reachable', '1 while the store answers.'),
  // Every service.
  certificateExpirySeconds: metric('gauge', 'xylem.certificate.expiry_seconds', 'Time until the own certificate ends.'),
  auditWritable: metric('gauge', 'xylem.audit.writable', '1 while audit lines can be written.'),
  startTime: metric('gauge', 'process.start_time_seconds', 'When the process started, in seconds since 1970.'),
  cpuSeconds: metric('counter', 'process.cpu_seconds', 'Processor time used.'),
  residentBytes: metric('gauge', 'process.resident_memory_bytes', 'Resident memory.'),
  openDescriptors: metric('gauge', 'process.open_fds', 'Open file descriptors.'),
  mostDescriptors: metric('gauge', 'process.max_fds', 'File descriptors that the process may have open.'),
  loopBusyRatio: metric(
    'gauge',
    'process.event_loop_busy_ratio',
    'Share of time the event loop was busy since the last scrape.',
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
  identityJoined: 'identity.joined',
  identityJoinFailed: 'identity.join_failed',
  identityRenewed: 'identity.renewed',
  identityReplaced: 'identity.replaced',
  identityRenewalFailed: 'identity.renewal_failed',
  identityRenewalRefused: 'identity.renewal_refused',
  identityExpired: 'identity.expired',
  identityFolderBroken: 'identity.folder_broken',
  audit: 'audit',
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
  authorityRenewed: 'authority.renewed',
  authorityTrustChanged: 'authority.trust_changed',
  authorityFailed: 'authority.failed',
  pageCertificateRenewed: 'page_certificate.renewed',
  pageCertificateFailed: 'page_certificate.failed',
  /** The store was restored from an older backup; a record that must not go back was put back. */
  policySet: 'policy.set',
  policyDelayed: 'policy.delayed',
  policyUnreadable: 'policy.unreadable',
  sessionRefused: 'session.refused',
  sessionClosed: 'session.closed',
  memberRegistered: 'member.registered',
  memberDraining: 'member.draining',
  memberLeft: 'member.left',
  memberLost: 'member.lost',
  memberExpired: 'member.expired',
  registryConnected: 'registry.connected',
  registryLost: 'registry.lost',
  storeUnreachable: 'store.unreachable',
  storeRecovered: 'store.recovered',
  watchRestarted: 'watch.restarted',
  storeWentBack: 'store.went_back',
  spansDropped: 'telemetry.spans_dropped',
  internalError: 'internal.error',
} as const;
export type EventName = (typeof EVENT)[keyof typeof EVENT];
