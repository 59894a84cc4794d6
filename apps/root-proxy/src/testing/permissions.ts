/** Calls the operations of a running root proxy with nothing but its ports and each caller's credentials. */
import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import { SIGN_ON_CALLBACK_PATH } from '@xylem/api';
import { encodedMethod, GrpcChannel, StatusError } from '@xylem/grpc';
import type { Identity } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { RenewalService, TunnelService } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import { RecordingPeerService, RecordingService } from '@xylem/wire/recording';
import { ReleaseFileService, UpgradePeerService, UpgradeService } from '@xylem/wire/upgrade';
import { WebSocket } from 'ws';
import { DOMAIN } from './credentials.ts';
import { OPEN_POLICY } from './policies.ts';
import { World } from './world.ts';
import type { WorldProxy } from './world.ts';

type Method = Pick<MethodDefinition<never, never>, 'path' | 'responseStream'>;
type Headers = Readonly<Record<string, string>>;

const POLICY = `admins: [ada]\nauditors: [bob]\n${OPEN_POLICY}`;
const REFUSED_CALL: ReadonlySet<number> = new Set([status.PERMISSION_DENIED, status.UNIMPLEMENTED]);
const REJECTED_BY_HANDLER: ReadonlySet<number> = new Set([status.INVALID_ARGUMENT, status.NOT_FOUND]);
const REFUSED_REQUEST: ReadonlySet<number> = new Set([401, 403, 501]);
const SIGNED_OUT = 4_401;

export const GRPC_METHODS: readonly Method[] = [
  TunnelService,
  RenewalService,
  PeerService,
  AccessService,
  RecordingService,
  RecordingPeerService,
  UpgradeService,
  UpgradePeerService,
  ReleaseFileService,
].flatMap((service) => Object.values<Method>(service));

export const CERTIFICATES: Readonly<Record<string, Identity>> = {
  agent: { kind: 'agent', leaf: 'berlin', agent: 'a1' },
  proxy: { kind: 'proxy', proxy: 'p2' },
  registry: { kind: 'registry', registry: 'r1' },
  user: { kind: 'user', user: 'alice' },
  auditor: { kind: 'user', user: 'bob' },
  admin: { kind: 'user', user: 'ada' },
  share: { kind: 'share', user: 'ada', leaf: 'xylem-share-ffffffffffffffffffffffffffffffff', agent: 'share' },
  local: { kind: 'user', user: 'admin@r1' },
};

/** Signing out comes last, because it ends the callers' logins. */
export const HTTP_REQUESTS: readonly string[] = [
  ...GRPC_METHODS.map(({ path }) => `POST /rpc${path}`),
  'POST /rpc/xylem.admin.v1.AdminService/ListUsers',
  'GET /v1/status',
  'GET /v1/machines',
  'GET /v1/machines/berlin/a1',
  'GET /v1/machines/berlin/a1/access',
  'GET /v1/app-traffic',
  'GET /v1/connections',
  'DELETE /v1/connections/1',
  'GET /v1/audit-events',
  'GET /v1/agent-upgrades',
  'POST /v1/agent-upgrades',
  'GET /v1/live-problems',
  'GET /',
  `GET ${SIGN_ON_CALLBACK_PATH}`,
  'GET /.well-known/jwks.json',
  'GET /xylem/secret',
  'GET /scim',
  'GET /scim/v2/Users',
  'POST /scim/v2/Users',
  'GET /openid/.well-known/openid-configuration',
  'GET /openid/keys',
  'POST /openid/token',
  'GET /openid/userinfo',
  'POST /openid/authorize',
  'POST /openid/logout',
  'POST /api/openid/plan-sign-out',
  'POST /api/openid/authorize',
  'POST /api/openid/authorize-signed-out',
  'GET /api/unknown',
  'POST /api/unknown',
  'GET /api/challenge',
  'GET /api/ways',
  'POST /api/leave',
  'POST /api/invitation',
  'POST /api/mfa',
  'POST /api/device',
  'POST /api/sign-in',
  'GET /api/session',
  'GET /api/program',
  'GET /api/waiting-devices',
  'POST /api/mfa/start',
  'POST /api/access-requests',
  'POST /api/account',
  'POST /api/passkeys',
  'POST /api/logins',
  'POST /api/app',
  'GET /api/apps',
  'GET /api/app-name',
  'POST /api/app-sign-out',
  'POST /api/probe-app',
  'POST /api/link',
  'GET /api/recordings',
  'HEAD /api/recordings/archive',
  'GET /api/terminals',
  'GET /api/files/web.berlin:80/unknown',
  'POST /api/files/web.berlin:80/log-in',
  'WEBSOCKET /live/xylem.access.v1.AccessService/GetStatus',
  'WEBSOCKET /terminals/open/web.berlin:80',
  'WEBSOCKET /terminals/resume/1',
  'WEBSOCKET /terminals/watch/1',
  'POST /api/sign-out',
];

export class PermissionBench {
  readonly #t: TestContext;
  readonly #world: World;
  readonly #proxy: WorldProxy;
  readonly #origin: string;
  readonly #channels = new Map<string, GrpcChannel>();

  private constructor(t: TestContext, world: World, proxy: WorldProxy) {
    this.#t = t;
    this.#world = world;
    this.#proxy = proxy;
    this.#origin = `http://127.0.0.1:${proxy.ports.public}`;
  }

  static async open(t: TestContext): Promise<PermissionBench> {
    const world = await World.create(undefined, POLICY);
    t.after(() => world.close());
    const proxy = await world.proxy('p1', { overrides: { attachTimeoutMs: 600_000 } });
    await eventually('the policy has arrived', () => (proxy.status().policyVersion ?? 0) > 0);
    return new PermissionBench(t, world, proxy);
  }

  /** An agent gets a new channel each time, because some of its methods end by closing the connection. */
  async channel(identity: Identity, port: 'public' | 'peer'): Promise<GrpcChannel> {
    const key = JSON.stringify([identity, port]);
    const known = this.#channels.get(key);
    if (known !== undefined && !('leaf' in identity)) return known;
    const tls = await this.#world.credentials.source(identity);
    const address = `127.0.0.1:${this.#proxy.ports[port]}`;
    const channel = new GrpcChannel({ address, tls, serverName: DOMAIN, timeoutMs: WAIT_MS });
    this.#t.after(() => channel.close());
    this.#channels.set(key, channel);
    await channel.connect();
    return channel;
  }

  /** Returns the headers that each kind of HTTP client sends. */
  async listHttpCallers(): Promise<Readonly<Record<string, Headers>>> {
    const origin = this.#origin;
    const bearer = (user: string): Headers => ({ origin, authorization: `Bearer ${this.#world.token(user)}` });
    const link = await (await fetch(`${origin}/api/link`, { method: 'POST', headers: bearer('eve') })).text();
    const signedIn = await fetch(`${origin}/api/sign-in`, { method: 'POST', headers: { origin }, body: link });
    const [cookie = ''] = signedIn.headers.getSetCookie().join().split(';', 1);
    return {
      anonymous: { origin },
      invalid: { origin, authorization: 'Bearer a.b.c' },
      'other-site': { origin: 'https://elsewhere.example', cookie },
      cookie: { origin, cookie },
      user: bearer('alice'),
      auditor: bearer('bob'),
      admin: bearer('ada'),
    };
  }

  /** Sends a request with an empty body, and reports whether it got past authorization. */
  async allowsRequest(request: string, headers: Headers): Promise<boolean> {
    const [method = '', path = ''] = request.split(' ');
    if (method === 'WEBSOCKET') return this.#allowsSocket(path, headers);
    const response = await fetch(`${this.#origin}${path}`, { method, headers, redirect: 'manual' });
    await response.arrayBuffer();
    if (response.status === 429 || response.status === 500) throw new Error(`status ${response.status}`);
    return !REFUSED_REQUEST.has(response.status);
  }

  async #allowsSocket(path: string, headers: Headers): Promise<boolean> {
    const socket = new WebSocket(`${this.#origin.replace('http', 'ws')}${path}`, { headers });
    socket.once('open', () => socket.send(JSON.stringify({ kind: 'start', login: '', columns: 80, rows: 24 })));
    try {
      const [first] = await Promise.race([once(socket, 'message'), once(socket, 'close')]);
      return first !== SIGNED_OUT;
    } catch (error) {
      if (String(error).endsWith(': 403')) return false;
      throw error;
    } finally {
      socket.terminate();
    }
  }
}

/** Calls a method with an empty request, and reports whether the call got past authorization. */
export async function allowsCall(channel: GrpcChannel, { path, responseStream }: Method): Promise<boolean> {
  if (responseStream) {
    const stream = channel.stream({ ...encodedMethod(path), requestStream: true, responseStream });
    stream.end();
    for await (const _ of stream) stream.cancel('the first response is enough');
    const end = await stream.closed;
    return end.kind !== 'failed' || isPastAuthorization(new StatusError(end.code, end.detail));
  }
  return channel.unary(encodedMethod(path), Buffer.alloc(0), WAIT_MS).then(() => true, isPastAuthorization);
}

/** Throws an error that says nothing about authorization, such as that of a lost connection. */
function isPastAuthorization(error: unknown): boolean {
  if (error instanceof StatusError && REFUSED_CALL.has(error.code)) return false;
  if (error instanceof StatusError && REJECTED_BY_HANDLER.has(error.code)) return true;
  throw error;
}
