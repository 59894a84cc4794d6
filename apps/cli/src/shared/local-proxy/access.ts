import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Secret } from '@xylem/pki';
import { HIDDEN_ORIGIN } from '@xylem/client/local/hidden-origin';
import type { LocalUsers } from '@xylem/client/local/local-users';
import type { SiteCache } from './site-cache.ts';

export interface ProxyAccess {
  readonly users: LocalUsers;
  readonly password: Secret<string> | undefined;
  /** Web origins that may send requests to nodes, in addition to the nodes' own origins. */
  readonly origins: readonly string[];
}

export function isProxyPasswordValid({ password }: ProxyAccess, presented: string): boolean {
  if (password === undefined) return true;
  const [a, b] = [password.reveal(), presented].map((text) => createHash('sha256').update(text).digest());
  return a !== undefined && b !== undefined && timingSafeEqual(a, b);
}

/** Returns the password from `Proxy-Authorization: Basic`. The user name is ignored. */
export function readProxyPassword({ headers }: Pick<IncomingMessage, 'headers'>): string {
  const encoded = /^Basic ([A-Za-z0-9+/=]+)$/i.exec(headers['proxy-authorization'] ?? '')?.[1] ?? '';
  const text = Buffer.from(encoded, 'base64').toString();
  return text.slice(text.indexOf(':') + 1);
}

/**
 * Reports whether a request comes from an untrusted web origin. Browsers block such requests to private networks, but
 * cannot tell that nodes are private because the requests go through a proxy.
 */
export function isUntrustedOrigin(
  { origins }: ProxyAccess,
  origin: string | undefined,
  leaves: Pick<SiteCache, 'isKnownHost'>,
): boolean {
  // Never trust the `null` origin, even if a saved proxy still lists it.
  if (origin === HIDDEN_ORIGIN) return true;
  if (origin === undefined || origins.includes(origin)) return false;
  return !URL.canParse(origin) || !leaves.isKnownHost(new URL(origin).hostname);
}
