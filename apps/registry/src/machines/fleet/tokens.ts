import { isName } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { invalidError } from '@xylem/operations/errors';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import { generateFleetSecret } from '@xylem/api';
import { joinTokenHash } from '@xylem/pki';
import type { Secret } from '@xylem/pki';
import { checkTokenLabels, rejectInvalidLabels } from '../joining/token-labels.ts';
import { parseSourceRanges } from '../joining/token-sources.ts';
import { isSiteTemplate } from './names.ts';
import {
  FLEET_TOKENS_PREFIX,
  decodeFleetToken,
  fleetTokenCreationKey,
  fleetTokenFingerprint,
  fleetTokenKey,
} from './records.ts';
import type { FleetTokenRecord } from './records.ts';
import { Collection } from '../../store/collection.ts';
import { commitAudited, conflictError, mergeTransactions, planDeletion, planWrite } from '../../store/transaction.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { JoinTokenStore } from '../joining/join-tokens.ts';
import { assertNotShareSite } from '../../certificates/identities/reserved-sites.ts';

export interface FleetTokenOptions {
  /** A template such as `kiosk-{hostname}`, or the name of the shared leaf cluster. */
  readonly leaf: string;
  readonly isShared: boolean;
  readonly maxUses: number;
  readonly ttlSeconds: number;
  readonly sources: readonly string[];
  readonly labels: readonly string[];
  readonly requiresApproval: boolean;
  /** How long a device may be offline before it is removed. 0 disables the removal. */
  readonly ephemeralSeconds: number;
  readonly unattendedReturn?: boolean | undefined;
}

const MAX_USES = 1_000_000;
const MAX_TTL_DAYS = 366;
const SECONDS_PER_DAY = 86_400;
/** Keeps the list of all fleet tokens small enough for one response. */
const MAX_TOKENS = 200;

interface FleetTokenStoreDeps {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly joinTokens: JoinTokenStore;
}

/** Manages fleet tokens. Every method rejects with a RegistryRequestError, a StoreDownError or an AuditError. */
export class FleetTokenStore {
  readonly #deps: FleetTokenStoreDeps;

  constructor(deps: FleetTokenStoreDeps) {
    this.#deps = deps;
  }

  /** Creates a token. Only its hash is stored, so `text` cannot be retrieved later. */
  async add(
    options: FleetTokenOptions,
    actor: string,
  ): Promise<{ readonly text: Secret<string>; readonly record: FleetTokenRecord }> {
    validateOptions(options);
    const { store, joinTokens: tokens } = this.#deps;
    const { leaf, isShared, maxUses, requiresApproval } = options;
    const sources = [...parseSourceRanges(options.sources)];
    const parsedLabels = rejectInvalidLabels(() => parseLabels(options.labels));
    await checkTokenLabels(store, leaf, parsedLabels);
    if ((await this.list()).length >= MAX_TOKENS)
      throw invalidError(`the limit of ${MAX_TOKENS} fleet tokens has been reached`, 'remove some: xylem tokens rm');
    const secret = generateFleetSecret();
    const hash = joinTokenHash(secret.reveal());
    const labels = formatLabels(parsedLabels);
    const expiresAtMs = Date.now() + options.ttlSeconds * 1_000;
    const ephemeralMs = options.ephemeralSeconds * 1_000;
    const mark = options.unattendedReturn === true && { unattendedReturn: true as const };
    const terms = { leaf, isShared, maxUses, expiresAtMs, requiresApproval, ephemeralMs, ...mark };
    const record = { ...terms, hash, uses: 0, createdBy: actor, sources, labels };
    const details = { ...terms, role: 'agent', sources: sources.join(','), labels: labels.join(',') };
    const entry = { kind: 'token.added', actor, subject: fleetTokenFingerprint(hash), details } as const;
    const creation = { key: fleetTokenCreationKey(hash), value: String(Date.now()), ttlMs: options.ttlSeconds * 1_000 };
    const plan = mergeTransactions(planWrite(await store.read(fleetTokenKey(hash), decodeFleetToken), record), {
      compares: [],
      steps: labels.length === 0 ? [] : [{ type: 'putFor', ...creation }],
    });
    if (!(await commitAudited({ store, audit: this.#deps.audit }, plan, entry))) throw conflictError();
    return { text: tokens.formatToken(secret, 'agent'), record };
  }

  /** Returns the unexpired tokens, including those that have no uses left. */
  async list(): Promise<readonly FleetTokenRecord[]> {
    const all = await new Collection(this.#deps.store, FLEET_TOKENS_PREFIX, decodeFleetToken).list();
    return all.filter(({ expiresAtMs }) => expiresAtMs > Date.now());
  }

  /** Deletes a token. Devices that have joined are not affected. Returns false if there is no such token. */
  async remove(fingerprint: string, actor: string): Promise<boolean> {
    const found = (await this.list()).filter(({ hash }) => fleetTokenFingerprint(hash) === fingerprint);
    if (found.length === 0) return false;
    // The deletion is unconditional, so that a stream of joins cannot delay it.
    const plan = planDeletion(...found.map(({ hash }) => fleetTokenKey(hash)));
    const entry = { kind: 'token.removed', actor, subject: fingerprint } as const;
    if (await commitAudited(this.#deps, plan, entry)) return true;
    throw conflictError();
  }
}

function validateOptions({ leaf, isShared, maxUses, ttlSeconds, ephemeralSeconds }: FleetTokenOptions): void {
  const shown = JSON.stringify(leaf.slice(0, 80));
  if (maxUses < 1 || maxUses > MAX_USES)
    throw invalidError(`invalid number of uses ${maxUses}`, `use 1 to ${MAX_USES}`);
  if (ttlSeconds < 1 || Math.max(ttlSeconds, ephemeralSeconds) > MAX_TTL_DAYS * SECONDS_PER_DAY)
    throw invalidError(
      `the lifetime and the offline limit of a fleet token must be between 1 s and ${MAX_TTL_DAYS} days`,
      'choose a duration in that range',
    );
  assertNotShareSite(leaf);
  if (isShared && !isName(leaf))
    throw invalidError(`invalid shared site name ${shown}`, 'use a name without placeholders, or omit --shared');
  if (!isShared && isName(leaf)) {
    throw invalidError(
      `all devices would join the site ${leaf}, where each could receive connections meant for the others`,
      `use --site '${leaf}-{hostname}' for one site per device, or add --shared`,
    );
  }
  if (!isSiteTemplate(leaf)) {
    throw invalidError(
      `invalid site template ${shown}`,
      'use lowercase letters, digits, hyphens, {hostname} and {id}, for a name of at most 63 characters',
    );
  }
}
