/** The names of spans and their attributes. Searches depend on them, so rename one only when OpenTelemetry does. */

export const SPAN = {
  /** A dial by the CLI, from connecting to a root proxy until the outcome is known, including retries. */
  clientDial: 'xylem.client.dial',
  /** A dial at one root proxy, until its outcome is known; the root span unless the client sent a trace context. */
  dial: 'xylem.dial',
  /** The agent's connection attempt to the node. */
  nodeConnect: 'xylem.node.connect',
  /**
   * The lifetime of a connection. The root proxy that the user connected to records this span when the connection
   * closes.
   */
  connection: 'xylem.connection',
  /** A request's wait for an app, from when it has a connection until the head of the response arrives. */
  appWait: 'xylem.app.wait',
  /** A registry sees that a root proxy has joined, begun to drain, left or been lost. */
  membershipChange: 'xylem.membership.change',
  /** A root proxy sends the changed member list to its agents. */
  gossipSend: 'xylem.gossip.send',
  /** An agent accepts a member list that announces a change. */
  gossipReceive: 'xylem.gossip.receive',
  /** A registry finds that the store has stopped answering. */
  storeUnreachable: 'xylem.store.unreachable',
  /** One attempt by an agent to open a tunnel, until the root proxy's welcome message. */
  discoveryDial: 'xylem.discovery.dial',
  /** Tunnel setup at a root proxy, from the hello until the claim is recorded or found to be held by another agent. */
  attach: 'xylem.tunnel.attach',
  /** The registry's write of a claim to the store. */
  claimRecord: 'xylem.claim.record',
  /** A drain, from its announcement until the last connection closes. */
  drain: 'xylem.drain',
} as const;
export type SpanName = (typeof SPAN)[keyof typeof SPAN];

export const ATTRIBUTE = {
  // Attributes from the OpenTelemetry semantic conventions.
  /** The target as the user wrote it, such as `web.berlin`. */
  serverAddress: 'server.address',
  serverPort: 'server.port',
  clientAddress: 'client.address',
  /** Why the connection failed or was terminated. Absent on success. */
  errorType: 'error.type',
  user: 'user.id',
  rpcSystem: 'rpc.system.name',
  rpcMethod: 'rpc.method',
  rpcStatus: 'rpc.status_code',
  httpMethod: 'http.request.method',
  httpOriginalMethod: 'http.request.method_original',
  httpRoute: 'http.route',
  httpStatus: 'http.response.status_code',
  urlScheme: 'url.scheme',
  urlPath: 'url.path',
  urlFull: 'url.full',
  userAgent: 'user_agent.original',
  // Xylem-specific attributes.
  /** What happened to a root proxy: `joined`, `draining`, `left` or `lost`. */
  change: 'xylem.change',
  /** The store revision of a member list. */
  revision: 'xylem.revision',
  /** How a member list compares with the newest that the agent had: `new`, `known` or `late`. */
  gossip: 'xylem.gossip',
  /** The number of tunnels at a root proxy, including those of agents that the trace leaves out. */
  tunnels: 'xylem.tunnels',
  /** The configured name of an app, as in the label `app` of its metrics. */
  app: 'xylem.app',
  leaf: 'xylem.leaf',
  agent: 'xylem.agent',
  proxy: 'xylem.proxy',
  connection: 'xylem.connection',
  tunnel: 'xylem.tunnel',
  /** The root proxies and the agent that a dial passed through. */
  via: 'xylem.via',
  steered: 'xylem.steered',
  upBytes: 'xylem.up_bytes',
  downBytes: 'xylem.down_bytes',
  openConnections: 'xylem.open_connections',
} as const;
export type AttributeName = (typeof ATTRIBUTE)[keyof typeof ATTRIBUTE];
