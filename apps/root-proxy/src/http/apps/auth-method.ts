/** Decides whether a request is public, needs a key or needs a sign-in. */
import type { IncomingHttpHeaders } from 'node:http';
import { isFromSources } from '@xylem/api';
import type { PublishedDial } from '@xylem/proxy/auth/authorizer';
import type { registry } from '@xylem/wire/registry';
import { findCertificateKey, hasKeyHeader } from '../../published/keys.ts';
import { isNavigation } from './fetch-metadata.ts';
import { readAppCookie } from './form-posts.ts';
import { isWithinPrefix, presentsKey } from './key-authenticator.ts';
import type { AppRequest } from './types.ts';

type Request = Omit<AppRequest, 'authMethod' | 'authority'>;

interface PublicEntry {
  readonly published: PublishedDial;
  /** Undefined for a published host. */
  readonly key?: registry.PublicationKey;
}

export function chooseAuthMethod(request: Request): AppRequest['authMethod'] {
  const [first] = request.publications;
  if (first?.at === request.host) return first.keys === undefined ? 'public' : 'key';
  if (hasAccessToken(request.exchange.headers)) return 'sign-in';
  if (findPublicEntry(request) !== undefined) return 'public';
  return presentsKey(request) || usesCertificate(request) ? 'key' : 'sign-in';
}

/** Returns the publication under which this client needs no credentials. The caller checks a host's own sources. */
export function findPublicEntry({
  publications,
  verifiedAddress,
}: Pick<Request, 'publications' | 'verifiedAddress'>): PublicEntry | undefined {
  for (const published of publications) {
    if (published.keys === undefined) return { published };
    const key = published.keys.find(
      ({ isPublic, sources }) => isPublic === true && isFromSources(sources, verifiedAddress),
    );
    if (key !== undefined) return { published, key };
  }
  return undefined;
}

/** Reports whether a public request would be refused from another address. No shared cache may keep its response. */
export function dependsOnSource(request: Pick<Request, 'publications' | 'verifiedAddress'>): boolean {
  const { published, key } = findPublicEntry(request) ?? {};
  return published?.sources !== undefined || (key?.sources.length ?? 0) > 0;
}

export function hasCredentials(request: Request): boolean {
  return hasHeaderCredentials(request.exchange.headers) || readAppCookie(request) !== '';
}

export function hasHeaderCredentials(headers: IncomingHttpHeaders): boolean {
  return hasAccessToken(headers) || hasKeyHeader(headers);
}

function hasAccessToken(headers: IncomingHttpHeaders): boolean {
  return headers['xylem-authorization'] !== undefined;
}

/** A browser sends its certificate by itself, so a sign-in takes precedence, and is offered where the key is useless. */
function usesCertificate(request: Request): boolean {
  const { publications, certificate, exchange, path, verifiedAddress } = request;
  const [key] = publications.flatMap((published) => findCertificateKey(published, certificate) ?? []);
  if (key === undefined || hasCredentials(request) || 'proxy-authorization' in exchange.headers) return false;
  const isUsable =
    key.expiresAtMs > Date.now() &&
    isFromSources(key.sources, verifiedAddress) &&
    isWithinPrefix(path.replace(/\?.*/, ''), key.pathPrefix ?? '/');
  return isUsable || !isNavigation(exchange);
}
