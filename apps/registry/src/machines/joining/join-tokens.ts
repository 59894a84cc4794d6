import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import type { Labels } from '@xylem/policy/labels';
import {
  TOKENS_PREFIX,
  decodeIdentity,
  decodeToken,
  encodeRecord,
  findBoundSite,
  identityKey,
  tokenKey,
  trustedRoots,
  pemToDer,
  formatFullJoinToken,
  joinTokenHash,
  generateJoinToken,
  computeRootPin,
} from '@xylem/pki';
import type { JoinRole, TokenRecord, EnrolmentAddress, Secret } from '@xylem/pki';
import { isName, isProxyName, suggest } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { reachableHost } from '@xylem/service';
import type { RegistryStore } from '../../store/registry-store.ts';
import { checkTokenLabels, rejectInvalidLabels } from './token-labels.ts';
import { parseSourceRanges } from './token-sources.ts';
import { Collection } from '../../store/collection.ts';
import {
  commitAudited,
  conflictError,
  mergeTransactions,
  planWrite,
  retryOnConflict,
} from '../../store/transaction.ts';
import type { RegistrySettings } from '../../config.ts';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import { assertNotShareSite } from '../../certificates/identities/reserved-sites.ts';

export interface JoinTokenOptions {
  readonly role: JoinRole;
  readonly leaf: string;
  readonly name: string;
  /** Token lifetime, or 0 for the default. */
  readonly ttlSeconds: number;
  /** Addresses or CIDR ranges from which the token may be used. Defaults to any address. */
  readonly sources?: readonly string[];
  /** Trusted labels for the agent's leaf cluster, each written as `key=value`. */
  readonly labels?: readonly string[];
  readonly unattendedReturn?: boolean | undefined;
  /** The identity of the agent that gets a new name with this token. */
  readonly renamedFrom?: string | undefined;
}

export interface CreatedJoinToken {
  /** The join token in the form that `xylem join` accepts. */
  readonly text: Secret<string>;
  readonly fingerprint: string;
  readonly expiresAtMs: number;
  /** Allowed source ranges in CIDR notation. An empty list allows any address. */
  readonly ranges: readonly string[];
  readonly labels: Labels | undefined;
}

export interface JoinTokenStoreDeps {
  readonly settings: RegistrySettings;
  readonly caService: Pick<CaService, 'keyring' | 'enrolPort'>;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

const DEFAULT_TTL_S = 600;
const MAX_TTL_S = 24 * 60 * 60;
const MS_PER_SECOND = 1_000;
const FINGERPRINT = /^[0-9a-f]{8}$/;
export const FINGERPRINT_LENGTH = 8;
/** Limit on unused tokens, as a guard against runaway scripts. */
const MAX_TOKENS = 10_000;

/** Manages join tokens. Every method rejects with a RegistryRequestError, a StoreDownError or an AuditError. */
export class JoinTokenStore {
  readonly #deps: JoinTokenStoreDeps;

  constructor(deps: JoinTokenStoreDeps) {
    this.#deps = deps;
  }

  /** Creates a token. Only a hash is stored, so the token cannot be retrieved later. */
  async add(options: JoinTokenOptions, actor: string): Promise<CreatedJoinToken> {
    validateTokenOptions(options);
    const ranges = parseSourceRanges(options.sources ?? []);
    const restriction = ranges.length > 0 && { sources: { ranges, matchesRelay: false } };
    const { store, now } = this.#deps;
    assertStaysBound(store, options);
    const labels = readTokenLabels(options);
    if (labels !== undefined) await checkTokenLabels(store, options.leaf, labels);
    if ((await this.list()).length >= MAX_TOKENS) {
      throw new RegistryRequestError(
        'invalid',
        `the limit of ${MAX_TOKENS} unused join tokens has been reached`,
        'remove some or wait for them to expire',
      );
    }
    const { secret } = generateJoinToken(this.#computePins());
    const hash = joinTokenHash(secret.reveal());
    const ttlMs = (options.ttlSeconds === 0 ? DEFAULT_TTL_S : options.ttlSeconds) * MS_PER_SECOND;
    const { role, leaf, name } = options;
    const expiresAtMs = now() + ttlMs;
    const mark = options.unattendedReturn === true && { unattendedReturn: true as const };
    const record: TokenRecord = {
      hash,
      role,
      leaf,
      name,
      expiresAtMs,
      createdBy: actor,
      used: undefined,
      ...restriction,
      ...mark,
      ...(options.renamedFrom !== undefined && { renamedFrom: options.renamedFrom }),
      ...(labels && { labels, createdAtMs: now() }),
    };
    const fingerprint = hash.slice(0, FINGERPRINT_LENGTH);
    const line = {
      kind: 'token.added',
      actor,
      subject: fingerprint,
      details: {
        role,
        leaf,
        name,
        expiresAtMs,
        ...mark,
        ...(restriction && { sources: ranges.join(',') }),
        ...(labels && { labels: formatLabels(labels).join(',') }),
      },
    } as const;
    const plan = planWrite(await store.read(tokenKey(hash), decodeToken), encodeRecord(record), ttlMs);
    // Write the audit entry first, so that a usable token never exists without one.
    if (!(await commitAudited(this.#deps, plan, line))) throw conflictError();
    return {
      text: this.formatToken(secret, role, findBoundSite(record) !== undefined),
      fingerprint,
      expiresAtMs,
      ranges,
      labels,
    };
  }

  /** Combines a secret with the CA pins and the enrolment address, in the form that `xylem join` accepts. */
  formatToken(secret: Secret<string>, role: JoinRole, isSiteProxy = false): Secret<string> {
    const { settings, caService } = this.#deps;
    return formatFullJoinToken({
      token: { secret, pins: this.#computePins() },
      role,
      isSiteProxy,
      address: findJoinAddress(settings, role === 'agent' || isSiteProxy, caService.enrolPort),
      domain: settings.domain,
    });
  }

  #computePins(): readonly string[] {
    return trustedRoots(this.#deps.caService.keyring.trust).flatMap(({ pem }) => pemToDer(pem).map(computeRootPin));
  }

  /** Returns the unused, unexpired tokens, sorted by fingerprint. */
  async list(): Promise<readonly TokenRecord[]> {
    const now = this.#deps.now();
    const all = await new Collection(this.#deps.store, TOKENS_PREFIX, decodeToken).list();
    return all.filter((record) => isTokenUsable(record, now));
  }

  /** Deletes a token. Returns false if no unused token has this fingerprint. */
  async remove(fingerprint: string, actor: string): Promise<boolean> {
    if (!FINGERPRINT.test(fingerprint)) {
      throw new RegistryRequestError(
        'invalid',
        'invalid token fingerprint: expected 8 hex digits',
        suggest('see-tokens'),
      );
    }
    return retryOnConflict(async () => {
      const found = (await this.#deps.store.list(TOKENS_PREFIX, decodeToken)).filter(
        ({ record }) => record?.used === undefined && record?.hash.startsWith(fingerprint) === true,
      );
      if (found.length === 0) return false;
      const plan = mergeTransactions(...found.map((read) => planWrite(read, undefined)));
      // If the token is redeemed concurrently, the commit fails and the next attempt sees that it is used.
      return (
        (await commitAudited(this.#deps, plan, { kind: 'token.removed', actor, subject: fingerprint })) || undefined
      );
    });
  }
}

function readTokenLabels({ role, labels = [] }: JoinTokenOptions): Labels | undefined {
  if (labels.length === 0) return undefined;
  if (role === 'agent') return rejectInvalidLabels(() => parseLabels(labels));
  throw new RegistryRequestError('invalid', 'only agent join tokens can have labels', 'omit the labels');
}

/** Error messages suggest a token for a root proxy's name, without `--site`. That token must not unbind a site proxy. */
function assertStaysBound({ mirror }: RegistryStore, { role, leaf, name }: JoinTokenOptions): void {
  if (role !== 'proxy' || leaf !== '' || name === '') return;
  const site = mirror.decode(identityKey(`proxy/${name}`), decodeIdentity)?.site;
  if (site === undefined) return;
  const remedy = `add --site ${site}, or choose another name for an ordinary root proxy`;
  throw new RegistryRequestError('invalid', `${name} is a site proxy`, remedy);
}

function validateTokenOptions({ role, leaf, name, ttlSeconds, unattendedReturn, renamedFrom }: JoinTokenOptions): void {
  const [, oldLeaf = '', oldName = ''] = /^leaf\/([^/]+)\/agent\/([^/]+)$/.exec(renamedFrom ?? '') ?? [];
  if (renamedFrom !== undefined && (role !== 'agent' || !isName(oldLeaf) || !isName(oldName)))
    throw new RegistryRequestError(
      'invalid',
      'only an agent can be renamed',
      'set renamedFrom to leaf/<site>/agent/<agent>',
    );
  const invalid = (detail: string, remedy: string): RegistryRequestError =>
    new RegistryRequestError('invalid', detail, remedy);
  const names = 'use 1 to 63 lowercase letters, digits or hyphens, with no hyphen at the start or end';
  if (role === 'agent' && leaf === '') throw invalid('an agent join token requires a valid site name', names);
  if (leaf !== '' && !isName(leaf)) throw invalid('invalid site name', names);
  assertNotShareSite(leaf);
  if (role !== 'agent' && unattendedReturn === true)
    throw invalid('only agents can return unattended', 'omit --unattended-return');
  if (name !== '' && !isName(name)) throw invalid('invalid name', names);
  if (role === 'proxy' && name !== '' && !isProxyName(name)) {
    throw invalid('invalid root proxy name: enrol, registry and join are reserved', 'choose another name');
  }
  if (ttlSeconds > MAX_TTL_S)
    throw invalid(
      `the join token lifetime must be at most ${MAX_TTL_S / 3600} h`,
      'choose a shorter lifetime, or create a fleet token with xylem tokens add --uses',
    );
}

export function isTokenUsable(record: TokenRecord, nowMs: number): boolean {
  return record.used === undefined && record.expiresAtMs > nowMs;
}

/** Returns where a token is redeemed: at the load balancer from a site, and at the enrolment listener otherwise. */
function findJoinAddress(
  { root, enrol }: RegistrySettings,
  isAtSite: boolean,
  port: number,
): EnrolmentAddress | undefined {
  if (isAtSite) return root === undefined ? undefined : parseHostPort(root);
  return enrol.advertise === undefined ? { host: reachableHost(enrol.listen), port } : parseHostPort(enrol.advertise);
}
