import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { get } from 'node:https';
import type { IncomingMessage } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { eventually } from './eventually.ts';
import { findDownload } from './downloads.ts';
import { freeAddress } from './ports.ts';
import { guardChild, programPath } from './process.ts';

export interface PebbleOptions {
  /** A self-signed certificate for `localhost` and its key, in PEM format. */
  readonly tls: { readonly cert: string; readonly key: string };
  /** Port that Pebble uses to validate challenges, instead of 80 and 443. */
  readonly challengePort: number;
  /** Makes Pebble require external account binding with one of these base64url keys, by key ID. */
  readonly externalAccounts?: Readonly<Record<string, string>>;
  /** A download to run instead of Debian's Pebble. */
  readonly build?: string;
  /** The lifetime in seconds for each certificate profile. */
  readonly profiles?: Readonly<Record<string, { readonly validityPeriod: number }>>;
}

/**
 * Pebble, the ACME test server from Let's Encrypt. It resolves every name to 127.0.0.1, rejects `refused.test`, and
 * exits with this process.
 */
export interface Pebble {
  /** ACME directory URL. */
  readonly directory: string;
  /** Origin of the management API. */
  readonly management: string;
  /** The host:port of the DNS server that Pebble asks, and the origin of the API that sets its records. */
  readonly dns: { readonly address: string; readonly management: string };
  /** Path of the PEM file that ACME clients must trust. */
  readonly ca: string;
  /** Root certificate of the issuing CA, in PEM format. */
  readonly root: string;
}

const PACKAGE = 'pebble';
/** Unlike Debian's Pebble, this one has renewal information and profiles. Building it needs `go`. */
export const NEWER_PEBBLE = 'go:github.com/letsencrypt/pebble/v2/cmd/pebble@v2.8.0';

/** Starts Pebble. Rejects if it does not respond in time. */
export async function startPebble(options: PebbleOptions): Promise<Pebble> {
  const { tls, challengePort: checkedPort, externalAccounts, build } = options;
  const program = build === undefined ? programPath('pebble', PACKAGE) : join(await findDownload(build), 'pebble');
  const directory = await mkdtemp(join(tmpdir(), 'xylem-pebble-'));
  const path = (name: string): string => join(directory, name);
  const [listenAddress, managementListenAddress, dns] = [await freeAddress(), await freeAddress(), await freeAddress()];
  writeFileSync(path('cert.pem'), tls.cert);
  writeFileSync(path('key.pem'), tls.key, { mode: 0o600 });
  const pebble = {
    listenAddress,
    managementListenAddress,
    certificate: path('cert.pem'),
    privateKey: path('key.pem'),
    httpPort: checkedPort,
    tlsPort: checkedPort,
    profiles: options.profiles,
    domainBlocklist: ['refused.test'],
    externalAccountBindingRequired: externalAccounts !== undefined,
    externalAccountMACKeys: externalAccounts,
  };
  writeFileSync(path('config.json'), JSON.stringify({ pebble }));
  const names = ['-dns01', dns, '-defaultIPv6', '', '-http01', '', '-https01', '', '-tlsalpn01', ''];
  const dnsApi = await freeAddress();
  run(programPath('pebble-challtestsrv', PACKAGE), [...names, '-management', dnsApi], directory);
  run(program, ['-config', path('config.json'), '-dnsserver', dns], directory);
  const at = (address: string): string => `https://localhost:${address.split(':')[1]}`;
  const root = await fetchWithRetry(`${at(managementListenAddress)}/roots/0`, tls.cert);
  return {
    directory: `${at(listenAddress)}/dir`,
    ca: path('cert.pem'),
    root,
    management: at(managementListenAddress),
    dns: { address: dns, management: `http://${dnsApi}` },
  };
}

function run(program: string, args: readonly string[], directory: string): void {
  const env = { ...process.env, PEBBLE_VA_NOSLEEP: '1' };
  guardChild(spawn(program, args, { stdio: 'ignore', env }), directory);
}

async function fetchWithRetry(url: string, ca: string): Promise<string> {
  const request = async (): Promise<string> => {
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    get(url, { ca }, resolve).once('error', reject);
    return text(await promise);
  };
  return eventually(`Pebble at ${url}`, request, { retryErrors: true });
}
