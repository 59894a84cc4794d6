/** The forms in which the `sharing` key and running shares are written and distributed. */
import { quoteAscii } from '@xylem/base';
import * as z from 'zod';
import type { Share, SharingEntry } from '../rules/types.ts';
import { formatSubject, parseHostName, parseRuleSubject } from './grammar.ts';
import type { PolicyParseResult } from './grammar.ts';

/** Leaves room for a label of 63 characters and a dot in a host name of 253. */
const MAX_DOMAIN_LENGTH = 189;

export function parseShareDomain(text: string): PolicyParseResult<string> {
  const domain = parseHostName(text);
  if (domain.ok && text.length <= MAX_DOMAIN_LENGTH && !text.includes('*')) return domain;
  const remedy = `write a DNS name of at most ${MAX_DOMAIN_LENGTH} characters without * or a port, such as share.example`;
  return { ok: false, why: `invalid domain ${quoteAscii(text)}; ${remedy}` };
}

/** A share as in `Share` of registry.proto. */
export const encodedShareSchema = z.object({
  host: z.string(),
  target: z.object({ leaf: z.string(), node: z.string(), port: z.int() }).optional(),
  user: z.string(),
  audience: z.array(z.string()),
  keyHash: z.string().optional(),
  isPublic: z.boolean(),
});
type EncodedShare = z.output<typeof encodedShareSchema>;

export function encodeShare({ host, leaf, node, port, user, audience, keyHash, isPublic }: Share): EncodedShare {
  return { host, target: { leaf, node, port }, user, audience: audience.map(formatSubject), keyHash, isPublic };
}

/** Returns the shares by site, for `Policy.shares`. A subject that cannot be read admits nobody. */
export function decodeShares(encoded: readonly EncodedShare[]): ReadonlyMap<string, Share> {
  return new Map(
    encoded.flatMap(({ host, target, user, audience: texts, keyHash, isPublic }) => {
      if (target === undefined) return [];
      const { leaf, node, port } = target;
      const audience = texts.map(parseRuleSubject).flatMap((read) => (read.ok && read.value ? read.value : []));
      return [[leaf, { host, leaf, node, port, user, audience, keyHash, isPublic }] as const];
    }),
  );
}

/** Returns an entry of `sharing` with the keys of the policy document. */
export function encodeSharingEntry({ subjects, domain, ways }: SharingEntry): object {
  return { allow: subjects.map(formatSubject), domain, ways };
}
