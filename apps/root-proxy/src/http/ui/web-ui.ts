import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { gunzipSync } from 'node:zlib';
import { pageFiles } from '@xylem/web';
import type { PageFile } from '@xylem/web';
import { WebSocketServer } from 'ws';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import { LOGINS_PATH, PASSKEYS_PATH } from '@xylem/trust/tokens';
import { RateQuota, parseTarget } from '@xylem/base';
import type { Sessions } from '../../auth/token-sessions.ts';
import { groupOf, hostOf } from '../../net/listen.ts';
import type { Apps } from '../apps/apps.ts';
import {
  answer,
  contentSecurityPolicy,
  answerError,
  answerJson,
  MAX_FORM_BYTES,
  parseJson,
  readBody,
  takeTurn,
} from '../respond.ts';
import type { Browsers } from '../../auth/browser-sessions.ts';
import type { Calls } from './rpc-bridge.ts';
import type { Aim, Elsewhere } from './peer-forwarder.ts';
import type { FilesPage } from './files/files-api.ts';
import type { Program } from './binary-download.ts';
import type { RecordingsPage } from './recordings-api.ts';
import type { Origin, SignedIn, NotSignedIn, SignIn } from '../../auth/sign-in.ts';
import type { Terminals } from './terminals/terminals.ts';
import { cookieOf, isOwnPage, noCookie } from '../../auth/cookies.ts';
import type { Visitor } from '../../auth/principal.ts';
import { Refused } from '../../net/http-error.ts';

export interface SiteParts {
  readonly apps: Apps;
  readonly browsers: Browsers;
  readonly proxy: string;
  readonly sessions: Pick<Sessions, 'enter'>;
  readonly isAdmin: (user: string) => boolean;
  readonly signIn: SignIn;
  readonly calls: Calls;
  readonly elsewhere: Elsewhere;
  readonly terminals: Terminals;
  readonly recordings: RecordingsPage;
  readonly files: FilesPage;
  readonly program: Program;
  /** An error of ours, which the browser does not see. */
  readonly onFault: (where: string, cause: unknown) => void;
}

/** A browser that has just signed in. */
interface Login {
  readonly token: string;
  /** As of `Browsers.passFor`. */
  readonly key: string;
  readonly notAfterMs: number;
}

const AIM = /^\/at\/([a-z0-9-]{1,63})(\/.*)$/;
/** Nobody needs three root proxies in a row. */
const TOO_FAR = /^(?:\/at\/[^/]+){3}/;
const OPEN = '/open/';
const RPC = '/rpc';
const RECORDINGS = '/api/recordings';
const FILES = '/api/files/';
const PROGRAM = '/xylem/';
const LIVE = '/live';
/** What a browser sends at once: keys, and pieces of what is pasted. */
const MAX_MESSAGE_BYTES = 65_536;
const FOR_STRANGERS: ReadonlySet<string> = new Set(['GET /api/ways', 'POST /api/leave', 'POST /api/sign-in']);
/** Of one network, which may be a whole office. */
const STRANGERS = { perSecond: 2, burst: 60 } as const;
const MAX_NETWORKS = 10_000;
const YEAR = 'public, max-age=31536000, immutable';
/** WebSocket close codes from 4000 on are ours (RFC 6455, 7.4.2). */
const CLOSE = { signedOut: 4_401, failed: 4_500 } as const;
const MAX_REASON_BYTES = 120;

const browser = {
  /** P-256 takes 124. */
  key: z.base64().max(200).default(''),
  /** For its user, who sees where else there is a login. */
  client: z.string().max(64).default(''),
};
const credentials = z.union([
  z.strictObject({ user: z.string().min(1).max(256), password: z.string().min(1).max(1_024), ...browser }),
  z.strictObject({ link: z.string().min(1).max(128), ...browser }),
  z.strictObject({ passkey: z.unknown(), ...browser }),
  z.strictObject({ returned: z.url(), ...browser }),
  z.strictObject({ challenge: z.string().max(128), pass: z.string().max(8_192), signature: z.base64().max(128) }),
]);

const wantedApp = z.strictObject({ host: z.string() });

/** The page that this root proxy serves to browsers, and what the page asks for. */
export class Site {
  readonly #parts: SiteParts;
  readonly #strangers = new RateQuota(STRANGERS, MAX_NETWORKS);
  readonly #sockets = new WebSocketServer({
    noServer: true,
    maxPayload: MAX_MESSAGE_BYTES,
    clientTracking: true,
    // One message in each turn of the event loop: thousands of a byte, for a shell, would hold everybody up for seconds.
    allowSynchronousEvents: false,
  });

  constructor(parts: SiteParts) {
    this.#parts = parts;
  }

  /** Answers one request. Never rejects. @param source host:port of the browser. */
  async serve(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { apps } = this.#parts;
    if (apps.isApp(request.headers.host)) return apps.serve(request, response, source);
    const { path, elsewhere } = this.#aimOf(request);
    try {
      if (elsewhere === undefined) await this.#route(path, request, response, source);
      else await this.#parts.elsewhere.serve(elsewhere, request, response, source);
    } catch (error) {
      if (response.headersSent || response.destroyed) response.destroy();
      else if (!answerError(response, error)) this.#parts.onFault(path, error);
    }
  }

  /** Takes over a request for a WebSocket. Never rejects. */
  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, source: string): Promise<void> {
    socket.on('error', () => socket.destroy());
    const { apps } = this.#parts;
    if (apps.isApp(request.headers.host)) return apps.upgrade(request, socket, head, source);
    const { path, elsewhere } = this.#aimOf(request);
    if (!isOwnPage(request.headers, source)) return refuseUpgrade(socket, '403 Forbidden');
    if (elsewhere !== undefined) return this.#parts.elsewhere.upgrade(elsewhere, request, socket, head, source);
    const serve = this.#socketAt(path);
    if (serve === undefined) return refuseUpgrade(socket, '404 Not Found');
    this.#sockets.handleUpgrade(request, socket, head, (open) => {
      open.on('error', () => open.terminate());
      serve(open, () => this.#enter(request, source)).catch((error: unknown) => this.#closeFailed(open, path, error));
    });
  }

  /** What a WebSocket at this path is for. */
  #socketAt(path: string): ((socket: WebSocket, enter: () => Promise<Visitor>) => Promise<void>) | undefined {
    const { calls, terminals } = this.#parts;
    if (path.startsWith(`${LIVE}/`)) return (socket, enter) => calls.repeat(path.slice(LIVE.length), socket, enter);
    const [, verb, what = ''] = /^\/terminals\/(open|resume|watch)\/([^/]+)$/.exec(path) ?? [];
    const parsed = parseTarget(what, 'required');
    if (verb === 'open' && parsed.ok) {
      return async (socket, enter) => terminals.open(socket, parsed.target, enter());
    }
    if (verb === 'watch') return (socket, enter) => terminals.watch(socket, what, enter);
    if (verb === 'resume') return async (socket, enter) => terminals.resume(socket, what, enter());
    return undefined;
  }

  close(): void {
    this.#parts.apps.close();
    for (const socket of this.#sockets.clients) socket.terminate();
  }

  /**
   * What only one root proxy knows is asked for below `/at/<its name>`: the load balancer may lead the browser to any of them. First comes the one where the
   * user signed in, which vouches for the user at the other.
   */
  #aimOf({ url = '/', headers }: Pick<IncomingMessage, 'url' | 'headers'>): {
    readonly path: string;
    readonly elsewhere?: Aim;
  } {
    const [path = ''] = url.split('?', 1);
    const [, proxy, next = ''] = AIM.exec(url) ?? [];
    if (proxy === undefined || TOO_FAR.test(url)) return { path };
    if (proxy === this.#parts.proxy) return this.#aimOf({ url: next, headers });
    return { path, elsewhere: { proxy, url, token: this.#parts.browsers.tokenOf(headers) } };
  }

  async #route(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const isReading = request.method === 'GET' || request.method === 'HEAD';
    if (!isReading && !isOwnPage(request.headers, source))
      throw new Refused(403, 'Only the page of this address may ask for that.');
    const route = `${request.method} ${path}`;
    if (FOR_STRANGERS.has(route)) takeTurn(this.#strangers, source);
    if (route === 'GET /api/session') return this.#session(request, response, source);
    if (route === 'GET /api/terminals') {
      const { user } = await this.#enter(request, source);
      return answerJson(response, this.#parts.terminals.of(user));
    }
    if (isReading && path.startsWith(RECORDINGS)) {
      const visitor = await this.#enter(request, source);
      return this.#parts.recordings.serve(path.slice(RECORDINGS.length), request, response, visitor);
    }
    if (path.startsWith(FILES)) {
      const visitor = await this.#enter(request, source);
      return this.#parts.files.serve(path.slice(FILES.length), request, response, visitor);
    }
    if (route === 'GET /api/challenge') {
      const { proxy, browsers } = this.#parts;
      return answerJson(response, { proxy, challenge: browsers.challenge() });
    }
    if (route === 'GET /api/program') {
      await this.#enter(request, source);
      return answerJson(response, { program: await this.#parts.program.describe() });
    }
    if (isReading && path.startsWith(PROGRAM)) return this.#parts.program.send(path, response);
    if (route === 'GET /api/ways') return answerJson(response, await this.#parts.signIn.ways());
    if (route === 'POST /api/leave') {
      const address = await this.#parts.signIn.leave(`${request.headers.origin}/signed-in`, groupOf(source));
      if (address === undefined) throw new Refused(404, 'There is no single sign-on here.');
      return answerJson(response, { address });
    }
    if (route === 'POST /api/passkeys') return this.#ofUser(PASSKEYS_PATH, request, response, source);
    if (route === 'POST /api/logins') return this.#ofUser(LOGINS_PATH, request, response, source);
    if (route === 'POST /api/sign-in') return this.#signIn(request, response, source);
    if (route === 'POST /api/sign-out') return this.#signOut(request, response, source);
    if (route === 'POST /api/app') {
      const { token } = await this.#enter(request, source);
      const asked = wantedApp.safeParse(parseJson(await readBody(request)));
      return answerJson(response, { pass: this.#parts.apps.passFor(asked.data?.host ?? '', token) });
    }
    if (route === 'GET /.well-known/jwks.json') {
      return answer(response, 200, this.#parts.browsers.keySet, { 'Content-Type': 'application/json' });
    }
    if (route === 'POST /api/link') {
      return answerJson(response, { link: this.#parts.signIn.makeLink(await this.#enter(request, source)) });
    }
    if (request.method === 'POST' && path.startsWith(`${RPC}/`)) {
      const visitor = await this.#enter(request, source);
      const body = await this.#parts.calls.call(path.slice(RPC.length), await readBody(request), visitor);
      return answer(response, 200, body, { 'Content-Type': 'application/octet-stream' });
    }
    if (isReading && !path.startsWith('/api/')) return sendFile(path, request, response, this.#formsTo(path, request));
    throw new Refused(404, 'There is no such thing here.');
  }

  async #enter({ headers }: IncomingMessage, source: string): Promise<Visitor> {
    const token = this.#parts.browsers.tokenOf(headers);
    if (token === undefined) throw new Refused(401, 'Sign in first.');
    const entered = await this.#parts.sessions.enter(token);
    if (entered.kind === 'entered') {
      return { ...entered, token, source, traceparent: String(headers['traceparent'] ?? '') };
    }
    if (entered.cause === 'unavailable') throw new Refused(503, entered.detail);
    throw new Refused(401, 'Your session is over. Sign in again.', { 'Set-Cookie': noCookie(headers) });
  }

  /** Where the document at this path may send a form: to the app that it opens, at the port of the page. Any other may belong to a stranger. */
  #formsTo(path: string, { headers }: IncomingMessage): string {
    const host = path.startsWith(OPEN) ? path.slice(OPEN.length) : '';
    if (host.includes(':') || !this.#parts.apps.isApp(host)) return "'none'";
    const [port = ''] = /:\d+$/.exec(headers.host ?? '') ?? [];
    return `https://${host}${port} http://${host}${port}`;
  }

  async #session(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { user, notAfterMs } = await this.#enter(request, source);
    const { proxy, isAdmin, apps } = this.#parts;
    answerJson(response, { user, notAfterMs, proxy, isAdmin: isAdmin(user), apps: apps.of(user) });
  }

  async #signIn(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const asked = credentials.safeParse(parseJson(await readBody(request, MAX_FORM_BYTES)));
    if (!asked.success) throw new Refused(400, 'Enter your name and your password.');
    const { proxy, browsers } = this.#parts;
    const { token, key, notAfterMs } = await this.#signedIn(asked.data, source);
    const cookie = cookieOf(browsers.cookieFor(token), notAfterMs, request.headers);
    answerJson(response, { proxy, pass: browsers.passFor(token, key) }, { 'Set-Cookie': cookie });
  }

  async #signedIn(shown: z.output<typeof credentials>, source: string): Promise<Login> {
    const { browsers, sessions } = this.#parts;
    if ('pass' in shown) {
      const known = browsers.returning(shown);
      if (known === undefined) throw new Refused(401, 'Sign in first.');
      const entered = await sessions.enter(known.token);
      if (entered.kind === 'entered') return { ...known, notAfterMs: entered.notAfterMs };
      throw new Refused(entered.cause === 'unavailable' ? 503 : 401, 'Your session is over. Sign in again.');
    }
    const outcome = await this.#proven(shown, { address: hostOf(source), client: shown.client });
    if (outcome.kind === 'refused') throw new Refused(outcome.status, outcome.detail);
    return { ...outcome, key: shown.key };
  }

  async #proven(
    shown: Exclude<z.output<typeof credentials>, { readonly pass: string }>,
    from: Origin,
  ): Promise<SignedIn | NotSignedIn> {
    const { signIn } = this.#parts;
    if ('link' in shown) return signIn.withLink(shown.link);
    if ('passkey' in shown) return signIn.withPasskey(shown.passkey, from);
    if ('returned' in shown) return signIn.comeBack(new URL(shown.returned), from);
    return signIn.withPassword(shown.user, shown.password, from);
  }

  /** What a registry keeps of the user, after what the page wants changed. */
  async #ofUser(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { token } = await this.#enter(request, source);
    const asked = parseJson(await readBody(request));
    const change = typeof asked === 'object' ? { ...asked } : {};
    const { status, body } = await this.#parts.signIn.ofUser(path, token, change, hostOf(source));
    answer(response, status, body, { 'Content-Type': 'application/json' });
  }

  /** The browser forgets its login in any case; without a registry the token itself counts until its end. */
  async #signOut(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    // No registry hears of a token that counts for nothing.
    const visitor = await this.#enter(request, source).catch(() => undefined);
    if (visitor !== undefined) await this.#parts.signIn.end(visitor.token, hostOf(source)).catch(() => undefined);
    answerJson(response, {}, { 'Set-Cookie': noCookie(request.headers) });
  }

  #closeFailed(socket: WebSocket, where: string, error: unknown): void {
    const isRefused = error instanceof Refused;
    if (!isRefused) this.#parts.onFault(where, error);
    const reason = isRefused ? error.message.slice(0, MAX_REASON_BYTES) : 'internal error';
    socket.close(isRefused && error.status === 401 ? CLOSE.signedOut : CLOSE.failed, reason);
  }
}

function refuseUpgrade(socket: Duplex, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
}

/** Every screen has an address of its own, and the one document draws it. */
async function sendFile(
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
  formsTo: string,
): Promise<void> {
  const files = await pageFiles();
  const isAsset = path.startsWith('/assets/');
  const file = files.get(isAsset ? path : '/index.html');
  if (file === undefined) throw new Refused(404, 'There is no such file.');
  const isPacked = /\bgzip\b/.test(request.headers['accept-encoding']?.toString() ?? '');
  answer(response, 200, isPacked ? file.gzipped : contentOf(file), {
    'Content-Type': file.type,
    Vary: 'Accept-Encoding',
    'Content-Security-Policy': contentSecurityPolicy(formsTo),
    ...(isPacked ? { 'Content-Encoding': 'gzip' } : {}),
    ...(isAsset ? { 'Cache-Control': YEAR } : {}),
  });
}

const contents = new WeakMap<PageFile, Buffer>();

/** Unpacked once: strangers may ask without end. */
function contentOf(file: PageFile): Buffer {
  const content = contents.get(file) ?? gunzipSync(file.gzipped);
  contents.set(file, content);
  return content;
}
