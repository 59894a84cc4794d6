import { USER_NAME_RULE, isName, isProxyName, isUserName, quoteAscii } from '@xylem/base';
import type { Delegation } from '@xylem/base';
import { decodeDelegation, encodeDelegation } from './delegation.ts';

/** The subject of a certificate. Always taken from a verified certificate, never from a message. */
export type Identity =
  | { readonly kind: 'agent'; readonly leaf: string; readonly agent: string }
  | { readonly kind: 'proxy'; readonly proxy: string }
  | { readonly kind: 'registry'; readonly registry: string }
  | { readonly kind: 'user'; readonly user: string; readonly delegation?: undefined }
  /** A delegated login. Its certificate has the parent login's issue time, so revoking the parent also revokes it. */
  | { readonly kind: 'delegate'; readonly user: string; readonly delegation: Delegation }
  /**
   * The agent inside `xylem share`. It is not a login, and can only carry its own site's connections. Like a delegated
   * login, it has the login's issue time.
   */
  | { readonly kind: 'share'; readonly user: string; readonly leaf: string; readonly agent: string };

/** A user's own login or a delegated login. Code that accepts this type must enforce the scope in `delegation`. */
export type LoginIdentity = Extract<Identity, { readonly kind: 'user' | 'delegate' }>;

export function isLogin(identity: Identity | IdentityProblem): identity is LoginIdentity {
  return identity.kind === 'user' || identity.kind === 'delegate';
}

/** Why a certificate has no valid identity. `detail` is one line with untrusted text escaped, so it is safe to log. */
export interface IdentityProblem {
  readonly kind: 'problem';
  readonly detail: string;
  /** The certificate is authentic, but expired or not yet valid by this machine's clock. */
  readonly isUntimely?: true;
}

/** Matches a DNS name of lower-case RFC 1035 labels, at most 253 characters long. */
const DOMAIN = /^(?=.{1,253}$)[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?)*$/;
const MAX_QUOTED = 120;

export { isUserName };

/** Whether `text` is a valid trust domain, that is, a lower-case DNS name. */
export function isDomain(text: string): boolean {
  return DOMAIN.test(text);
}

/**
 * Parses the identity from the URI SANs of a verified certificate, which must have exactly one. The URI is matched
 * literally, without decoding, case folding or normalisation, so that each identity has only one spelling.
 */
export function parseIdentity(uris: readonly string[], domain: string): Identity | IdentityProblem {
  const [uri, ...others] = uris;
  if (uri === undefined) return problem('the certificate has no URI name; exactly one is needed');
  if (others.length > 0) return problem(`the certificate has ${uris.length} URI names; exactly one is allowed`);
  const prefix = `spiffe://${domain}/`;
  if (!uri.startsWith(prefix))
    return problem(
      `${quoteAscii(uri, MAX_QUOTED)} does not belong to the trust domain ${quoteAscii(domain, MAX_QUOTED)}`,
    );
  return parsePath(uri.slice(prefix.length)) ?? problem(`${quoteAscii(uri, MAX_QUOTED)} is not a valid Xylem identity`);
}

function parsePath(path: string): Identity | undefined {
  const parts = path.split('/');
  const [kind, first, infix, last] = parts;
  if (kind === undefined || first === undefined) return undefined;
  if (parts.length === 2) {
    if (kind === 'proxy' && isProxyName(first)) return { kind, proxy: first };
    if (kind === 'registry' && isName(first)) return { kind, registry: first };
    if (kind === 'user' && isUserName(first)) return { kind, user: first };
    return undefined;
  }
  if (parts.length === 3 && kind === 'delegate' && isUserName(first)) {
    const delegation = decodeDelegation(infix ?? '');
    return delegation && { kind, user: first, delegation };
  }
  if (parts.length === 4 && kind === 'share' && isUserName(first) && infix !== undefined && last !== undefined)
    return isName(infix) && isName(last) ? { kind, user: first, leaf: infix, agent: last } : undefined;
  if (parts.length !== 4 || kind !== 'leaf' || infix !== 'agent' || last === undefined) return undefined;
  return isName(first) && isName(last) ? { kind: 'agent', leaf: first, agent: last } : undefined;
}

/** Returns the SPIFFE URI of an identity. Throws a RangeError if any component is invalid. */
export function identityUri(identity: Identity, domain: string): string {
  if (!isDomain(domain)) throw new RangeError(`domain ${quoteAscii(domain, MAX_QUOTED)} is not a lower-case DNS name`);
  switch (identity.kind) {
    case 'agent':
      return `spiffe://${domain}/leaf/${validateName('leaf', identity.leaf)}/agent/${validateName('agent', identity.agent)}`;
    case 'proxy':
      if (isName(identity.proxy) && !isProxyName(identity.proxy))
        throw new RangeError(`proxy ${quoteAscii(identity.proxy, MAX_QUOTED)} is a reserved name`);
      return `spiffe://${domain}/proxy/${validateName('proxy', identity.proxy)}`;
    case 'registry':
      return `spiffe://${domain}/registry/${validateName('registry', identity.registry)}`;
    case 'user':
    case 'delegate':
    case 'share':
      if (!isUserName(identity.user)) {
        throw new RangeError(`user ${quoteAscii(identity.user, MAX_QUOTED)} is not a valid name: ${USER_NAME_RULE}`);
      }
      if (identity.kind === 'share')
        return `spiffe://${domain}/share/${identity.user}/${validateName('leaf', identity.leaf)}/${validateName('agent', identity.agent)}`;
      return `spiffe://${domain}/${identity.kind}/${identity.user}${identity.delegation ? `/${encodeDelegation(identity.delegation)}` : ''}`;
  }
}

/** Names the holder of a certificate in the audit log, such as `user/alice`. A delegated login or a share acts as its user. */
export function formatActor(identity: Identity | IdentityProblem, domain: string): string {
  if (isLogin(identity) || identity.kind === 'share') return `user/${identity.user}`;
  return identity.kind === 'problem' ? 'anonymous' : identityUri(identity, domain).slice(`spiffe://${domain}/`.length);
}

/** Formats an identity for logs and messages, such as `agent berlin/a1`. */
export function describeIdentity(identity: Identity): string {
  switch (identity.kind) {
    case 'agent':
      return `agent ${identity.leaf}/${identity.agent}`;
    case 'proxy':
      return `proxy ${identity.proxy}`;
    case 'registry':
      return `registry ${identity.registry}`;
    case 'user':
      return `user ${identity.user}`;
    case 'delegate':
      return `the delegated login ${identity.delegation.name} of ${identity.user}`;
    case 'share':
      return `a share of ${identity.user}`;
  }
}

function validateName(what: string, name: string): string {
  if (isName(name)) return name;
  throw new RangeError(
    `${what} ${quoteAscii(name, MAX_QUOTED)} is not a valid name: use 1 to 63 characters of a-z, 0-9 and "-", not starting or ending with "-"`,
  );
}

function problem(detail: string): IdentityProblem {
  return { kind: 'problem', detail };
}
