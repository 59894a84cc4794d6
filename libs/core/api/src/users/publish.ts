import { hash, randomBytes } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { containsSubnet, parseNetworkPattern, parseSubnet } from '@xylem/base';
import * as z from 'zod';
import { sendSignedRequest, tryUntilSent } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';
import { readIdentityDirectory } from '@xylem/pki';

export const PUBLISH_PATH = '/v1/publish';

/** Returns the login ID used for connections to the service published at `at`. */
export function publicationLoginId(at: string): string {
  return `published ${at}`;
}

/** Prefix of every access key for a published host. It distinguishes these keys from the app's own credentials. */
export const PUBLICATION_KEY_PREFIX = 'xylem_pk_';
/** The path of a share link. The key goes in the URL fragment, which browsers do not send to the server. */
export const SHARE_LINK_PATH = '/.xylem/key';

export function generatePublicationKey(): string {
  return `${PUBLICATION_KEY_PREFIX}${randomBytes(32).toString('hex')}`;
}

/** A key has 256 random bits, so a fast hash is enough. */
export function hashPublicationKey(secret: string): string {
  return hash('sha256', secret);
}

/**
 * Whether all web servers interpret the path literally. Some servers resolve dot segments or decode separators twice.
 */
export function isUnambiguousPath(path: string): boolean {
  return (
    /^\/[!-~]*$/.test(path) && !/[\\;#?]|\/\/|\/\.(?:\.|\/|$)|%(?:[01].|2[5ef]|3b|5c|c[01]|(?![\da-f]{2}))/i.test(path)
  );
}

/** The name under which `xylem apps set --public` lists its entry among an app's keys. */
export const PUBLIC_KEY_NAME = 'public';
/** Stands for no limit in a list of sources. */
const ANY_SOURCE = 'any';
const MAX_SOURCES = 16;

/** Identifies a client certificate by its public key. */
export function hashPublicKey(key: KeyObject): string {
  return hash('sha256', key.export({ type: 'spki', format: 'der' }));
}

/** Returns the networks in canonical form, which are none for `any`, or else what is wrong with the list. */
export function parseSourceList(texts: readonly string[]): string[] | { readonly problem: string } {
  if (texts.length === 1 && texts[0] === ANY_SOURCE) return [];
  const noLimit = `or only ${ANY_SOURCE} for no limit`;
  if (texts.length === 0 || texts.length > MAX_SOURCES)
    return { problem: `list 1 to ${MAX_SOURCES} sources, ${noLimit}` };
  const networks = new Set<string>();
  for (const text of texts) {
    const parsed = parseSubnet(text) && parseNetworkPattern(text);
    if (parsed?.ok !== true) {
      const remedy = parsed?.problem ?? `write one IP address or network, such as 203.0.113.0/24, ${noLimit}`;
      return { problem: `invalid source ${JSON.stringify(text)}: ${remedy}` };
    }
    networks.add(parsed.pattern);
  }
  return [...networks].sort();
}

/** Reports whether a client's IP address is in one of the networks. An empty list is no limit. */
export function isFromSources(sources: readonly string[] | undefined, address: string | undefined): boolean {
  if (sources === undefined || sources.length === 0) return true;
  const client = parseSubnet(address ?? '');
  return sources.map(parseSubnet).some((network) => network && client && containsSubnet(network, client));
}

const sourceList = z.array(z.string().max(100)).min(1).max(100).optional();

const newKey = z.strictObject({
  name: z.string().max(100),
  ttlSeconds: z.int().min(0),
  pathPrefix: z.string().max(200).optional(),
  sources: sourceList,
  /** Makes the key a client certificate; see `hashPublicKey`. */
  publicKeyHash: z.string().max(100).optional(),
  /** Makes an app public. No secret is created. */
  isPublic: z.boolean().optional(),
});
export type NewPublicationKey = z.output<typeof newKey>;

/**
 * A request to publish a service, unpublish a service, or list the published services. The client signs the request's
 * JSON encoding.
 */
export const publishRequestSchema = z.union([
  /**
   * `at` is `25565`, `5353/udp`, `demo.apps.example`, or empty to pick a free port. `to` is the target to publish, or
   * empty to create a key for the app whose host name is `at`.
   */
  z.strictObject({
    at: z.string().max(100),
    to: z.string().max(200),
    key: newKey.optional(),
    passthrough: z.boolean().optional(),
    /** If absent, an existing publication keeps its limit. */
    sources: sourceList,
    /** The lifetime of the publication itself. If absent, an existing publication keeps its end. */
    ttlSeconds: z.int().min(1).optional(),
  }),
  /** With `key`, only the key of that name is revoked. */
  z.strictObject({ remove: z.string().max(100), key: z.string().max(100).optional() }),
  z.strictObject({}),
]);
export type PublishRequest = z.output<typeof publishRequestSchema>;

const line = z.string().regex(/^[\x20-\x7e]{0,300}$/);
const listedKey = z.object({
  name: line,
  expiresAt: line,
  pathPrefix: line.optional(),
  sources: z.array(line).optional(),
  isCertificate: z.boolean().optional(),
  isPublic: z.boolean().optional(),
});
const responseSchema = z.object({
  /** Public host name of the root cluster, or empty if none is configured. */
  root: line,
  /** Where the service was published. Empty for other requests. */
  at: line,
  /** The user's published services. Administrators get those of all users. */
  published: z.array(
    z.object({
      at: line,
      to: line,
      user: line,
      keys: z.array(listedKey).optional(),
      sources: z.array(line).optional(),
      passthrough: z.boolean().optional(),
      isApp: z.boolean().optional(),
      isSuspended: z.boolean().optional(),
      expiresAt: line.optional(),
      /** It can quote the CA, so escape it for display. */
      certificateProblem: z.string().optional(),
    }),
  ),
  /** The new key, if one was requested. */
  secret: line.optional(),
});
export type PublishResponse = z.output<typeof responseSchema>;

/**
 * Sends a publish request, signed with the login in `directory`. Rejects with an EnrolmentError, or with a KeyFileError
 * if the user is not logged in.
 */
export async function sendPublishRequest(
  directory: string,
  request: PublishRequest,
  proxyFor: HttpProxyResolver = () => undefined,
): Promise<PublishResponse> {
  return sendSignedRequest(
    readIdentityDirectory(directory),
    PUBLISH_PATH,
    JSON.stringify(request),
    responseSchema,
    proxyFor,
    tryUntilSent,
  );
}
