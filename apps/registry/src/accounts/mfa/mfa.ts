import { randomBytes } from 'node:crypto';
import type { AuthenticationResponseJSON } from '@simplewebauthn/server';
import { RateQuota, suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { PresentedToken } from '@xylem/operations/proofs';
import { loginId } from '@xylem/pki';
import { usesMfa } from '@xylem/policy';
import type { StatementSigner } from '@xylem/pki/statements';
import type { MfaChallenge } from '@xylem/api';
import { findUserRefusal } from '../users/callers.ts';
import { createTotpEnrolment } from './factors.ts';
import type { CodeVerdict, FactorStore } from './factors.ts';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import type { UserStore } from '../users/users.ts';
import { isMfaRequiredFor } from '../../access/policy/unconfirmed-groups.ts';
import { MfaSessionStore } from './mfa-sessions.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { MfaChallengeStore, challengeExpiredError, challengeId } from './mfa-challenges.ts';
import type { ChallengePurpose, ChallengeRecord } from './mfa-challenges.ts';
import type { PasskeyService } from './passkeys.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';
import { RECENT_LOGIN_MS } from '../users/issue-times.ts';

export interface MfaServiceDeps {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly factors: FactorStore;
  readonly activePolicy: ActivePolicy;
  readonly passkeys: PasskeyService;
  readonly signer: Pick<StatementSigner, 'mfa'>;
  readonly audit: AuditLog;
  /** The web UI's host:port, or an empty string if it is not configured. */
  readonly page: string;
  /** Whether the OpenID provider can be asked to verify a second factor again. */
  readonly canReauthenticate: boolean;
}

/** An answer to a challenge. If neither field is set, the client is polling for an approval from a browser. */
export interface FactorResponse {
  readonly code?: string | undefined;
  readonly passkey?: AuthenticationResponseJSON | undefined;
}

interface AcceptedFactor {
  readonly method: 'totp' | 'recovery-code' | 'passkey';
  readonly recoveryCodes?: readonly string[];
  readonly recoveryCodesLeft?: number;
}

/** A challenge that was answered correctly. */
export type PassedChallenge = AcceptedFactor & ChallengeRecord & { readonly verifiedAtMs: number };

/**
 * Rate limit on challenges per login on each replica. Challenges for new logins are covered by the first factor's rate
 * limit instead.
 */
const CHALLENGES = { perSecond: 0.2, burst: 30 } as const;
const MAX_COUNTED = 10_000;

/**
 * Challenges users for a second factor and checks their answers. A challenge is created only after a first factor was
 * verified, so an attacker without the first factor can neither guess codes nor use up a user's attempts. Methods
 * reject with a RegistryRequestError or a StoreDownError.
 */
export class MfaService {
  readonly sessions: MfaSessionStore;
  readonly #deps: MfaServiceDeps;
  readonly #challenges: MfaChallengeStore;
  readonly #rate = new RateQuota(CHALLENGES, MAX_COUNTED);

  constructor(deps: MfaServiceDeps) {
    this.#deps = deps;
    this.sessions = new MfaSessionStore(deps.store);
    this.#challenges = new MfaChallengeStore(deps.store);
  }

  isRequired(record: UserRecord): boolean {
    return isMfaRequiredFor(this.#deps.activePolicy.rules.policy, record);
  }

  /**
   * Returns the challenge that a new login must answer, or undefined if the login needs no second factor. A password
   * login always needs a second factor if the user has an authenticator app. SSH key and single sign-on logins need one
   * only if the policy requires it.
   */
  async challengeLogin(
    record: UserRecord,
    purpose: ChallengePurpose,
    address: string,
  ): Promise<MfaChallenge | undefined> {
    const { activePolicy, factors } = this.#deps;
    if (!(await activePolicy.waitUntilLoaded(1_000)))
      throw new RegistryRequestError('unavailable', 'the registry has not loaded the policy yet', 'try again', {
        retryAfter: 1,
      });
    const isPassword = purpose.kind === 'login' && purpose.by === 'password';
    const hasTotp = (await factors.of(record.name)).totp !== undefined;
    if (!this.isRequired(record) && !(isPassword && hasTotp)) return undefined;
    const hasFactor = hasTotp || record.passkeys.length > 0;
    if (!hasFactor && purpose.kind === 'ssh-key') throw noFactorError();
    return this.#start(record, purpose, address, !hasFactor);
  }

  /**
   * Challenges an existing login. If the user has no second factor in Xylem:
   * - If the OpenID provider verified a second factor for this login and can do so again, the user is sent there.
   * - Otherwise, if the login is recent, the user is asked to enrol an authenticator app.
   *
   * @param isEnrolment Whether to enrol a new authenticator app. The caller must have authorized the enrolment.
   */
  async challengeSession(token: PresentedToken, address: string, isEnrolment = false): Promise<MfaChallenge> {
    const { content, issuedAtMs, expiresAtMs: notAfterMs } = token;
    const { record } = await this.#deps.users.find(content.user);
    if (record?.disabled !== false) throw challengeExpiredError();
    const isFirst = !isEnrolment && !(await this.#hasFactor(record));
    const usesProvider = record.external !== undefined && this.#deps.canReauthenticate;
    if (isFirst && usesProvider && (await this.sessions.has(token.text))) throw reauthenticateError();
    if (isFirst && (content.by !== undefined || Date.now() - issuedAtMs > RECENT_LOGIN_MS)) throw noFactorError();
    const purpose = { kind: 'session', tokenHash: hashSecret(token.text), issuedAtMs, notAfterMs } as const;
    return this.#start(record, purpose, address, isEnrolment || isFirst);
  }

  /**
   * Checks an answer and consumes the challenge. Returns undefined while the challenge awaits approval in a browser.
   */
  async answer(ticket: string, response: FactorResponse, address: string): Promise<PassedChallenge | undefined> {
    const read = await this.#challenges.get(challengeId(ticket));
    const { record: challenge } = read;
    if ((response.code ?? response.passkey ?? challenge.approvedAtMs) === undefined) return undefined;
    const accepted = await this.#check(challenge, await this.#userOf(challenge), response, address);
    await this.#challenges.consume(read);
    const identity = `user/${challenge.user}`;
    const details = { address, method: accepted.method, purpose: challenge.purpose.kind };
    await this.#deps.audit.commit({ kind: 'user.mfa', actor: identity, subject: identity, outcome: 'done', details });
    return { ...challenge, ...accepted, verifiedAtMs: challenge.approvedAtMs ?? Date.now() };
  }

  /** Describes a challenge for the approval page. If a factor is given, also approves the challenge. */
  async approve(id: string, response: FactorResponse, address: string): Promise<object> {
    const read = await this.#challenges.get(id);
    const { record: challenge } = read;
    const user = await this.#userOf(challenge);
    if (challenge.enrolment !== undefined || challenge.approvedAtMs !== undefined) throw challengeExpiredError();
    const { purpose, startedAtMs } = challenge;
    const acceptsCode = purpose.kind === 'session' && (await this.#deps.factors.of(user.name)).totp !== undefined;
    if (response.code !== undefined && !acceptsCode)
      throw new RegistryRequestError(
        'invalid',
        'this request cannot be approved with a code',
        'enter the code in your terminal',
      );
    if ((response.passkey ?? response.code) !== undefined)
      await this.#challenges.approve(read, (await this.#check(challenge, user, response, address)).method);
    const prompt = this.#passkeyPrompt(user, id, challenge.nonce);
    return {
      user: user.name,
      purpose: purpose.kind,
      address: challenge.address,
      startedAtMs,
      passkey: prompt,
      acceptsCode,
    };
  }

  /**
   * Signs the statement that proves a second factor to agents. `key` is the fingerprint of the key that signs the
   * login's dials.
   */
  prove(user: string, issuedAtMs: number, key: string, verifiedAtMs: number): string {
    return this.#deps.signer.mfa({ user, login: loginId(user, issuedAtMs), key, verifiedAtMs });
  }

  /**
   * Rejects unless the login has recently verified one of the user's second factors. Otherwise, an attacker with a
   * stolen password or session could add their own factor. Passkey changes are exempt if the user has no
   * authenticator app and the policy requires a second factor nowhere.
   */
  async authorizeFactorChange(user: string, accessToken: string, factor: 'totp' | 'passkey'): Promise<void> {
    const { users, factors, activePolicy } = this.#deps;
    const hasTotp = (await factors.of(user)).totp !== undefined;
    const hasPasskey = ((await users.find(user)).record?.passkeys.length ?? 0) > 0;
    const passkeysCount = factor === 'totp' || usesMfa(activePolicy.rules.policy);
    if (!hasTotp && !(passkeysCount && hasPasskey)) return;
    if (Date.now() - (await this.sessions.read(accessToken)) < RECENT_LOGIN_MS) return;
    const message = 'second factor required: this change requires verification within the last 15 minutes';
    throw new RegistryRequestError('mfa-stale', message, suggest('verify-second-factor'), { reason: 'mfa-stale' });
  }

  async #hasFactor({ name, passkeys }: UserRecord): Promise<boolean> {
    return passkeys.length > 0 || (await this.#deps.factors.of(name)).totp !== undefined;
  }

  async #start(
    user: UserRecord,
    purpose: ChallengePurpose,
    address: string,
    isEnrolment: boolean,
  ): Promise<MfaChallenge> {
    const { factors, page } = this.#deps;
    if (purpose.kind !== 'login') {
      const permit = this.#rate.take(purpose.kind === 'session' ? purpose.tokenHash : purpose.key, performance.now());
      if (permit.kind !== 'granted') throw throttledError('requests for a second factor', permit.retryAfterMs);
    }
    const { totp, recoveryCodes } = await factors.of(user.name);
    const issuer = `Xylem ${page.replace(/:\d+$/, '').replaceAll(':', '-')}`.trim();
    const enrolment = isEnrolment ? createTotpEnrolment(user.name, issuer) : undefined;
    const nonce = randomBytes(32).toString('base64url');
    const pending = enrolment && { secret: enrolment.secret, replaces: totp?.addedAtMs ?? 0 };
    const startedAtMs = Date.now();
    const ticket = await this.#challenges.add({
      user: user.name,
      purpose,
      address,
      startedAtMs,
      nonce,
      enrolment: pending,
    });
    if (enrolment !== undefined) return { ticket, hasTotp: true, hasRecoveryCodes: false, enrolment };
    const passkey = this.#passkeyPrompt(user, challengeId(ticket), nonce);
    const acceptsCode = purpose.kind === 'session' && totp !== undefined && page !== '';
    const approvalUrl = acceptsCode ? this.#approvalUrl(challengeId(ticket)) : undefined;
    return { ticket, hasTotp: totp !== undefined, hasRecoveryCodes: recoveryCodes.length > 0, passkey, approvalUrl };
  }

  #approvalUrl(id: string): string {
    const { page } = this.#deps;
    // Browsers accept passkeys over plain HTTP on localhost, so use HTTP there to avoid a certificate warning.
    return `${/^localhost(?::|$)/i.test(page) ? 'http' : 'https'}://${page}/approve#${id}`;
  }

  #passkeyPrompt({ passkeys }: UserRecord, id: string, challenge: string): MfaChallenge['passkey'] {
    const rpId = this.#deps.passkeys.question()?.rpId;
    if (rpId === undefined || passkeys.length === 0) return undefined;
    return { url: this.#approvalUrl(id), challenge, rpId, credentials: passkeys.map((passkey) => passkey.id) };
  }

  /**
   * Returns the challenge's user. Rejects if the user was removed, disabled or revoked (for example by a password
   * change) after the challenge started.
   */
  async #userOf({ user, startedAtMs }: ChallengeRecord): Promise<UserRecord> {
    const read = await this.#deps.users.read(user);
    const { record } = read;
    if (record === undefined || findUserRefusal(read, startedAtMs) !== undefined) throw challengeExpiredError();
    return record;
  }

  async #check(
    challenge: ChallengeRecord,
    user: UserRecord,
    { code, passkey }: FactorResponse,
    address: string,
  ): Promise<AcceptedFactor> {
    const { factors, passkeys, audit } = this.#deps;
    const { enrolment, purpose } = challenge;
    const refuse = (error: RegistryRequestError): never => {
      const [identity, details] = [`user/${user.name}`, { address, purpose: purpose.kind, cause: error.message }];
      audit.record({ kind: 'user.mfa', actor: identity, subject: identity, outcome: 'denied', details });
      throw error;
    };
    if (enrolment !== undefined) {
      const recoveryCodes = await factors.enrol(user.name, enrolment.secret, code ?? '', enrolment.replaces, address);
      return recoveryCodes === undefined ? refuse(codeError({ kind: 'wrong' })) : { method: 'totp', recoveryCodes };
    }
    if (challenge.approvedAtMs !== undefined) return { method: challenge.approvedWith ?? 'passkey' };
    if (passkey !== undefined) {
      if (await passkeys.verifyAssertion(user, passkey, challenge.nonce)) return { method: 'passkey' };
      return refuse(new RegistryRequestError('mfa-refused', 'the passkey was not recognized', 'try again'));
    }
    const verdict = await factors.spend(user.name, code ?? '', purpose.kind);
    if (verdict.kind === 'totp') return { method: 'totp' };
    if (verdict.kind === 'recovery-code') return { method: 'recovery-code', recoveryCodesLeft: verdict.left };
    return refuse(codeError(verdict));
  }
}

function codeError(verdict: CodeVerdict): RegistryRequestError {
  if (verdict.kind === 'throttled') return throttledError('incorrect codes', verdict.waitMs);
  if (verdict.kind === 'wrong-recovery-code') {
    const cause = 'the code is incorrect, or is a recovery code that has been used or replaced';
    return new RegistryRequestError('mfa-refused', cause, 'check it, or try another');
  }
  return verdict.kind === 'replayed'
    ? new RegistryRequestError('mfa-refused', 'this code has already been used', 'wait for the next one')
    : new RegistryRequestError('mfa-refused', 'the code is incorrect', "check it, and your device's clock");
}

function throttledError(what: string, waitMs: number): RegistryRequestError {
  const seconds = Math.ceil(waitMs / 1_000);
  return new RegistryRequestError('too-many', `too many ${what}`, `try again in ${seconds} s`, { retryAfter: seconds });
}

function reauthenticateError(): RegistryRequestError {
  const message = 'your single sign-on provider must verify your second factor again';
  return new RegistryRequestError('mfa-reauthenticate', message, 'run: xylem login --oidc --reauthenticate');
}

function noFactorError(): RegistryRequestError {
  const remedy = suggest(
    'add-second-factor',
    '',
    '',
    'add one in the web UI under Your account, or run: xylem mfa add',
  );
  return new RegistryRequestError('mfa-missing', 'a second factor is required, but you have not set one up', remedy);
}
