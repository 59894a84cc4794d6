import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { decodeDistributedPolicy, encodeDistributedPolicy, POLICY_LIMITS } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import * as z from 'zod';
import { isDomain, isUserName } from '../certificates/identity.ts';
import { isName } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type {
  AccessToken,
  AddressStatement,
  LeafPolicy,
  LeafPolicyForm,
  MembershipStatement,
  MfaStatement,
  PlacementStatement,
  RevocationList,
  SessionStatement,
  SiteProxiesStatement,
} from './types.ts';
import { upgradeOrderSchema } from './upgrade-order.ts';

/** The issue and expiry times of a statement, in Unix seconds (RFC 7519, 4.1). */
export interface StatementTimes {
  readonly iat: number;
  readonly exp: number;
}

/** A P-256 public key takes 124 characters in base64. */
const MAX_KEY_CHARACTERS = 256;
/** Long enough for a node name, a leaf cluster name and a port. */
const MAX_TARGET_CHARACTERS = 230;
const MS_PER_SECOND = 1_000;
const MAX_UINT64 = 2n ** 64n - 1n;
const seconds = z.int().min(0).max(1e11);
const version = z.int().min(0);
const text = z.string().min(1).max(128);
const uint64 = z
  .string()
  .regex(/^(?:0|[1-9][0-9]{0,19})$/)
  .transform(BigInt)
  .refine((value) => value <= MAX_UINT64);
const prefixed = (prefix: string, isValid: (rest: string) => boolean) =>
  z
    .string()
    .refine((value) => value.startsWith(prefix) && isValid(value.slice(prefix.length)))
    .transform((value) => value.slice(prefix.length));
const audience = prefixed('leaf/', isName);
const timed = { iat: seconds, exp: seconds };

const membershipClaims = z
  .strictObject({
    ...timed,
    revision: uint64,
    sha256: z.string().regex(/^[0-9a-f]{64}$/),
  })
  .transform((claims) => ({
    frame: pickTimes(claims),
    content: { revision: claims.revision, sha256: claims.sha256 } satisfies MembershipStatement,
  }));

const placementClaims = z
  .object({ ...timed, revision: uint64, tunnels: z.number().int().min(1), zones: z.array(z.number().int()) })
  .transform(({ revision, tunnels, zones, ...times }) => ({
    frame: pickTimes(times),
    content: { revision, tunnels, zones } satisfies PlacementStatement,
  }));

const siteProxy = z.object({
  id: z.string(),
  incarnation: uint64,
  state: z.enum(['ready', 'draining']),
  address: z.string(),
});
const siteProxiesClaims = z
  .object({ ...timed, site: z.string(), revision: uint64, proxies: z.array(siteProxy) })
  .transform(({ iat, exp, ...content }) => ({ frame: { iat, exp }, content: content satisfies SiteProxiesStatement }));

const addressClaims = z
  .object({ ...timed, revision: version, current: z.array(z.string()), earlier: z.array(z.string()) })
  .transform(({ iat, exp, ...content }) => ({ frame: { iat, exp }, content: content satisfies AddressStatement }));

/** A deflated, base64-encoded string. Policies are repetitive and compress to about a third. */
const packed = z.base64().transform((value, context): string => {
  try {
    const options = { maxOutputLength: 2 * POLICY_LIMITS.bytes };
    return inflateRawSync(Buffer.from(value, 'base64'), options).toString('utf8');
  } catch {
    context.addIssue({ code: 'custom', message: 'invalid deflate data' });
    return z.NEVER;
  }
});

const leafPolicyFrame = z.strictObject({
  ...timed,
  aud: audience,
  rev: uint64,
  pol: version,
  revoked: z.array(z.tuple([z.string(), z.int().min(0)])),
});

const revocationClaims = leafPolicyFrame.omit({ aud: true, pol: true }).transform((claims) => ({
  frame: pickTimes(claims),
  content: { revision: claims.rev, revoked: new Map(claims.revoked) } satisfies RevocationList,
}));

const distributedPolicy = packed.transform((json, context): Policy => {
  const policy = decodeDistributedPolicy(json);
  if (policy !== undefined) return policy;
  context.addIssue({ code: 'custom', message: 'invalid policy' });
  return z.NEVER;
});

const policyClaims = leafPolicyFrame.extend({ rules: distributedPolicy }).transform((claims) => ({
  frame: pickTimes(claims),
  content: {
    leaf: claims.aud,
    revision: claims.rev,
    policyVersion: claims.pol,
    policy: claims.rules,
    revoked: new Map(claims.revoked),
  } satisfies LeafPolicy,
}));

/**
 * The `policy` claim of the `legacy` form. It denies every dial, but lets the agent become ready and take an upgrade.
 * Such an agent accepts only this spelling and order of keys.
 */
const LEGACY_POLICY = '{"admins":[],"cutOpenConnections":true,"groups":{},"rules":[]}';

const accessClaims = z
  .strictObject({
    ...timed,
    sub: prefixed('user/', isUserName),
    aud: z.string().refine(isDomain),
    jti: text,
    by: z.literal('ssh-key').optional(),
  })
  .transform((claims) => ({
    frame: pickTimes(claims),
    content: {
      user: claims.sub,
      domain: claims.aud,
      login: claims.jti,
      ...(claims.by === undefined ? {} : { by: claims.by }),
    } satisfies AccessToken,
  }));

const sessionClaims = z
  .strictObject({
    ...timed,
    sub: prefixed('user/', isUserName),
    aud: prefixed('proxy/', isName),
    jti: text,
    auth_time: seconds,
    key: z.base64().max(MAX_KEY_CHARACTERS),
    only: z.string().max(MAX_TARGET_CHARACTERS).optional(),
  })
  .transform((claims) => ({
    frame: pickTimes(claims),
    content: {
      user: claims.sub,
      proxy: claims.aud,
      login: claims.jti,
      loginAtMs: claims.auth_time * MS_PER_SECOND,
      key: Buffer.from(claims.key, 'base64'),
      ...(claims.only === undefined ? {} : { only: claims.only }),
    } satisfies SessionStatement,
  }));

const mfaClaims = z
  .strictObject({ ...timed, sub: prefixed('user/', isUserName), jti: text, key: text, verified_ms: z.int().min(0) })
  .transform((claims) => ({
    frame: pickTimes(claims),
    content: {
      user: claims.sub,
      login: claims.jti,
      key: claims.key,
      verifiedAtMs: claims.verified_ms,
    } satisfies MfaStatement,
  }));

const upgradeClaims = upgradeOrderSchema
  .extend(timed)
  .transform(({ iat, exp, ...content }) => ({ frame: { iat, exp }, content }));

/**
 * Schemas that parse JWT claims into statement content. A missing or malformed claim is an error. Unknown claims are
 * ignored by `placement`, `addresses` and `siteProxies`, and rejected by the other schemas.
 */
export const CLAIM_SCHEMAS = {
  membership: membershipClaims,
  placement: placementClaims,
  addresses: addressClaims,
  siteProxies: siteProxiesClaims,
  access: accessClaims,
  policy: policyClaims,
  revocations: revocationClaims,
  session: sessionClaims,
  mfa: mfaClaims,
  upgrade: upgradeClaims,
} as const;

/** Functions that convert statement content to JWT claims. */
export const CLAIM_ENCODERS = {
  membership: ({ revision, sha256 }: MembershipStatement) => ({
    revision: revision.toString(),
    sha256,
  }),
  placement: ({ revision, tunnels, zones }: PlacementStatement) => ({ revision: revision.toString(), tunnels, zones }),
  siteProxies: ({ site, revision, proxies }: SiteProxiesStatement) => ({
    site,
    revision: revision.toString(),
    proxies: proxies.map(({ id, incarnation, state, address }) => ({
      id,
      incarnation: `${incarnation}`,
      state,
      address,
    })),
  }),
  policy: ({ leaf, revision, policyVersion, policy, revoked }: LeafPolicy, form: LeafPolicyForm) => ({
    aud: `leaf/${leaf}`,
    rev: revision.toString(),
    pol: policyVersion,
    ...(form === 'legacy' ? { policy: pack(LEGACY_POLICY) } : { rules: pack(encodeDistributedPolicy(policy)) }),
    revoked: [...revoked],
  }),
  revocations: ({ revision, revoked }: RevocationList) => ({ rev: revision.toString(), revoked: [...revoked] }),
  session: ({ user, proxy, login, loginAtMs, key, only }: SessionStatement) => ({
    sub: `user/${user}`,
    aud: `proxy/${proxy}`,
    jti: login,
    auth_time: Math.floor(loginAtMs / MS_PER_SECOND),
    key: key.toString('base64'),
    only,
  }),
  mfa: ({ user, login, key, verifiedAtMs }: MfaStatement) => ({
    sub: `user/${user}`,
    jti: login,
    key,
    verified_ms: verifiedAtMs,
  }),
  access: ({ user, domain, login, by }: AccessToken) => ({ sub: `user/${user}`, aud: domain, jti: login, by }),
} as const;

/** Most sites of a large fleet have the same rules, and compressing them takes as long as signing a statement. */
const packedRules = new BoundedMap<string, string>(16);

function pack(json: string): string {
  const compressed = packedRules.get(json) ?? deflateRawSync(json).toString('base64');
  packedRules.set(json, compressed);
  return compressed;
}

function pickTimes({ iat, exp }: StatementTimes): StatementTimes {
  return { iat, exp };
}
