import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Secret } from '@xylem/trust/pki';
import type { LocalUsers } from '../local-users.ts';

/** Who may use the proxy. */
export interface ProxyAccess {
  readonly users: LocalUsers;
  /** undefined: none is asked for. */
  readonly password: Secret<string> | undefined;
  /** Origins of pages that may send requests to nodes, beside pages of nodes. */
  readonly origins: readonly string[];
}

export function isPassword({ password }: ProxyAccess, shown: string): boolean {
  if (password === undefined) return true;
  const [a, b] = [password.reveal(), shown].map((text) => createHash('sha256').update(text).digest());
  return a !== undefined && b !== undefined && timingSafeEqual(a, b);
}

/** The password of `Proxy-Authorization: Basic`; any user name will do. */
export function shownPassword({ headers }: IncomingMessage): string {
  const encoded = /^Basic ([A-Za-z0-9+/=]+)$/i.exec(headers['proxy-authorization'] ?? '')?.[1] ?? '';
  const text = Buffer.from(encoded, 'base64').toString();
  return text.slice(text.indexOf(':') + 1);
}

/**
 * Whether a page of a stranger asks. Browsers keep such pages away from a private network; they do not know that nodes are one, because
 * requests go to a proxy.
 */
export function isStranger({ origins }: ProxyAccess, origin: string | undefined, leaves: ReadonlySet<string>): boolean {
  if (origin === undefined || origins.includes(origin)) return false;
  const [, leaf, ...more] = URL.canParse(origin) ? new URL(origin).hostname.split('.') : [];
  return leaf === undefined || more.length > 0 || !leaves.has(leaf);
}
