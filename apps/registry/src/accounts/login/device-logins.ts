import { RateQuota } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { PresentedToken } from '@xylem/operations/proofs';
import { addressLimitKey } from '@xylem/service';
import { CsrError, csrKeyFingerprint, keyFingerprint, loginId, pemToDer, verifyCertificate } from '@xylem/pki';
import type { StatementSigner } from '@xylem/pki/statements';
import type { LoginRefusal } from '../users/callers.ts';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import { runAudited } from '../../store/audited-change.ts';
import { DeviceLoginStore } from './device-login-records.ts';
import type { DeviceLoginRecord, StoredDeviceLogin } from './device-login-records.ts';
import type { LoginService } from './logins.ts';
import { hashSecret, isSameHash } from '../../store/hashed-secrets.ts';
import type { LogoutServices } from './end-login.ts';
import { endLogin } from './end-login.ts';

export interface DeviceLoginDeps extends LogoutServices {
  readonly domain: string;
  /** The web UI's host:port, or an empty string if it is not configured. */
  readonly root: string;
  readonly caService: Pick<CaService, 'store' | 'keyring'>;
  readonly logins: Pick<LoginService, 'mfa' | 'loginStore' | 'listLogins'>;
  readonly signer: Pick<StatementSigner, 'accessToken'>;
  /** Returns why a credential issued to `identity` at that time is invalid, or undefined if it is valid. */
  readonly refusal: (identity: string, issuedAtMs: number) => LoginRefusal | undefined;
}

type DeviceDescription = Pick<DeviceLoginRecord, 'request' | 'machine' | 'account' | 'system' | 'user'>;

const LIFETIME_MS = 10 * 60_000;
/**
 * Keep a record after its code expires, so that a user who enters the code late is told that it has expired rather than
 * that it is wrong.
 */
const RETENTION_MS = 2 * LIFETIME_MS;
const POLL_INTERVAL_MS = 2_000;
/** How long a device can collect its login again, in case the response was lost. */
const COLLECT_AGAIN_MS = 30_000;
const MAX_STORED = 10_000;
const MAX_COUNTED = 10_000;
/** The rate limits of one replica. */
const LIMITS = {
  startsPerNetwork: { perSecond: 0.1, burst: 60 },
  wrongCodesPerNetwork: { perSecond: 1 / 60, burst: 10 },
  /**
   * Global limit on wrong codes. It covers an attacker who uses many networks, and a root proxy that reports false
   * client addresses.
   */
  wrongCodes: { perSecond: 10, burst: 1_000 },
  pollsPerDevice: { perSecond: 1, burst: 10 },
} as const;
const LOG_IN_AGAIN = 'run xylem login again';

/**
 * Passes a login from the web UI to a machine without a browser.
 *
 * To approve a device, the user signs in as usual, with a second factor if required, but the sign-in uses the device's
 * certificate request. This class only delivers the resulting certificate, and never signs one. An access token alone
 * therefore cannot approve a device, so a root proxy cannot turn the sessions that it holds into new logins.
 *
 * Methods reject with a RegistryRequestError or a StoreDownError.
 */
export class DeviceLoginService {
  readonly #deps: DeviceLoginDeps;
  readonly #records: DeviceLoginStore;
  readonly #starts = new RateQuota(LIMITS.startsPerNetwork, MAX_COUNTED);
  readonly #networkGuesses = new RateQuota(LIMITS.wrongCodesPerNetwork, MAX_COUNTED);
  readonly #allGuesses = new RateQuota(LIMITS.wrongCodes, 1);
  readonly #polls = new RateQuota(LIMITS.pollsPerDevice, MAX_COUNTED);

  constructor(deps: DeviceLoginDeps) {
    this.#deps = deps;
    this.#records = new DeviceLoginStore(deps.caService.store);
  }

  async start(device: DeviceDescription, address: string): Promise<object> {
    const { root } = this.#deps;
    takePermit(this.#starts, addressLimitKey(address), 'login codes were requested from your network');
    const key = await csrKeyFingerprint(device.request).catch((error: unknown) => {
      throw error instanceof CsrError ? new RegistryRequestError('invalid', error.message) : error;
    });
    const login = { ...device, key, address, startedAtMs: Date.now() };
    const codes = this.#records.size < MAX_STORED ? await this.#records.add(login, RETENTION_MS) : undefined;
    if (codes === undefined)
      throw new RegistryRequestError('unavailable', 'too many logins are waiting for approval', 'try again', {
        retryAfter: 60,
      });
    // The link omits the code. Users must type it, which makes a link from someone else less useful for phishing.
    const url = root === '' ? undefined : `${root.startsWith('localhost:') ? 'http' : 'https'}://${root}/device`;
    return { ...codes, url, expiresInMs: LIFETIME_MS, intervalMs: POLL_INTERVAL_MS };
  }

  /** Describes the waiting device that has this user code. `address` is the browser's IP address. */
  async describe(userCode: string, address: string): Promise<object> {
    const { record } = await this.#findPending(userCode, address);
    const { request, machine, account, system, user, startedAtMs } = record;
    const isSameNetwork = addressLimitKey(record.address) === addressLimitKey(address);
    return { request, machine, account, system, user, startedAtMs, address: record.address, isSameNetwork };
  }

  async deny(userCode: string, address: string): Promise<void> {
    const read = await this.#findPending(userCode, address);
    if (!(await this.#records.update(read, { isDenied: true }))) throw codeUsedError();
    const details = { ...auditDetails(read.record, address), cause: 'denied in the web UI' };
    const subject = read.record.machine;
    this.#deps.audit.record({ kind: 'user.device-login', actor: 'anonymous', subject, outcome: 'denied', details });
  }

  /**
   * Hands a login to the device. `certificate` and `token` must come from the same sign-in, which used the device's
   * certificate request.
   */
  async approve(userCode: string, certificate: string, token: PresentedToken, address: string): Promise<void> {
    const { domain, caService, logins, audit } = this.#deps;
    const read = await this.#findPending(userCode, address);
    const { record: device } = read;
    const { user } = token.content;
    const purpose = { domain, eku: 'client' } as const;
    const verified = verifyCertificate(pemToDer(certificate)[0], caService.keyring.issuer.ca, Date.now(), purpose);
    if (
      verified.kind === 'problem' ||
      verified.identity.kind !== 'user' ||
      verified.identity.user !== user ||
      keyFingerprint(verified.publicKey) !== device.key ||
      loginId(user, verified.issuedAtMs) !== token.content.login ||
      token.content.by !== undefined
    ) {
      throw new RegistryRequestError('denied', 'this sign-in does not match the login code', 'sign in again');
    }
    const { issuedAtMs, notAfterMs } = verified;
    if (device.user !== undefined && device.user !== user) {
      await endLogin(this.#deps, user, issuedAtMs, notAfterMs, address);
      throw new RegistryRequestError('denied', 'the terminal asked to log in as another user', 'sign in as that user');
    }
    const { sessions } = logins.mfa;
    const mfaAtMs = (await sessions.has(token.text)) ? await sessions.read(token.text) : undefined;
    const approval = { user, certificate, issuedAtMs, notAfterMs, mfaAtMs };
    const details = auditDetails(device, address);
    const entry = { kind: 'user.device-login', actor: `user/${user}`, subject: device.machine, details } as const;
    if (!(await runAudited(audit, entry, () => this.#records.update(read, { approval })))) throw codeUsedError();
    // List the login under the device's name and address instead of the browser's.
    const listed = (await logins.loginStore.of(user)).find((login) => login.issuedAtMs === issuedAtMs);
    if (listed !== undefined)
      await logins.loginStore.add(user, { ...listed, client: device.machine, address: device.address });
  }

  /** Returns the login if it has been approved. */
  async poll(userCode: string, deviceCode: string): Promise<object> {
    const read = await this.#records.find(userCode);
    // A wrong secret gets the same error as an unknown code, so that polling does not reveal which codes exist.
    if (read === undefined || !isSameHash(read.record.deviceCodeHash, hashSecret(deviceCode))) throw codeExpiredError();
    const { approval, isDenied, collectedAtMs, key } = read.record;
    takePermit(this.#polls, read.key, 'polls');
    if (isDenied === true) throw new RegistryRequestError('denied', 'the login was denied in the web UI');
    if (approval === undefined) {
      if (hasExpired(read.record)) throw codeExpiredError();
      return { isPending: true };
    }
    if (collectedAtMs === undefined) await this.#records.update(read, { collectedAtMs: Date.now() });
    else if (Date.now() - collectedAtMs > COLLECT_AGAIN_MS) throw codeUsedError();
    return this.#buildLogin(approval, key);
  }

  /**
   * Builds the login response. The trusted roots come from this registry, never from the root proxy. The device gets
   * its own access token for the same login. If the device later verifies a second factor, the verification therefore
   * does not extend to the token that the root proxy saw.
   */
  async #buildLogin(approval: NonNullable<DeviceLoginRecord['approval']>, key: string): Promise<object> {
    const { domain, caService, logins, signer } = this.#deps;
    const { user, certificate, issuedAtMs, notAfterMs, mfaAtMs } = approval;
    if (notAfterMs <= Date.now()) throw codeExpiredError();
    const refusal = this.#deps.refusal(`user/${user}`, issuedAtMs);
    if (refusal !== undefined) throw new RegistryRequestError('revoked', refusal.detail, refusal.remedy);
    const login = loginId(user, issuedAtMs);
    const accessToken = signer.accessToken({ user, domain, login }, notAfterMs - issuedAtMs, issuedAtMs);
    if (mfaAtMs !== undefined) await logins.mfa.sessions.record(hashSecret(accessToken), mfaAtMs, notAfterMs);
    return {
      identity: `user/${user}`,
      domain,
      // Only renewal uses the generation, and user certificates cannot be renewed.
      generation: 1,
      certificate,
      issuedAtMs,
      notAfterMs,
      trust: caService.keyring.issuer.ca,
      trustGeneration: caService.keyring.trust.generation,
      accessToken,
      accessTokenNotAfterMs: notAfterMs,
      ...(mfaAtMs !== undefined && mfaAtMs > 0 && { mfaProof: logins.mfa.prove(user, issuedAtMs, key, mfaAtMs) }),
    };
  }

  /** Finds a login that awaits a decision. Only wrong codes count toward the rate limits. */
  async #findPending(userCode: string, address: string): Promise<StoredDeviceLogin> {
    const network = addressLimitKey(address);
    // Take the permits before the lookup, so that concurrent guesses cannot exceed the limits.
    takePermit(this.#networkGuesses, network, 'wrong codes were entered from your network');
    takePermit(this.#allGuesses, '', 'wrong codes were entered');
    const read = await this.#records.find(userCode);
    if (read === undefined) {
      const details = { address, cause: 'wrong device login code' };
      const [actor, subject] = ['anonymous', 'anonymous'];
      this.#deps.audit.record({ kind: 'user.login-refused', actor, subject, outcome: 'denied', details });
      const remedy = 'check it against your terminal, or run xylem login again';
      throw new RegistryRequestError('code-unknown', 'the code is incorrect', remedy);
    }
    this.#networkGuesses.refund(network);
    this.#allGuesses.refund('');
    if (read.record.approval !== undefined || read.record.isDenied === true) throw codeUsedError();
    if (hasExpired(read.record)) throw codeExpiredError();
    return read;
  }
}

function hasExpired({ startedAtMs }: DeviceLoginRecord): boolean {
  return Date.now() - startedAtMs > LIFETIME_MS;
}

function auditDetails({ address, account }: DeviceLoginRecord, browserAddress: string): Record<string, string> {
  return { address, account, browserAddress };
}

function takePermit(quota: RateQuota, key: string, what: string): void {
  const permit = quota.take(key, performance.now());
  if (permit.kind === 'granted') return;
  const seconds = Math.ceil(permit.retryAfterMs / 1_000);
  throw new RegistryRequestError('too-many', `too many ${what}`, `try again in ${seconds} s`, { retryAfter: seconds });
}

function codeExpiredError(): RegistryRequestError {
  return new RegistryRequestError('code-expired', 'the code has expired', LOG_IN_AGAIN);
}

function codeUsedError(): RegistryRequestError {
  return new RegistryRequestError('code-used', 'the code has already been used', LOG_IN_AGAIN);
}
