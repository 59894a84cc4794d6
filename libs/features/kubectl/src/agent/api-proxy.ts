/**
 * An HTTP/1.1 proxy in front of the Kubernetes API server. It authenticates with the agent's service account and
 * impersonates the user for whom the dial was authorized. Import this module lazily.
 */
import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import type { IssuedGrant } from '@xylem/agent/grants/issuer';
import { describeSession } from '@xylem/agent/grants/session';
import { getServerPath, mayLeaveServerPath } from '@xylem/agent/kubernetes/server-path';
import { readKubernetesCredentials } from '@xylem/agent/kubernetes/service-account';
import type { KubernetesApiOptions } from '@xylem/agent/kubernetes/service-account';
import { connectNode, nodeDialFailure } from '@xylem/agent/nodes/connect';
import type { NodeDialFailure } from '@xylem/agent/nodes/connect';
import { createStreamPair } from '@xylem/agent/nodes/stream-pair';
import type { OpenedNode } from '@xylem/agent/protocols/protocol';
import { errorMessage } from '@xylem/base';
import { SocketEndpoint } from '@xylem/connection';
import {
  ForwardingError,
  Http1Exchange,
  Http1UpgradeExchange,
  HttpForwarder,
  headerValues,
  isUpgradeForwardable,
  MAX_HEAD_BYTES,
} from '@xylem/http-proxy';
import type { HttpExchange, UpstreamRoute } from '@xylem/http-proxy';
import { evaluateGrant, findPrivilegeExpiry, isKubernetesSystemName } from '@xylem/policy';
import type { Grant } from '@xylem/policy';
import { RefusedRequestError, viewExchange } from './exchange.ts';
import { buildImpersonatedHeaders, requestsImpersonation } from './impersonation.ts';
import type { KubernetesIdentity } from './impersonation.ts';
import type { KubectlRecorder, KubectlRecorderDeps } from './recording/recorder.ts';

export interface KubernetesProxyDeps extends KubernetesApiOptions, KubectlRecorderDeps {
  /** Prepended to every Xylem user name. */
  readonly userPrefix: string;
}

/** One user connection. Its groups are fixed when it opens, because a group that is added later may need a second factor. */
interface ProxiedConnection extends KubernetesIdentity {
  readonly id: string;
  readonly dial: IssuedGrant;
  /** The root proxy that the dial came through. */
  readonly proxy: string;
  readonly client: Duplex;
}

const CONNECT_TIMEOUT_MS = 10_000;

export class KubernetesApiProxy {
  readonly #deps: KubernetesProxyDeps;
  readonly #forwarder = new HttpForwarder();
  readonly #server: Server;
  readonly #connections = new Map<object, ProxiedConnection>();
  #recorder: Promise<KubectlRecorder> | undefined;

  constructor(deps: KubernetesProxyDeps) {
    this.#deps = deps;
    const serve = (request: IncomingMessage, response: ServerResponse): void =>
      void this.#serve(new Http1Exchange(request, response));
    this.#server = createServer(
      { maxHeaderSize: MAX_HEAD_BYTES, insecureHTTPParser: false, shouldUpgradeCallback: isUpgradeForwardable },
      serve,
    );
    // By default, Node refuses more than a thousand headers. The limit on their total size still bounds their number.
    this.#server.maxHeadersCount = 0;
    this.#server.requestTimeout = 0;
    this.#server.on('checkContinue', serve).on('checkExpectation', serve);
    this.#server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      const exchange = Http1UpgradeExchange.accept(request, socket, head);
      if (exchange !== undefined) void this.#serve(exchange);
    });
    // This server never listens on a port, but Node enforces the timeout for request headers only after this event.
    this.#server.emit('listening');
  }

  /** Opens a connection to this API proxy for an authorized dial. `id` is the connection ID for the audit log. */
  open(dial: IssuedGrant, id: string, proxy: string): OpenedNode | NodeDialFailure {
    const user = this.#deps.userPrefix + dial.request.user;
    if (isKubernetesSystemName(user)) return nodeDialFailure('denied', `Kubernetes reserves the user name ${user}`);
    const groups = dial.privileges.flatMap(({ name }) => name ?? []);
    const [stream, far] = createStreamPair();
    this.#connections.set(stream, { id, dial, proxy, client: stream, user, groups });
    stream.once('close', () => this.#connections.delete(stream));
    this.#server.emit('connection', stream);
    return { kind: 'connected', side: new SocketEndpoint(far), endsInAgent: true };
  }

  /** Resolves when all recordings started so far have been stored or abandoned. */
  async finished(): Promise<void> {
    await (await this.#recorder)?.recordings.finished();
  }

  /**
   * Checks the latest policy again. Each request counts as new access, even on a connection that `cutOpenConnections:
   * false` keeps open.
   */
  #findCurrentGrant({ request, privileges }: IssuedGrant): Grant | undefined {
    const policy = this.#deps.policy.latest()?.policy;
    const grant = policy && evaluateGrant(policy, request, this.#deps.policy.currentTimeMs());
    if (policy === undefined || grant?.kind !== 'grant') return undefined;
    return privileges.every((group) => findPrivilegeExpiry(policy, request.user, grant, group) > 0) ? grant : undefined;
  }

  /** Serves one request and audits it once, as soon as its status is known. Never rejects. */
  async #serve(exchange: HttpExchange): Promise<void> {
    const connection = this.#connections.get(exchange.connection);
    if (connection === undefined) return;
    let isAudited = false;
    let recorded = {};
    const audit = (status: number, details: Readonly<Record<string, string>> = {}): void => {
      if (!isAudited) this.#audit(connection, exchange, status, { ...recorded, ...details });
      isAudited = true;
    };
    try {
      await this.#forward(observeResponse(exchange, audit), connection, (recording) => (recorded = { recording }));
      audit(0, { cause: 'the client disconnected before the response' });
    } catch (error) {
      const status = error instanceof RefusedRequestError ? 403 : error instanceof ForwardingError ? error.status : 502;
      const cause = errorMessage(error);
      audit(status, { cause });
      const prefix = status === 403 ? '' : 'cannot forward the request to the Kubernetes API server: ';
      exchange.fail({ status, text: `xylem: ${prefix}${cause}\n`, headers: [] });
    }
  }

  async #forward(
    exchange: HttpExchange,
    connection: ProxiedConnection,
    onRecording: (id: string) => void,
  ): Promise<void> {
    if (requestsImpersonation(exchange.fields))
      throw new RefusedRequestError('impersonation is not allowed through Xylem; remove --as, --as-group and --as-uid');
    if (!exchange.target.startsWith('/'))
      throw new ForwardingError('bad-request', 'the request target must be a path, such as /api');
    const grant = this.#findCurrentGrant(connection.dial);
    if (grant === undefined)
      throw new RefusedRequestError('your Kubernetes access has changed since this connection opened; reconnect');
    const credentials = await readKubernetesCredentials(this.#deps);
    const serverPath = getServerPath(credentials.server);
    if (serverPath !== '' && mayLeaveServerPath(exchange.target))
      throw new RefusedRequestError('the path has a ".." segment, which could lead out of this cluster; remove it');
    // Prepend the API server's base path only when forwarding, because the recorder may replace the target before that.
    const forward = (sent: HttpExchange, to: UpstreamRoute): Promise<void> =>
      this.#forwarder.forward(sent, { ...to, target: serverPath + to.target });
    const route: UpstreamRoute = {
      // Use a separate pool for each user connection, so that a pool's limit on concurrent requests does not limit a
      // user's watches.
      poolKey: `${connection.user} ${connection.id}`,
      target: exchange.target,
      tls: {
        serverName: credentials.server.hostname.replace(/^\[|\]$/g, ''),
        trust: { kind: 'ca', pem: credentials.ca },
      },
      dial: async () => {
        const { address } = connection.dial.host;
        const result = await connectNode({ address, timeoutMs: CONNECT_TIMEOUT_MS, signal: exchange.signal });
        if (result.kind === 'failed') throw new Error(result.detail);
        return { stream: result.socket };
      },
      editRequest: (fields, section) =>
        section === 'headers' ? buildImpersonatedHeaders(fields, connection, credentials) : [],
    };
    // Keep recording if a `record` rule applied when the connection opened. Otherwise a session that starts while the
    // rule is temporarily removed would stay unrecorded, because restoring the rule does not close the connection.
    if ((grant.recordedBy ?? connection.dial.grant.recordedBy) === undefined) return forward(exchange, route);
    this.#recorder ??= import('./recording/recorder.ts').then((file) => new file.KubectlRecorder(this.#deps));
    return (await this.#recorder).serve({ ...connection, exchange, route, forward, onRecording });
  }

  #audit(
    { id, dial, user, groups }: ProxiedConnection,
    { method, target }: HttpExchange,
    status: number,
    details: Readonly<Record<string, string>>,
  ): void {
    const [, path = '', query] = /^([^?]*)(?:\?(.*))?$/s.exec(target) ?? [];
    const { node, leaf } = dial.request;
    this.#deps.audit.record({
      kind: 'kubernetes.request',
      actor: `user/${dial.request.user}`,
      subject: `${node}.${leaf}`,
      outcome: status === 403 ? 'denied' : status === 0 || status >= 400 ? 'failed' : 'done',
      details: {
        connection: id,
        ...describeSession(dial),
        method,
        path,
        ...(query !== undefined && { query }),
        status,
        kubernetesUser: user,
        kubernetesGroups: groups.join(','),
        ...details,
      },
    });
  }
}

/** Wraps the exchange to report the status and the API server's audit ID before the response is sent. */
function observeResponse(
  exchange: HttpExchange,
  report: (status: number, details: Readonly<Record<string, string>>) => void,
): HttpExchange {
  const observe = ({ status, headers }: Parameters<HttpExchange['respond']>[0]): void => {
    const [auditId] = headerValues(headers, 'audit-id');
    report(status, auditId === undefined ? {} : { auditId });
  };
  return viewExchange(exchange, {
    respond(head, responseBody) {
      observe(head);
      return exchange.respond(head, responseBody);
    },
    switchProtocols(head, upstream) {
      observe(head);
      exchange.switchProtocols?.(head, upstream);
    },
  });
}
