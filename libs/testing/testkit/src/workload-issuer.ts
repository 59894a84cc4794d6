import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';

const REQUEST_TOKEN = 'the-request-token-of-the-job';

/** A local issuer of workload ID tokens. It serves OIDC discovery and a mock of the GitHub Actions token endpoint. */
export class LocalWorkloadIssuer {
  readonly url: string;
  /** The claims of the tokens that the GitHub Actions endpoint returns. */
  jobClaims: object = {};
  /** The number of times that the key set has been fetched. */
  keyFetches = 0;
  readonly #server: Server;
  #key = createKey();

  private constructor(server: Server) {
    this.#server = server;
    this.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    server.on('request', (request, response) => {
      const body = this.#respond(new URL(request.url ?? '', this.url), request.headers.authorization);
      response.writeHead(body === undefined ? 403 : 200, { 'content-type': 'application/json' }).end(body);
    });
  }

  static async start(): Promise<LocalWorkloadIssuer> {
    const server = createServer();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return new LocalWorkloadIssuer(server);
  }

  /** The public keys, as a JSON Web Key Set. */
  get jwks(): string {
    return JSON.stringify({ keys: [{ ...this.#key.publicKey.export({ format: 'jwk' }), kid: this.#key.kid }] });
  }

  /** The variables that GitHub sets in a job that has the permission `id-token: write`. */
  get githubEnvironment(): Readonly<Record<string, string>> {
    return {
      GITHUB_ACTIONS: 'true',
      ACTIONS_ID_TOKEN_REQUEST_URL: `${this.url}/token?api-version=2.0`,
      ACTIONS_ID_TOKEN_REQUEST_TOKEN: REQUEST_TOKEN,
    };
  }

  /** Returns a new ID token that is valid for five minutes. `claims` override the defaults. */
  sign(claims: object): string {
    const iat = Math.floor(Date.now() / 1_000);
    const payload = { iss: this.url, sub: 'workload', jti: randomUUID(), iat, exp: iat + 300, ...claims };
    const signed = [{ alg: 'ES256', typ: 'JWT', kid: this.#key.kid }, payload]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    const signature = sign('sha256', Buffer.from(signed), { key: this.#key.privateKey, dsaEncoding: 'ieee-p1363' });
    return `${signed}.${signature.toString('base64url')}`;
  }

  rotateKey(): void {
    this.#key = createKey();
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  #respond({ pathname, searchParams }: URL, authorization: string | undefined): string | undefined {
    if (pathname === '/.well-known/openid-configuration')
      return JSON.stringify({ issuer: this.url, jwks_uri: `${this.url}/keys` });
    if (pathname === '/keys') {
      this.keyFetches += 1;
      return this.jwks;
    }
    if (authorization !== `Bearer ${REQUEST_TOKEN}` || !searchParams.has('api-version')) return undefined;
    return JSON.stringify({ value: this.sign({ ...this.jobClaims, aud: searchParams.get('audience') }) });
  }
}

function createKey() {
  return { ...generateKeyPairSync('ec', { namedCurve: 'P-256' }), kid: randomUUID() };
}
