/** Checks a request for a share against the policy, and derives the share's host name and site. */
import { hash } from 'node:crypto';
import { isName, quoteAscii } from '@xylem/base';
import { RegistryRequestError, invalidError } from '@xylem/operations/errors';
import {
  SHARE_NODE,
  SHARE_SITE_PREFIX,
  formatSubject,
  listShareWays,
  listSharingDomains,
  parseRuleSubject,
} from '@xylem/policy';
import type { Policy, SharingWay } from '@xylem/policy';
import type { user as wire } from '@xylem/wire/admin';
import type { ShareRecord } from '../../store/records/share-record.ts';

interface ShareOwner {
  readonly user: string;
  /** Distinguishes the user from earlier and later users of the same name. */
  readonly id: string;
  readonly groups: readonly string[];
}

export type WantedShare = Omit<ShareRecord, 'startedAtMs' | 'renewedAtMs' | 'loginAtMs' | 'ended'>;

/** With two hyphens, the three parts of a host name's first label fill its 63 characters. */
const MAX_NAME_LENGTH = 32;
const MAX_USER_LENGTH = 21;
const TAG_LENGTH = 8;
const MAX_AUDIENCE = 32;
const BASE32 = 'abcdefghijklmnopqrstuvwxyz234567';
const WAYS: Readonly<Record<SharingWay, string>> = { users: 'with other users', key: 'by key', public: 'publicly' };

/** Throws a RegistryRequestError if the request is invalid, or if the policy does not allow it. */
export function readShareRequest(request: wire.StartShareRequest, owner: ShareOwner, policy: Policy): WantedShare {
  const { port, keyHash, isPublic, runId } = request;
  const name = request.name.toLowerCase() || String(port);
  if (port < 1 || port > 65_535) throw invalidError(`invalid port ${port}`, 'use a port from 1 to 65535');
  // Browsers decode a label that starts with `xn--`, so it could look like another user's.
  if (!isName(name) || name.length > MAX_NAME_LENGTH || name.includes('--'))
    throw invalidError(
      `invalid share name ${quoteAscii(request.name)}`,
      `use up to ${MAX_NAME_LENGTH} letters, digits and single hyphens between them`,
    );
  if (keyHash !== undefined && !/^[0-9a-f]{64}$/.test(keyHash))
    throw invalidError('invalid keyHash', "send the key's SHA-256 in lower-case hex");
  if (!/^[\w-]{16,64}$/.test(runId))
    throw invalidError('invalid runId', 'send 16 to 64 random letters, digits, hyphens or underscores');
  const access = { audience: readAudience(request.audience), keyHash, isPublic };
  const domain = chooseDomain(policy, owner, request.domain.toLowerCase(), listShareWays(access));
  const [host, run] = [`${name}-${formatOwner(owner)}.${domain}`, hashRunId(runId)];
  const leaf = SHARE_SITE_PREFIX + hash('sha256', JSON.stringify([owner.id, run, host, port, access])).slice(0, 32);
  return { host, target: { leaf, node: SHARE_NODE, port }, user: owner.user, ...access, run };
}

export function hashRunId(runId: string): string {
  return hash('sha256', runId, 'base64url');
}

function readAudience(texts: readonly string[]): string[] {
  if (texts.length > MAX_AUDIENCE)
    throw invalidError(`a share can name at most ${MAX_AUDIENCE} users and groups`, 'name a group instead');
  const subjects = texts.map((text) => {
    const read = parseRuleSubject(text);
    if (read.ok && read.value !== undefined) return formatSubject(read.value);
    throw invalidError(read.ok ? 'anonymous is not a user; make the share public instead' : read.why, '');
  });
  return [...new Set(subjects)];
}

/** Returns the part of a host name that belongs to one user, such as `alice-k3j5x2ab`. */
function formatOwner({ user, id }: ShareOwner): string {
  const words = user.replace(/@.*/, '').match(/[a-z0-9]+/g) ?? ['user'];
  const digest = hash('sha256', JSON.stringify([id, user]), 'buffer').subarray(0, TAG_LENGTH);
  const tag = Array.from(digest, (byte) => BASE32[byte % BASE32.length]).join('');
  return `${words.join('-').slice(0, MAX_USER_LENGTH).replace(/-$/, '')}-${tag}`;
}

function chooseDomain(
  policy: Policy,
  { user, groups }: ShareOwner,
  asked: string,
  ways: readonly SharingWay[],
): string {
  const listDomains = (needed: readonly SharingWay[]): readonly string[] =>
    listSharingDomains(policy, user, groups, needed);
  const isAsked = (domain: string): boolean => asked === '' || domain === asked;
  const chosen = listDomains(ways).find(isAsked);
  if (chosen !== undefined) return chosen;
  const [own, options] = [listDomains([]), { reason: 'share-not-allowed' }];
  const domain = own.find(isAsked);
  if (domain === undefined && own.length > 0) {
    const message = `the policy does not let you share under ${quoteAscii(asked)}`;
    throw new RegistryRequestError('denied', message, `choose one of these domains: ${own.join(', ')}`, options);
  }
  const missing = domain === undefined ? [] : ways.filter((way) => !listDomains([way]).includes(domain));
  const lines = [
    // A second `sharing` key would make the policy invalid.
    policy.sharing?.length
      ? 'ask an administrator to add these lines under "sharing" in the policy:'
      : 'ask an administrator to add these lines to the policy:\nsharing:',
    `  - allow: [${JSON.stringify(formatSubject({ kind: 'user', user }))}]`,
    `    domain: ${domain ?? policy.sharing?.[0]?.domain ?? 'share.example  # every name under it must lead to this server'}`,
    ...(ways.length === 0 ? [] : [`    ways: [${ways.join(', ')}]`]),
  ];
  const what = missing.map((way) => WAYS[way]).join(' or ') || 'a port';
  throw new RegistryRequestError('denied', `the policy does not let you share ${what}`, lines.join('\n'), options);
}
