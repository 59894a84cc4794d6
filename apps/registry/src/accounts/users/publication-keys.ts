/** The keys of a user's published hosts. */
import { isUnambiguousPath, generatePublicationKey, PUBLIC_KEY_NAME, hashPublicationKey } from '@xylem/api';
import type { NewPublicationKey } from '@xylem/api';
import { formatTarget, isName, parsePort, suggest } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { formatExpiry } from '@xylem/policy';
import * as z from 'zod';
import { MAX_PUBLISHED, hasPublicationEnded } from '../../store/records/user-record.ts';
import type { PublicationRecord } from '../../store/records/user-record.ts';
import { parseSources, withSources } from './publication-sources.ts';

type PublicationKey = NonNullable<PublicationRecord['keys']>[number];

const DAY_SECONDS = 86_400;
const DEFAULT_DAYS = 90;
const MAX_DAYS = 366;
const MAX_KEYS_PER_USER = 100;
const NEVER_MS = Date.UTC(9999, 0, 1);

/** Returns the end of a lifetime that starts now, in whole seconds. Throws a RegistryRequestError if it is too long. */
export function findEndMs(what: string, ttlSeconds: number): number {
  if (ttlSeconds > MAX_DAYS * DAY_SECONDS)
    throw new RegistryRequestError('invalid', `${what} lasts at most ${MAX_DAYS}d`);
  return (Math.ceil(Date.now() / 1_000) + ttlSeconds) * 1_000;
}

/** Throws a RegistryRequestError if the request is invalid. */
export function createPublicationKey(
  at: string,
  { name, ttlSeconds, pathPrefix, sources, publicKeyHash, isPublic = false }: NewPublicationKey,
): { readonly secret: string | undefined; readonly record: PublicationKey } {
  assertSupportsKeys(at);
  if (!isName(name))
    throw new RegistryRequestError(
      'invalid',
      `invalid key name ${JSON.stringify(name)}; use up to 63 characters of a-z, 0-9 and -`,
    );
  const expiresAtMs = findEndMs('a key', ttlSeconds || DEFAULT_DAYS * DAY_SECONDS);
  if (pathPrefix !== undefined && !isUnambiguousPath(pathPrefix))
    throw new RegistryRequestError(
      'invalid',
      `invalid path prefix ${JSON.stringify(pathPrefix)}; write it as in a URL, such as /api/hooks, without a query, dot segments or encoded separators`,
    );
  if (publicKeyHash !== undefined && !/^[0-9a-f]{64}$/.test(publicKeyHash))
    throw new RegistryRequestError('invalid', 'invalid public key hash; write the SHA-256 in lower-case hex');
  if (isPublic && (ttlSeconds !== 0 || (pathPrefix ?? publicKeyHash) !== undefined))
    throw new RegistryRequestError(
      'invalid',
      'a public app has no lifetime, path or certificate; create a key instead',
    );
  const secret = generatePublicationKey();
  const record: PublicationKey = {
    name,
    hash: publicKeyHash ?? hashPublicationKey(secret),
    sinceMs: Date.now(),
    expiresAtMs: isPublic ? NEVER_MS : expiresAtMs,
    ...(pathPrefix !== undefined && { pathPrefix }),
    ...(publicKeyHash !== undefined && { isCertificate: true }),
    ...(isPublic && { isPublic }),
  };
  return {
    secret: isPublic || publicKeyHash !== undefined ? undefined : secret,
    record: withSources(record, sources && parseSources(sources)),
  };
}

/**
 * Returns the name under which an app lists a new key. The name `public` is reserved for the entry that makes the app
 * public, which gets a number if a stored key has that name. Throws a RegistryRequestError.
 */
export function nameAppKey(
  host: string,
  { name, isPublic }: Pick<PublicationKey, 'name' | 'isPublic'>,
  taken: readonly string[],
): string {
  if (name !== PUBLIC_KEY_NAME) {
    if (!taken.includes(name)) return name;
    throw new RegistryRequestError(
      'exists',
      `${host} already has the key ${name}`,
      suggest(
        'unshare-app',
        `${host} ${name}`,
        'choose another name, or',
        `choose another --name, or revoke it: xylem apps unshare ${host} ${name}`,
      ),
    );
  }
  if (isPublic !== true)
    throw new RegistryRequestError(
      'invalid',
      `a key cannot be named ${name}, because that name stands for an app that is open to anyone`,
      'choose another name (--name on the command line)',
    );
  let free = name;
  for (let number = 2; taken.includes(free); number += 1) free = `${name}-${number}`;
  return free;
}

export function assertSupportsKeys(at: string): void {
  if (at === '' || parsePort(at) !== undefined)
    throw new RegistryRequestError(
      'invalid',
      'a port cannot have keys; publish under a host name, such as hooks.apps.example',
    );
}

export function assertSupportsPassthrough(at: string, hasKeys: boolean): void {
  if (hasKeys)
    throw new RegistryRequestError(
      'invalid',
      'with passthrough, the server sees no request and cannot check a key; let the node check a client certificate instead',
    );
  if (at === '' || parsePort(at) !== undefined)
    throw new RegistryRequestError(
      'invalid',
      'passthrough needs a host name, such as vault.example.com; a published port is never decrypted',
    );
}

/**
 * Adds a publication. If its host already requires a key, only the new keys are added: replacing the publication could
 * make it public, or make its keys valid for another target. The earlier sources stay unless `wanted` has a list,
 * which is empty to remove the limit. The earlier end stays unless `wanted` has one. Throws a RegistryRequestError.
 */
export function addPublication(own: readonly PublicationRecord[], wanted: PublicationRecord): PublicationRecord[] {
  const earlier = own.find((each) => each.at === wanted.at && !hasPublicationEnded(each, Date.now()));
  if (earlier?.passthrough === true && wanted.passthrough !== true)
    throw new RegistryRequestError(
      'exists',
      `${wanted.at} is already published with TLS passthrough; add --passthrough to keep that; to let the server decrypt the traffic instead, first run: xylem publish rm ${wanted.at}`,
    );
  const merged = earlier?.keys === undefined ? wanted : addKeys(earlier, wanted);
  const untilMs = wanted.untilMs ?? earlier?.untilMs;
  const added = withSources({ ...merged, ...(untilMs && { untilMs }) }, wanted.sources ?? earlier?.sources);
  const all = [...own.filter(({ at }) => at !== wanted.at), added];
  if (all.length > MAX_PUBLISHED) {
    const problem = `you have already published ${MAX_PUBLISHED} ports and host names, which is the limit`;
    throw new RegistryRequestError('invalid', problem, 'remove one with: xylem publish rm');
  }
  if (all.flatMap(({ keys = [] }) => keys).length > MAX_KEYS_PER_USER)
    throw new RegistryRequestError(
      'invalid',
      `a user can have at most ${MAX_KEYS_PER_USER} keys; revoke one with: xylem publish rm <host> --key <name>`,
    );
  return all;
}

function addKeys(earlier: PublicationRecord, { at, keys, ...target }: PublicationRecord): PublicationRecord {
  const to = formatTarget(earlier);
  const changesOnlyLimits =
    keys === undefined && (target.sources ?? target.untilMs) !== undefined && target.passthrough !== true;
  if (changesOnlyLimits && formatTarget(target) === to) return earlier;
  if (keys === undefined || formatTarget(target) !== to)
    throw new RegistryRequestError(
      'exists',
      `${at} leads to ${to} and needs a key; to change its target or remove the key requirement, first run: xylem publish rm ${at}`,
    );
  const replacesPublic = keys.some(({ isPublic }) => isPublic);
  const kept = (earlier.keys ?? []).filter(
    ({ expiresAtMs, isPublic }) => expiresAtMs > Date.now() && !(isPublic === true && replacesPublic),
  );
  const taken = kept.find(({ name, hash }) => keys.some((key) => key.name === name || key.hash === hash))?.name;
  if (taken === undefined) return { ...earlier, keys: [...kept, ...keys] };
  throw new RegistryRequestError(
    'exists',
    `${at} already has the key ${taken}; choose another name, or revoke it: xylem publish rm ${at} --key ${taken}`,
  );
}

/** The `change` of the event `user.published`. */
export const keyChange = z.object({ revokedKeys: z.array(z.string()), isLimited: z.boolean().optional() });

/** Describes a change for the audit log. `keysOnly` tells a restore that the publication itself stays. */
export function describeKeyChange(
  before: PublicationRecord | undefined,
  after: PublicationRecord | undefined,
): { readonly details: Readonly<Record<string, string | boolean>>; readonly change: z.output<typeof keyChange> } {
  const subtract = (all: readonly PublicationKey[] = [], some: readonly PublicationKey[] = []): string[] =>
    all.flatMap(({ name, hash }) => (some.some((key) => key.hash === hash) ? [] : name));
  const revokedKeys = subtract(before?.keys, after?.keys);
  const added = after?.keys?.find(({ hash }) => before?.keys?.some((key) => key.hash === hash) !== true);
  const details = {
    addedKeys: subtract(after?.keys, before?.keys).join(' '),
    revokedKeys: revokedKeys.join(' '),
    keysOnly: before?.keys !== undefined && before.sinceMs === after?.sinceMs && hasSameLimits(before, after),
    sources: after?.sources?.join(' ') ?? '',
    until: after?.untilMs === undefined ? '' : formatExpiry(after.untilMs),
    keySources: added?.sources?.join(' ') ?? '',
    isCertificate: added?.isCertificate === true,
    isPublic: added?.isPublic === true,
  };
  const change = { revokedKeys, ...(after?.sources && { isLimited: true }) };
  return { details: Object.fromEntries(Object.entries(details).filter(([, value]) => value)), change };
}

function hasSameLimits(before: PublicationRecord, after: PublicationRecord): boolean {
  return before.sources?.join() === after.sources?.join() && before.untilMs === after.untilMs;
}
