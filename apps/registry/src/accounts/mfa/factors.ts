import { randomBytes, randomUUID } from 'node:crypto';
import { backoffMs, escapeUserName, suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { Secret, TOTP } from 'otpauth';
import { encode } from 'uqr';
import { FACTORS_PREFIX, NO_FACTORS, decodeFactors, factorKey } from './factor-record.ts';
import type { FactorRecord } from './factor-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { UserStore } from '../users/users.ts';
import { Collection } from '../../store/collection.ts';
import type { RecordChange } from '../../store/collection.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';

export interface FactorStoreDeps {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly audit: AuditLog;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

export type CodeVerdict =
  | { readonly kind: 'totp' }
  | { readonly kind: 'recovery-code'; readonly left: number }
  | { readonly kind: 'wrong' | 'replayed' | 'wrong-recovery-code' }
  | { readonly kind: 'throttled'; readonly waitMs: number };

type FactorChange<Result> = RecordChange<FactorRecord, Result> & { readonly record?: FactorRecord };

const STEP_MS = 30_000;
const TOTP_CODE = /^[0-9]{6}$/;
const SECRET_BYTES = 20;
const RECOVERY_CODES = 10;
/** Each recovery code has 80 random bits (16 base32 characters), so it is safe to store with a fast hash. */
const RECOVERY_CODE_BYTES = 10;
const FREE_FAILURES = 5;
const FIRST_DELAY_MS = 30_000;
/**
 * Maximum delay after repeated wrong codes. At one guess an hour, the chance of guessing a TOTP code is under 3 % a
 * year.
 */
const MAX_DELAY_MS = { totp: 3_600_000, recovery: 60_000 } as const;

/**
 * Manages authenticator apps and recovery codes. Each use of a code is a compare-and-swap, so that single use and the
 * limit on guesses hold across registries. Methods reject with a RegistryRequestError or a StoreDownError.
 */
export class FactorStore {
  readonly #deps: FactorStoreDeps;
  readonly #factors: Collection<FactorRecord>;

  constructor(deps: FactorStoreDeps) {
    this.#deps = deps;
    this.#factors = new Collection(deps.store, FACTORS_PREFIX, decodeFactors);
  }

  async of(user: string): Promise<FactorRecord> {
    return (await this.#factors.read(escapeUserName(user))).record ?? NO_FACTORS;
  }

  /** Returns the mirrored record, which may lag. Use it only for display. */
  peek(user: string): FactorRecord {
    return this.#factors.peek(escapeUserName(user)) ?? NO_FACTORS;
  }

  /**
   * Verifies a TOTP code or a recovery code and marks it as used. The result is stored before it is returned, so every
   * one of several concurrent guesses counts toward the attempt limit.
   *
   * @param scope The first factor that the caller has verified. Failures are counted per scope, so that someone who has
   *   stolen one credential cannot block the others.
   */
  spend(user: string, typed: string, scope: string): Promise<CodeVerdict> {
    const code = normalizeCode(typed);
    const kind = /^[0-9]{0,10}$/.test(code) ? 'totp' : 'recovery';
    const counter = `${scope} ${kind}`;
    return this.#change<CodeVerdict>(user, (record) => {
      const nowMs = this.#deps.now();
      const { [counter]: { count, lastAtMs } = { count: 0, lastAtMs: 0 }, ...others } = record.failures;
      const delayMs = backoffMs(count - FREE_FAILURES, { minMs: FIRST_DELAY_MS, maxMs: MAX_DELAY_MS[kind] });
      const waitMs = count < FREE_FAILURES ? 0 : lastAtMs + delayMs - nowMs;
      if (waitMs > 0) return { result: { kind: 'throttled', waitMs } };
      const { result, record: spent } = kind === 'totp' ? spendTotp(record, code, nowMs) : spendRecovery(record, code);
      if (spent !== undefined) return { result, record: { ...spent, failures: others } };
      return {
        result,
        record: { ...record, failures: { ...others, [counter]: { count: count + 1, lastAtMs: nowMs } } },
      };
    });
  }

  /**
   * Stores an authenticator app once it has produced a valid code, and returns new recovery codes. Returns undefined if
   * the code is wrong.
   *
   * @param replaces The time at which the user's current authenticator app was added, or 0 if there is none. The
   *   enrolment fails if the stored time differs.
   */
  async enrol(
    user: string,
    secret: string,
    typed: string,
    replaces: number,
    address: string,
  ): Promise<string[] | undefined> {
    const addedAtMs = this.#deps.now();
    const lastStep = findStep(secret, normalizeCode(typed), addedAtMs);
    if (lastStep === undefined) return undefined;
    const codes = createRecoveryCodes();
    return this.#change(user, ({ totp }) => {
      if ((totp?.addedAtMs ?? 0) !== replaces)
        throw new RegistryRequestError('conflict', 'your second factors changed during enrolment', 'start again');
      const record = { totp: { secret, lastStep, addedAtMs }, recoveryCodes: codes.map(hashCode), failures: {} };
      return { result: codes, record, entry: ownChange(user, 'add-totp', address) };
    });
  }

  /** Removes the authenticator app and the recovery codes. */
  removeTotp(user: string, address: string): Promise<void> {
    const entry = ownChange(user, 'remove-totp', address);
    return this.#change(user, () => ({ result: undefined, record: NO_FACTORS, entry }));
  }

  /** Replaces the recovery codes and returns the new ones. */
  renewRecoveryCodes(user: string, address: string): Promise<string[]> {
    const codes = createRecoveryCodes();
    const entry = ownChange(user, 'new-recovery-codes', address);
    return this.#change(user, (record) => ({
      result: codes,
      record: { ...record, recoveryCodes: codes.map(hashCode) },
      entry,
    }));
  }

  /** Removes all of a user's second factors, including passkeys, and revokes the user's logins. */
  async reset(name: string, actor: string, keepsPublications = false): Promise<void> {
    const { users } = this.#deps;
    await users.change(name, ({ record }) => {
      if (record === undefined) throw notFoundError('absent', `user ${name} not found`, suggest('see-users'));
      return {
        record: { ...record, passkeys: [] },
        steps: [{ type: 'delete', key: factorKey(name) }],
        revocation: { reason: 'the second factors were reset', keepsPublications },
        entry: { kind: 'user.mfa-reset', actor, subject: `user/${name}`, details: { keepsPublications } },
      };
    });
  }

  #change<Result>(user: string, decide: (record: FactorRecord) => FactorChange<Result>): Promise<Result> {
    const change = (stored: FactorRecord | undefined): FactorChange<Result> => {
      const decided = decide(stored ?? NO_FACTORS);
      // After a timeout, the store client compares values to learn whether its write succeeded. Each write therefore
      // gets a unique value, so that two uses of the same code cannot both appear to have succeeded.
      const record = decided.record && { ...decided.record, write: randomUUID() };
      return { ...decided, ...(record && { record }) };
    };
    return this.#factors.update(escapeUserName(user), change, this.#deps.audit);
  }
}

/** Creates the secret of a new authenticator app, with its otpauth URI and that URI's QR code. */
export function createTotpEnrolment(user: string, issuer: string): { secret: string; uri: string; qr: string[] } {
  const secret = new Secret({ size: SECRET_BYTES });
  const uri = new TOTP({ issuer, label: user, secret, issuerInLabel: false }).toString();
  const qr = encode(uri, { border: 0 }).data.map((row) => row.map(Number).join(''));
  return { secret: secret.base32, uri, qr };
}

function spendTotp(record: FactorRecord, code: string, nowMs: number): FactorChange<CodeVerdict> {
  const { totp } = record;
  const lastStep = totp && findStep(totp.secret, code, nowMs);
  if (totp === undefined || lastStep === undefined) return { result: { kind: 'wrong' } };
  if (lastStep <= totp.lastStep) return { result: { kind: 'replayed' } };
  return { result: { kind: 'totp' }, record: { ...record, totp: { ...totp, lastStep } } };
}

function spendRecovery(record: FactorRecord, code: string): FactorChange<CodeVerdict> {
  const spent = hashCode(code);
  const recoveryCodes = record.recoveryCodes.filter((hash) => hash !== spent);
  if (recoveryCodes.length === record.recoveryCodes.length) return { result: { kind: 'wrong-recovery-code' } };
  return { result: { kind: 'recovery-code', left: recoveryCodes.length }, record: { ...record, recoveryCodes } };
}

/**
 * Returns the TOTP time step that a code matches. The adjacent steps are accepted to allow for clock skew and typing.
 */
function findStep(secret: string, token: string, timestamp: number): number | undefined {
  if (!TOTP_CODE.test(token)) return undefined;
  const delta = TOTP.validate({ token, secret: Secret.fromBase32(secret), timestamp, window: 1 });
  return delta === null ? undefined : Math.floor(timestamp / STEP_MS) + delta;
}

function createRecoveryCodes(): string[] {
  return Array.from({ length: RECOVERY_CODES }, () => {
    const { base32 } = Secret.fromHex(randomBytes(RECOVERY_CODE_BYTES).toString('hex'));
    return base32.toLowerCase().replaceAll(/(.{4})(?=.)/g, '$1-');
  });
}

/**
 * Normalizes a typed code. Authenticator apps show codes as `123 456`, and some input methods produce full-width
 * digits.
 */
function normalizeCode(text: string): string {
  return text.normalize('NFKC').toLowerCase().replaceAll(/[\s-]/g, '');
}

function hashCode(code: string): string {
  return hashSecret(normalizeCode(code));
}

function ownChange(user: string, action: string, address: string): ChangeEntry {
  const identity = `user/${user}`;
  return { kind: 'user.credentials', actor: identity, subject: identity, details: { action, address } };
}
