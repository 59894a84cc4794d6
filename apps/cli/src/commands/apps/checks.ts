/** Checks what a browser needs in order to open an app: its DNS name, its certificate and its upstream. */
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import type { IncomingMessage, RequestOptions } from 'node:http';
import { isIP } from 'node:net';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { ACCESS_TOKEN_FILE, OPENID_PATHS } from '@xylem/api';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { ConnectError, parseHostPort, readBody, trustedCas, withDeadline } from '@xylem/net';
import { toSampleHost } from '@xylem/policy';
import { HOST_REFUSALS, MAX_REFUSAL_BYTES, describeAnswer } from '@xylem/status/app-answers';
import type { admin } from '@xylem/wire/admin';
import { identityFiles } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import type { Finding } from '@xylem/client/terminal/finding';
import { TIMEOUT_MS, connectToRoot } from '../../shared/publications/public-tls.ts';

type Result = Omit<Finding, 'what'>;

const MAX_DISCOVERY_BYTES = 65_536;

/**
 * @param root The deployment's public address.
 * @param login The login with which to send a test request to the app. If undefined, no request is sent.
 */
export async function checkApp(
  app: admin.App,
  root: string,
  login: ClientConfig | undefined,
): Promise<readonly Finding[]> {
  const clientWarnings = app.openidClient?.warnings ?? [];
  // The test request reaches only the app's own upstream.
  const hasUntestedProblem = login !== undefined && app.upstreamProblem !== '' && app.routes.length > 0;
  const checks = {
    dns: checkDns(toSampleHost(app.host), root),
    certificate: checkCertificate(app, root),
    upstream: checkUpstream(app, login),
    ...(hasUntestedProblem && { health: Promise.resolve(warn(app.upstreamProblem)) }),
    ...(app.rulesProblem && { rules: Promise.resolve(warn(app.rulesProblem)) }),
    ...(app.openidClient && { openid: checkIssuer(app.openidClient.issuer) }),
    ...(clientWarnings.length > 0 && { client: Promise.resolve(warn(clientWarnings.join('; '))) }),
  };
  return Promise.all(
    Object.entries(checks).map(async ([what, check]) => {
      const { state, text } = await check.catch((error: unknown) => warn(`not checked: ${errorMessage(error)}`));
      return { state, what, text: escapeUnprintable(text) };
    }),
  );
}

function warn(text: string): Result {
  return { state: 'warn', text };
}

export async function checkDns(host: string, root: string): Promise<Result> {
  const server = parseHostPort(root)?.host;
  if (server === undefined) return warn("not checked, because root is not set in the registry's configuration");
  const resolve = async (name: string): Promise<readonly string[]> => {
    const found = await withDeadline(
      lookup(name, { all: true }).catch(() => []),
      TIMEOUT_MS,
    );
    return found?.map(({ address }) => address) ?? [];
  };
  const [actual, wanted] = await Promise.all([resolve(host), resolve(server)]);
  const others = actual.filter((address) => !wanted.includes(address));
  const remedy = `point its DNS record to ${wanted.join(' and ') || server}`;
  if (actual.length === 0) return warn(`${host} does not resolve here; ${remedy}`);
  if (others.length === 0) return { state: 'ok', text: `${host} points to the server` };
  return warn(
    `${host} points to ${others.join(' and ')}, not to the server; ${remedy}, unless you use a CDN or a site proxy`,
  );
}

async function sendGet(socket: TLSSocket, options: RequestOptions): Promise<IncomingMessage> {
  const request = get({ ...options, createConnection: () => socket, signal: AbortSignal.timeout(TIMEOUT_MS) });
  const [response] = (await once(
    request.on('error', () => undefined),
    'response',
  )) as [IncomingMessage];
  return response;
}

async function checkCertificate(app: admin.App, root: string): Promise<Result> {
  const { certificateProblem } = app;
  const host = toSampleHost(app.host);
  const certificateState = app.isAcmeDisplaced === true ? 'displaced' : app.certificateState;
  if (certificateState === 'issued') return { state: 'ok', text: 'issued through ACME' };
  if (certificateState === 'failed') return warn(certificateProblem);
  if (certificateState === 'pending') return warn(`not issued yet; check again with: xylem apps show ${host}`);
  // Accepting an untrusted certificate is safe here, because no data is sent on this connection.
  const socket = await connectToRoot(root, {
    servername: host,
    ca: [...trustedCas()],
    rejectUnauthorized: false,
  }).catch((error: unknown) => {
    // Caddy ends the handshake for a name that it does not serve.
    if (error instanceof ConnectError && error.stage === 'tls') return undefined;
    throw error;
  });
  const inFront = `if Caddy or nginx is in front of the server, add ${app.host} to its names`;
  if (socket === undefined) return warn(`${root} ends the TLS handshake for this name; ${inFront}`);
  socket.destroy();
  const instead = 'web.cert is served instead of the ACME certificate';
  if (certificateProblem !== '' && !socket.authorized) return warn(`${certificateProblem}; ${inFront}`);
  if (certificateState === 'displaced')
    return socket.authorized
      ? { state: 'ok', text: `${instead}, and is trusted by this machine` }
      : warn(
          `${instead}, but is not trusted by this machine (${String(socket.authorizationError)}); on each root proxy, replace or remove web.cert, or set web.onlyCoveredNames if it lacks this name`,
        );
  if (certificateState === 'supplied')
    return socket.authorized
      ? { state: 'ok', text: 'covered by web.cert, and trusted by this machine' }
      : warn(
          `covered by web.cert, but not trusted by this machine (${String(socket.authorizationError)}); use a certificate of a CA that browsers trust, with its whole chain`,
        );
  if (socket.authorized) return { state: 'ok', text: 'trusted by this machine' };
  return warn(
    `not trusted, so browsers will warn about it; on the server, run xylem server --acme EMAIL --port 443, or add the name to web.cert; ${inFront}`,
  );
}

/** The app's own server calls the issuer, and has no user who could accept a certificate warning. */
export async function checkIssuer(issuer: string): Promise<Result> {
  const url = new URL(issuer);
  const host = url.hostname.replaceAll(/[[\]]/g, '');
  const test = `to test that, run there: curl ${issuer}/.well-known/openid-configuration`;
  const options = {
    host,
    ...(isIP(host) === 0 && { servername: host }),
    ca: [...trustedCas()],
    rejectUnauthorized: false,
  };
  const socket = await connectToRoot(`${url.hostname}:${url.port || 443}`, options);
  try {
    // The request holds no secret, so the certificate need not be trusted.
    const response = await sendGet(socket, { path: OPENID_PATHS.discovery, headers: { Host: url.host } });
    if (!(await readBody(response, MAX_DISCOVERY_BYTES)).includes(JSON.stringify(issuer)))
      return warn(
        `the issuer ${issuer} answers with status ${response.statusCode}, but not with its discovery document; every root proxy and registry needs release 0.8, and all registries need the same root; ${test}`,
      );
  } finally {
    socket.destroy();
  }
  return socket.authorized
    ? { state: 'ok', text: `the issuer is ${issuer}; the app's own server or container must reach it; ${test}` }
    : warn(
        `the certificate of the issuer ${issuer} is not trusted here, and apps refuse such an issuer; on the server, run xylem server --acme EMAIL --port 443, or make the app's own server or container trust the certificate; ${test}`,
      );
}

async function checkUpstream(app: admin.App, login: ClientConfig | undefined): Promise<Result> {
  const { upstream, upstreamProblem } = app;
  const host = toSampleHost(app.host);
  if (login === undefined)
    return warn(
      upstreamProblem ||
        `${upstream} was not tried, because the local administrator cannot open apps; to test it, open ${app.url.replace(app.host, host)} or Apps in the web UI`,
    );
  const {
    root: [address = ''],
    identityDir,
    domain,
  } = login;
  const token = readFileSync(join(identityDir, ACCESS_TOKEN_FILE), 'utf8').trim();
  const tls = { servername: domain, ca: readFileSync(identityFiles(identityDir).ca) };
  const socket = await connectToRoot(address, tls).catch((error: unknown) => {
    if (!(error instanceof ConnectError) || error.stage !== 'tls') throw error;
    // A web server in front ends TLS, so connect as a browser does. The token needs a trusted certificate for the app.
    return connectToRoot(address, { servername: host, ca: [...trustedCas()] });
  });
  try {
    const response = await sendGet(socket, { headers: { Host: host, 'Xylem-Authorization': `Bearer ${token}` } });
    const readText = async (): Promise<string> =>
      String(await readBody(response, MAX_REFUSAL_BYTES, () => new Error('the response is too long')));
    if (response.headers['xylem-outcome'] !== undefined)
      return warn(upstreamProblem || (await readText()).trim().replaceAll('\n', ' '));
    const status = response.statusCode ?? 0;
    return describeAnswer(app, status, HOST_REFUSALS.has(status) ? await readText().catch(() => '') : '');
  } finally {
    socket.destroy();
  }
}
