import { createServer } from 'node:https';
import type { IncomingMessage, Server } from 'node:http';
import { text } from 'node:stream/consumers';
import * as z from 'zod';
import { CA_HANDOVERS_PATH } from '../joining/enrolment-connection.ts';
import {
  CertificateIssuer,
  createRootCa,
  csrKeyFingerprint,
  identityUri,
  generateJoinToken,
  computeRootPin,
  pemToDer,
  verifySignedRequest,
} from '@xylem/pki';
import type { EnrolmentAddress, Identity, JoinToken, PresentedCertificate } from '@xylem/pki';

export const DOMAIN = 'xylem.internal';

const body = z.looseObject({
  secret: z.string().optional(),
  generation: z.number().optional(),
  role: z.string().optional(),
  leaf: z.string().optional(),
  name: z.string().optional(),
  request: z.string(),
  certificate: z.string().optional(),
  signature: z.string().optional(),
});

/** A request that the fake server received. */
export interface ReceivedEnrolmentRequest {
  readonly path: string;
  readonly body: z.output<typeof body>;
  /** URI of the identity whose key signed the request; empty without one. */
  readonly client: string;
  /** Fingerprint of the signing key, or empty if the request was unsigned. */
  readonly shownKey: string;
  readonly requestedKey: string;
}

export interface Reply {
  readonly status: number;
  readonly json: unknown;
}

interface Options {
  /** The identity in the server's certificate. */
  readonly as?: Identity;
  readonly authority?: CertificateIssuer;
}

/** A fake enrolment server that records requests and grants them all, unless a test sets `reply`. */
export class FakeEnrolmentServer {
  readonly seen: ReceivedEnrolmentRequest[] = [];
  readonly authority: CertificateIssuer;
  generation = 1;
  ttlMs = 3_600_000;
  /** Overrides the response. `destroy` closes the connection after the request has been granted. */
  reply: ((granted: Record<string, unknown>) => Reply | 'destroy') | undefined;
  readonly #server: Server;

  private constructor(authority: CertificateIssuer, server: Server) {
    this.authority = authority;
    this.#server = server;
  }

  static async start({
    as = { kind: 'registry', registry: 'r1' },
    authority,
  }: Options = {}): Promise<FakeEnrolmentServer> {
    const made = authority ?? new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    const own = await made.issue(as, 3_600_000);
    const server = createServer(
      {
        ca: own.ca,
        cert: `${own.cert}${own.ca}`,
        key: own.key.reveal(),
        minVersion: 'TLSv1.3',
      },
      (request, response) => {
        void fake.#answer(request).then((reply) => {
          if (reply === 'destroy') return response.destroy();
          const content = typeof reply.json === 'string' ? reply.json : JSON.stringify(reply.json);
          return response.writeHead(reply.status, { connection: 'close' }).end(content);
        });
      },
    );
    const fake = new FakeEnrolmentServer(made, server);
    await new Promise<void>((ready) => server.listen(0, '127.0.0.1', ready));
    return fake;
  }

  get address(): EnrolmentAddress {
    const address = this.#server.address();
    if (address === null || typeof address === 'string') throw new Error('not listening');
    return { host: '127.0.0.1', port: address.port };
  }

  token(): JoinToken {
    return generateJoinToken(pemToDer(this.authority.ca).map((der) => computeRootPin(der)));
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  async #answer(request: IncomingMessage): Promise<Reply | 'destroy'> {
    if (request.url === CA_HANDOVERS_PATH) return { status: 200, json: { root: this.authority.ca, handovers: [] } };
    const asked = body.parse(JSON.parse(await text(request)));
    const shown = this.#shown(request.url ?? '', asked);
    const client = shown === undefined ? '' : identityUri(shown.identity, DOMAIN);
    const shownKey = shown?.key ?? '';
    const requestedKey = await csrKeyFingerprint(asked.request);
    this.seen.push({ path: request.url ?? '', body: asked, client, shownKey, requestedKey });
    const granted = await this.#grant(asked, client);
    return this.reply?.(granted) ?? { status: 200, json: granted };
  }

  #shown(
    path: string,
    { certificate = '', request, signature = '' }: ReceivedEnrolmentRequest['body'],
  ): PresentedCertificate | undefined {
    const shown = verifySignedRequest(path, { certificate, request, signature }, this.authority.ca, DOMAIN);
    return shown.kind === 'verified' ? shown : undefined;
  }

  async #grant(parsed: ReceivedEnrolmentRequest['body'], client: string): Promise<Record<string, unknown>> {
    const identity = parsed.secret === undefined ? uriPath(client) : joined(parsed);
    const signed = await this.authority.sign(parseIdentityPath(identity), parsed.request, this.ttlMs);
    return {
      identity,
      domain: DOMAIN,
      generation: parsed.generation === undefined ? this.generation : parsed.generation + 1,
      certificate: signed.cert,
      issuedAtMs: Date.now(),
      notAfterMs: signed.notAfterMs,
      trust: signed.ca,
      trustGeneration: 1,
    };
  }
}

function joined({ role = '', leaf = 'berlin', name = '' }: ReceivedEnrolmentRequest['body']): string {
  return role === 'agent' ? `leaf/${leaf}/agent/${name}` : `${role}/${name}`;
}

function uriPath(names: string): string {
  return /^spiffe:\/\/[^/]+\/(.+)/.exec(names)?.[1] ?? '';
}

function parseIdentityPath(path: string): Identity {
  const [kind, first = '', , last = ''] = path.split('/');
  if (kind === 'leaf') return { kind: 'agent', leaf: first, agent: last };
  if (kind === 'proxy') return { kind, proxy: first };
  return { kind: 'registry', registry: first };
}
