/**
 * The protocols by which AWS issues temporary credentials. The caller supplies every address. The AWS SDK's providers
 * are not used, because they bring their own HTTP clients and run `credential_process` without a time limit.
 */
import { readFile } from 'node:fs/promises';
import { parseJson, toPrintableAscii } from '@xylem/base';
import { createProxiedFetch, describeFetchFailure, directFetch } from '../proxied-fetch.ts';
import type { ProxiedFetchOptions } from '../proxied-fetch.ts';
import { readBody } from '../read-body.ts';
import { readCommandOutput } from './command-output.ts';
import { renewingProvider, toCredentials } from './credentials.ts';
import type { CredentialProvider, IssuedCredentials } from './credentials.ts';
import { BucketError } from './errors.ts';
import { childElements, childText, parseXmlRoot } from './xml.ts';

interface WebIdentityIssuer {
  readonly kind: 'web-identity';
  /** The STS endpoint. */
  readonly url: string;
  readonly roleArn: string;
  readonly sessionName: string;
  readonly tokenFile: string;
}

interface ContainerIssuer {
  readonly kind: 'container';
  readonly url: string;
  readonly token: string | undefined;
  /** Takes precedence over `token`. */
  readonly tokenFile: string | undefined;
}

export type CredentialIssuer =
  | WebIdentityIssuer
  | ContainerIssuer
  | { readonly kind: 'instance'; readonly url: string }
  | { readonly kind: 'process'; readonly command: string };

const REQUEST_TIMEOUT_MS = 5_000;
const PROCESS_TIMEOUT_MS = 20_000;
const MAX_RESPONSE_BYTES = 64 * 1024;

const FAILURES = {
  'web-identity': ['STS', "check the role's ARN, its trust policy and the web identity token file"],
  container: ['the container credentials endpoint', 'check the task role or the Pod Identity association'],
  instance: [
    'the instance metadata service',
    'check that the instance has a role and, for containers, a metadata hop limit of 2',
  ],
  process: ['credential_process', "run the command as the service's user"],
} as const;

/**
 * Returns a provider that contacts the issuer on first use and for each renewal. It rejects with a BucketError.
 *
 * @param options Apply to STS. The other endpoints are local to the machine, and never reached through a proxy.
 */
export function issuerProvider(issuer: CredentialIssuer, options: ProxiedFetchOptions): CredentialProvider {
  const send = createProxiedFetch(options);
  return renewingProvider(() =>
    issue(issuer, send).catch((error: unknown) => {
      const [name, remedy] = FAILURES[issuer.kind];
      throw new BucketError(`cannot get storage credentials from ${name}: ${describeFetchFailure(error)}; ${remedy}`);
    }),
  );
}

function issue(issuer: CredentialIssuer, send: typeof fetch): Promise<IssuedCredentials> {
  switch (issuer.kind) {
    case 'web-identity':
      return assumeRole(issuer, send);
    case 'container':
      return readContainerRole(issuer);
    case 'instance':
      return readInstanceRole(issuer.url);
    case 'process':
      return runProcess(issuer.command);
  }
}

async function assumeRole(issuer: WebIdentityIssuer, send: typeof fetch): Promise<IssuedCredentials> {
  const token = (await readFile(issuer.tokenFile, 'utf8')).trim();
  const body = new URLSearchParams({
    Action: 'AssumeRoleWithWebIdentity',
    Version: '2011-06-15',
    RoleArn: issuer.roleArn,
    RoleSessionName: issuer.sessionName,
    WebIdentityToken: token,
  });
  const root = parseXmlRoot(await call(send, issuer.url, { method: 'POST', body }, token));
  const [fields] = childElements(childElements(root, 'AssumeRoleWithWebIdentityResult')[0], 'Credentials');
  return toIssued((name) => childText(fields, name), 'SessionToken');
}

async function readContainerRole({ url, token = '', tokenFile }: ContainerIssuer): Promise<IssuedCredentials> {
  const authorization = toHeader(tokenFile === undefined ? token : await readFile(tokenFile, 'utf8'));
  const headers = authorization === '' ? {} : { authorization };
  return toIssued(jsonFields(await call(directFetch, url, { headers }, authorization)), 'Token');
}

/** Uses IMDSv2, which every instance offers. */
async function readInstanceRole(url: string): Promise<IssuedCredentials> {
  const base = `${url.replace(/\/$/, '')}/latest`;
  const session = { method: 'PUT', headers: { 'x-aws-ec2-metadata-token-ttl-seconds': '60' } };
  const token = toHeader(String(await call(directFetch, `${base}/api/token`, session, '')));
  const headers = { 'x-aws-ec2-metadata-token': token };
  const read = (role: string): Promise<Buffer> =>
    call(directFetch, `${base}/meta-data/iam/security-credentials/${role}`, { headers }, token);
  return toIssued(jsonFields(await read(String(await read('')).trim())), 'Token');
}

async function runProcess(command: string): Promise<IssuedCredentials> {
  const field = jsonFields(await readCommandOutput(command, PROCESS_TIMEOUT_MS, MAX_RESPONSE_BYTES));
  if (field('Version') !== 1) throw new Error('it did not print a JSON object with "Version": 1');
  return toIssued(field, 'SessionToken');
}

/** Returns the body of a successful response. `secret` is removed from an error response that repeats it. */
async function call(send: typeof fetch, url: string, init: RequestInit, secret: string): Promise<Buffer> {
  const response = await send(url, { ...init, redirect: 'manual', signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) });
  const body = await readBody(response.body, MAX_RESPONSE_BYTES);
  if (response.ok) return body;
  const [error] = childElements(parseXmlRoot(body), 'Error');
  const field = error === undefined ? jsonFields(body) : (name: string): string => childText(error, name);
  const details = ['Code', 'Message', 'code', 'message'].map(field).filter((each) => typeof each === 'string');
  // The EKS Pod Identity agent explains its errors in plain text.
  if (details.length === 0 && response.headers.get('content-type')?.startsWith('text/plain') === true)
    details.push(String(body).trim());
  const text = [`HTTP ${response.status}`, ...details].filter((each) => each !== '').join(' ');
  throw new Error(toPrintableAscii(secret === '' ? text : text.replaceAll(secret, '[token]'), 300));
}

function jsonFields(body: Buffer | string): (name: string) => unknown {
  const fields = new Map<string, unknown>(Object.entries(parseJson(String(body)) ?? {}));
  return (name) => fields.get(name);
}

function toIssued(field: (name: string) => unknown, tokenName: 'Token' | 'SessionToken'): IssuedCredentials {
  const credentials = toCredentials(['AccessKeyId', 'SecretAccessKey', tokenName].map(field));
  if (credentials === undefined) throw new Error('the response lacks AccessKeyId or SecretAccessKey');
  const expiration = field('Expiration') ?? '';
  if (expiration === '') return { credentials, expiresAtMs: Infinity };
  const expiresAtMs = typeof expiration === 'string' ? Date.parse(expiration.trim()) : NaN;
  if (Number.isNaN(expiresAtMs)) throw new Error('Expiration is not an RFC 3339 time');
  return { credentials, expiresAtMs };
}

/** Validates a token, because the error for an invalid HTTP header would include it. */
function toHeader(token: string): string {
  if (/[^\x20-\x7e]/.test(token.trim())) throw new Error('the token contains a line break or invalid characters');
  return token.trim();
}
