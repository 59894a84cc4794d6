import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { AuthenticationResponseJSON } from '@simplewebauthn/server';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { decodeRevocation, loginId, loginRevocationName, compareUnchanged, revocationKey, Secret } from '@xylem/pki';
import type { VersionedRecord } from '@xylem/pki';
import type { AccessToken, StatementSigner } from '@xylem/pki/statements';
import type { SignOnFinishRequest, SignOnStartRequest } from '@xylem/api';
import { RateQuota } from '@xylem/base';
import { addressLimitKey } from '@xylem/service';
import { chooseLoginRemedy, findUserRefusal } from '../users/callers.ts';
import type { PasswordHasher } from '../users/passwords.ts';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import { isSignedBy } from '../users/ssh-key.ts';
import type { SshAuthSignature } from '../users/ssh-key.ts';
import { extractSshKey } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { UserStore } from '../users/users.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { EnrolmentResult, EnrolmentService } from '../../certificates/identities/enrolments.ts';
import { MfaService } from '../mfa/mfa.ts';
import type { ChallengePurpose } from '../mfa/mfa-challenges.ts';
import { readProviderMfa, supportsReauthentication } from '../sso/provider-mfa.ts';
import { findLapseMs, lapsedError } from '../sso/sign-on-lapse.ts';
import { isRecentLogin } from '../users/issue-times.ts';
import { recordSshKeyLogin } from '../users/last-login.ts';
import { LoginStore, findLoginEndMs } from './login-records.ts';
import type { LoginRecord } from './login-records.ts';
import { OidcRelyingParty } from '../sso/oidc.ts';
import { OidcError } from '../sso/oidc-error.ts';
import type { ExternalIdentity } from '../sso/oidc-identity.ts';
import { PasskeyService } from '../mfa/passkeys.ts';
import { PendingPasskeys } from '../mfa/pending-passkeys.ts';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import type { RegistrySettings } from '../../config.ts';
import type { BrowserKeys } from '../../certificates/ca/browser-keys.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';
import type { FactorStore } from '../mfa/factors.ts';

export interface LoginServiceDeps {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly activePolicy: Pick<ActivePolicy, 'checkNotHeldBack'>;
  readonly passwords: PasswordHasher;
  readonly enrolments: EnrolmentService;
  readonly signer: Pick<StatementSigner, 'accessToken'>;
  readonly domain: string;
  /** The web UI's host:port, or an empty string if it is not configured. */
  readonly page: string;
  readonly userTtlMs: number;
  readonly audit: AuditLog;
  /** Undefined if SSO is not configured. */
  readonly oidc: OidcRelyingParty | undefined;
  readonly passkeys: PasskeyService;
  readonly loginStore: LoginStore;
  readonly mfa: MfaService;
}

export interface LoginOrigin {
  /** Client IP address. */
  readonly address: string;
  /** The client's self-reported name. */
  readonly client: string;
  /** Whether a root proxy composed the request or could read it. */
  readonly isReadableByRootProxy: boolean;
}

/** An access token and its expiry time in Unix milliseconds. */
interface IssuedToken {
  readonly token: Secret<string>;
  readonly notAfterMs: number;
}

export interface UserLoginResult {
  readonly user: string;
  readonly enrolled: EnrolmentResult;
  readonly accessToken: IssuedToken;
  /**
   * Whether the user authenticated with a method that only the web UI offers. If so, a root proxy may hold this login's
   * key.
   */
  readonly isFromWeb?: boolean;
  /** See `LoginRecord`. Only single sign-on sets it. */
  readonly authenticatedAtMs?: number | undefined;
  /** When the user presented a second factor, in Unix milliseconds. */
  readonly mfaAtMs?: number | undefined;
}

const MS_PER_SECOND = 1_000;
/** Per-replica login rate limit, applied per known device, or otherwise per user and source network. */
const LOGINS = { perSecond: 0.25, burst: 20 } as const;
/** Per-replica limit on a user's password attempts from all networks in which they have no active login. */
const UNKNOWN_NETWORK_LIMITS = { perSecond: 0.25, burst: 60 } as const;
const MAX_COUNTED = 10_000;
/** Maximum clock skew tolerated between this replica and the one that wrote a revocation. */
const MAX_SKEW_MS = 3_000;

/**
 * Authenticates users by password, SSO, passkey or SSH key.
 *
 * Methods reject with a RegistryRequestError or a StoreDownError.
 */
export class LoginService {
  readonly #deps: LoginServiceDeps;
  readonly #rate = new RateQuota(LOGINS, MAX_COUNTED);
  readonly #unknownNetworkRate = new RateQuota(UNKNOWN_NETWORK_LIMITS, MAX_COUNTED);

  constructor(deps: LoginServiceDeps) {
    this.#deps = deps;
  }

  get passkeys(): PasskeyService {
    return this.#deps.passkeys;
  }

  get mfa(): MfaService {
    return this.#deps.mfa;
  }

  get loginStore(): LoginStore {
    return this.#deps.loginStore;
  }

  get oidc(): OidcRelyingParty | undefined {
    return this.#deps.oidc;
  }

  /**
   * Logs in with a password. Attempts are rate-limited, but an attacker cannot lock out a previously used device.
   *
   * @param request PKCS #10 in PEM.
   * @param device The key fingerprint of an earlier login by this user, if the client proved that it holds the key.
   */
  async withPassword(
    user: string,
    password: string,
    request: string,
    origin: LoginOrigin,
    device: string | undefined,
  ): Promise<UserLoginResult> {
    const { address, client, isReadableByRootProxy } = origin;
    this.#takePermit(user, address, device);
    if (device === undefined && !(await this.#hasLoginFrom(user, address)))
      this.#take(this.#unknownNetworkRate, user, user, address);
    const read = await this.#deps.users.find(user);
    const { record } = read;
    const caller = device === undefined ? 'anonymous' : 'known';
    const matches = await this.#deps.passwords.matches(user, password, record?.password, caller);
    if (record === undefined || !matches) {
      const problem = new RegistryRequestError('login-refused', 'incorrect user name or password');
      throw this.#refused(user, address, record === undefined ? 'unknown user' : 'wrong password', problem);
    }
    const purpose = { kind: 'login', by: 'password', request, client, isRelayed: isReadableByRootProxy } as const;
    await this.#requireSecondFactor(record, purpose, address);
    return this.#issueCredentials(read, record, request, address);
  }

  /** Completes a login whose challenge has been answered. */
  async afterSecondFactor(user: string, request: string, address: string): Promise<UserLoginResult> {
    const read = await this.#deps.users.find(user);
    if (read.record === undefined) throw this.#refused(user, address, 'removed meanwhile', userRemovedError());
    return this.#issueCredentials(read, read.record, request, address);
  }

  /** Rejects with the code `mfa-required` if the login must first answer a challenge. */
  async #requireSecondFactor(record: UserRecord, purpose: ChallengePurpose, address: string): Promise<void> {
    if (record.disabled) return;
    const challenge = await this.#deps.mfa.challengeLogin(record, purpose, address).catch((error: unknown) => {
      throw error instanceof RegistryRequestError ? this.#refused(record.name, address, error.message, error) : error;
    });
    if (challenge === undefined) return;
    // The first factor was correct. If no `user.mfa` entry follows this audit entry, the credential may have been
    // stolen.
    const [identity, by] = [`user/${record.name}`, purpose.kind === 'login' ? purpose.by : purpose.kind];
    this.#deps.audit.record({
      kind: 'user.mfa-challenged',
      actor: identity,
      subject: identity,
      outcome: 'done',
      details: { address, by },
      // An empty `change` tells a restore that this release logs single sign-ons as separate events.
      change: {},
    });
    // Only clients that do not support challenges display this message.
    const message = 'this login needs a second factor, which this version of Xylem does not support';
    throw new RegistryRequestError('mfa-required', message, 'upgrade it', { challenge });
  }

  /** Starts single sign-on and returns the provider's URL. `isWeb` is set if a root proxy sent the request. */
  startSignOn(login: SignOnStartRequest, isWeb: boolean, address: string): Promise<string> {
    return this.#withProvider(address, (oidc) => oidc.start(login, isWeb));
  }

  /** Logs in with the authorization response that the provider gave the browser. */
  async finishSignOn(login: SignOnFinishRequest, isWeb: boolean, address: string): Promise<UserLoginResult> {
    const identity = await this.#withProvider(address, (oidc) => oidc.finish(login, isWeb));
    return this.#withIdentity(identity, login.request, { address, client: login.client, isReadableByRootProxy: isWeb });
  }

  /** Logs in with an ID token, whose nonce must derive from `salt` and the requested key; see `signOnSecrets`. */
  async withIdToken(idToken: string, salt: string, request: string, origin: LoginOrigin): Promise<UserLoginResult> {
    const identity = await this.#withProvider(origin.address, (oidc) => oidc.verifyIdToken(idToken, salt, request));
    return this.#withIdentity(identity, request, origin);
  }

  async #withIdentity(identity: ExternalIdentity, request: string, origin: LoginOrigin): Promise<UserLoginResult> {
    const { users, oidc } = this.#deps;
    const { address, client } = origin;
    this.#takePermit(identity.user, address);
    try {
      await users.recordExternal(identity);
    } catch (error) {
      this.#record(identity.user, address, error instanceof Error ? error.message : 'single sign-on');
      throw error;
    }
    const read = await users.find(identity.user);
    if (read.record === undefined) throw this.#refused(identity.user, address, 'removed meanwhile', userRemovedError());
    const { isFromWeb, authentication } = identity;
    const mfaAtMs = oidc && readProviderMfa(authentication, oidc.settings, Date.now());
    const authenticatedAtMs = await this.#withProvider(address, (each) => each.findAuthenticationTime(authentication));
    if (mfaAtMs === undefined) {
      await this.#requireSecondFactor(
        read.record,
        { kind: 'login', by: 'single sign-on', request, client, isRelayed: origin.isReadableByRootProxy || isFromWeb },
        address,
      );
    }
    return {
      ...(await this.#issueCredentials(read, read.record, request, address)),
      isFromWeb,
      authenticatedAtMs,
      mfaAtMs,
    };
  }

  async withPasskey(response: AuthenticationResponseJSON, request: string, address: string): Promise<UserLoginResult> {
    const { users, passkeys } = this.#deps;
    const user = passkeys.userOf(response);
    if (user !== undefined) this.#takePermit(user, address);
    const read = user === undefined ? undefined : await users.find(user);
    if (read?.record !== undefined && (await passkeys.verifyAssertion(read.record, response))) {
      this.#checkNotLapsed(read.record, 'passkey', address);
      // A passkey with user verification counts as two factors. Use the challenge's creation time, so that replaying
      // the response cannot make the verification appear more recent.
      const mfaAtMs = passkeys.challengeTime(response);
      return { ...(await this.#issueCredentials(read, read.record, request, address)), isFromWeb: true, mfaAtMs };
    }
    const problem = new RegistryRequestError(
      'login-refused',
      'the passkey was not recognized',
      'use another sign-in method',
    );
    throw this.#refused(user, address, 'wrong passkey', problem);
  }

  /**
   * Logs in with an SSH key. It issues only an access token, which is cheap enough for many logins per second.
   *
   * @param key The public key in base64-encoded SSH wire format.
   */
  async withSshKey(user: string, key: string, proof: SshAuthSignature, address: string): Promise<IssuedToken> {
    if (!(await isSignedBy(key, proof))) throw this.#refused(user, address, 'wrong signature', sshKeyError());
    const { record } = await this.#deps.users.find(user);
    if (record !== undefined) {
      this.#checkNotLapsed(record, 'SSH key', address);
      await this.#requireSecondFactor(record, { kind: 'ssh-key', key }, address);
    }
    return this.issueForSshKey(user, key, address);
  }

  /** Call this only after the credential was verified, because the error describes the account. */
  #checkNotLapsed(record: UserRecord, credential: 'SSH key' | 'passkey', address: string): void {
    const { store, page } = this.#deps;
    if (record.disabled || Date.now() < findLapseMs(store.mirror, record)) return;
    throw this.#refused(record.name, address, 'no recent single sign-on', lapsedError(credential, page));
  }

  /**
   * Issues the access token for an SSH key login. The caller must have verified the signature and any required second
   * factor.
   */
  async issueForSshKey(user: string, key: string, address: string, mfaAtMs?: number): Promise<IssuedToken> {
    const { store, users, audit, mfa } = this.#deps;
    const problem = sshKeyError();
    const read = await users.find(user);
    if (read.record?.disabled !== false) throw this.#refused(user, address, 'disabled', problem);
    this.#deps.activePolicy.checkNotHeldBack(read.record);
    await this.#waitUntilUsable(user);
    const issuedAtMs = Date.now();
    const token = this.#accessToken(user, issuedAtMs, 'ssh-key');
    // Fail if the key is removed or the user is disabled concurrently.
    const isHeld = read.record.sshKeys.some((line) => extractSshKey(line) === key);
    if (!isHeld || !(await store.commit({ compares: [compareUnchanged(read)], steps: [] }))) {
      throw this.#refused(user, address, 'changed meanwhile', problem);
    }
    const details = { address, by: 'ssh-key', issuedAtMs, notAfterMs: token.notAfterMs };
    await audit.commit({
      kind: 'user.login',
      actor: `user/${user}`,
      subject: `user/${user}`,
      outcome: 'done',
      details,
    });
    if (mfaAtMs !== undefined) await mfa.sessions.record(hashSecret(token.token.reveal()), mfaAtMs, token.notAfterMs);
    void recordSshKeyLogin(store, user, Date.now());
    return token;
  }

  /**
   * Returns the user's record before a credential change. The login is checked again against the store, because a reset
   * at another replica may not have reached the mirror yet.
   */
  async readAccount(user: string, issuedAtMs: number): Promise<UserRecord> {
    const read = await this.#deps.users.read(user);
    const refusal = findUserRefusal(read, issuedAtMs);
    if (refusal === undefined && read.record !== undefined) return read.record;
    throw new RegistryRequestError('revoked', refusal ?? '', chooseLoginRemedy(read), { status: 401 });
  }

  /** Whether the user has presented a credential recently. A single sign-on alone does not show that; it can be silent. */
  async isRecent(user: string, issuedAtMs: number): Promise<boolean> {
    if (!isRecentLogin(issuedAtMs)) return false;
    return isRecentLogin((await this.#deps.loginStore.find(user, issuedAtMs))?.authenticatedAtMs ?? issuedAtMs);
  }

  /**
   * Checks the password of a user who is already logged in. One rate limit per user covers the attempts from all
   * networks.
   */
  async confirmPassword({ name, password: stored }: UserRecord, password: string, address: string): Promise<void> {
    this.#take(this.#rate, `confirm ${name}`, name, address);
    if (await this.#deps.passwords.matches(name, password, stored, 'known')) return;
    const problem = new RegistryRequestError('wrong-password', 'the current password is incorrect');
    throw this.#refused(name, address, 'wrong current password', problem);
  }

  #takePermit(user: string, address: string, device?: string): void {
    // Count attempts per network, so that an attacker elsewhere cannot exhaust the user's quota.
    this.#take(this.#rate, device ?? `user/${user} ${addressLimitKey(address)}`, user, address);
  }

  /** Returns the user's logins that have neither expired nor been revoked, newest first. */
  async listLogins(user: string): Promise<readonly LoginRecord[]> {
    const [read, logins] = await Promise.all([this.#deps.users.read(user), this.#deps.loginStore.of(user)]);
    return logins
      .filter(({ issuedAtMs }) => findUserRefusal(read, issuedAtMs) === undefined)
      .map(({ apps, ...login }) =>
        apps === undefined || Date.now() < login.notAfterMs
          ? login
          : { ...login, notAfterMs: findLoginEndMs({ ...login, apps }), client: `${login.client} (apps only)`.trim() },
      );
  }

  /** Whether the user has a login from this network. */
  async #hasLoginFrom(user: string, address: string): Promise<boolean> {
    const logins = await this.#deps.loginStore.of(user);
    return logins.some((login) => addressLimitKey(login.address) === addressLimitKey(address));
  }

  #take(quota: RateQuota, of: string, user: string, address: string): void {
    const answer = quota.take(of, performance.now());
    if (answer.kind === 'granted') return;
    throw this.#refused(user, address, 'too many logins', rateLimitError(answer.retryAfterMs));
  }

  /** Runs a step of single sign-on, and audits its failure. */
  async #withProvider<T>(address: string, step: (oidc: OidcRelyingParty) => Promise<T>): Promise<T> {
    const { oidc } = this.#deps;
    if (oidc === undefined)
      throw new RegistryRequestError(
        'no-single-sign-on',
        'single sign-on is not configured',
        'xylem login --user NAME',
      );
    try {
      return await step(oidc);
    } catch (error) {
      if (!(error instanceof OidcError)) throw error;
      const code = error.kind === 'unavailable' ? 'unavailable' : 'login-refused';
      throw this.#refused(undefined, address, error.message, new RegistryRequestError(code, error.message));
    }
  }

  /** Issues credentials. The transaction checks that the record is unchanged, in case the user was just disabled. */
  async #issueCredentials(
    read: VersionedRecord<UserRecord>,
    record: UserRecord,
    request: string,
    address: string,
  ): Promise<UserLoginResult> {
    const user = record.name;
    if (record.disabled) {
      const problem = new RegistryRequestError('user-disabled', 'the user is disabled', 'ask an administrator');
      throw this.#refused(user, address, 'disabled', problem);
    }
    this.#deps.activePolicy.checkNotHeldBack(record);
    await this.#waitUntilUsable(user);
    const { enrolments, users } = this.#deps;
    const enrolled = await enrolments.issueUser(read, request, address).catch(async (error: unknown) => {
      // A registry of 0.8 rewrites a user's record, with the same content, when it finds that the user needs a second
      // factor. Read it again instead of failing the login, because the user's one-time code has already been consumed.
      const again = await users.find(user).catch(() => undefined);
      if (again === undefined || !isRewrite(read, again)) throw error;
      return enrolments.issueUser(again, request, address);
    });
    return { user, enrolled, accessToken: this.#accessToken(user, enrolled.certificate.issuedAtMs) };
  }

  /** Signs an access token. It shares `issuedAtMs` with the login's certificate, so one revocation covers both. */
  #accessToken(user: string, issuedAtMs: number, by?: AccessToken['by']): IssuedToken {
    const { signer, domain, userTtlMs } = this.#deps;
    const token = signer.accessToken({ user, domain, login: loginId(user, issuedAtMs), by }, userTtlMs, issuedAtMs);
    return { token: new Secret(token), notAfterMs: issuedAtMs + userTtlMs };
  }

  /**
   * Waits until this registry would accept new credentials. Callers are checked against the mirror, which may not have
   * a user whom another registry has just added or enabled. And issue times have one-second precision, so credentials
   * from the second of the user's last revocation, such as a password change or a logout, would be treated as revoked.
   */
  async #waitUntilUsable(user: string): Promise<void> {
    const { users, store } = this.#deps;
    const secondMs = Math.floor(Date.now() / MS_PER_SECOND) * MS_PER_SECOND;
    const logoutKey = revocationKey(loginRevocationName(`user/${user}`, secondMs));
    const [{ state }, { modRevision }, logout] = await Promise.all([
      users.read(user),
      users.find(user),
      store.read(logoutKey, decodeRevocation),
    ]);
    await store.mirror.reach(modRevision);
    const revokedBeforeMs = Math.max(state?.revokedBeforeMs ?? 0, logout.record === undefined ? 0 : secondMs + 1);
    const waitMs = Math.ceil(revokedBeforeMs / MS_PER_SECOND) * MS_PER_SECOND - Date.now();
    if (waitMs > MAX_SKEW_MS) {
      const problem = "the registries' clocks are out of sync";
      throw new RegistryRequestError('unavailable', problem, 'try again', {
        retryAfter: Math.ceil(waitMs / MS_PER_SECOND),
      });
    }
    // Add 1 ms, because a timer can fire that much early relative to the wall clock.
    if (waitMs > 0) await sleep(waitMs + 1);
  }

  #refused(
    user: string | undefined,
    address: string,
    cause: string,
    problem: RegistryRequestError,
  ): RegistryRequestError {
    this.#record(user, address, cause);
    return problem;
  }

  #record(user: string | undefined, address: string, cause: string): void {
    const actor = user === undefined ? 'anonymous' : `user/${user}`;
    const details = { address, cause: cause.slice(0, 200) };
    this.#deps.audit.record({ kind: 'user.login-refused', actor, subject: actor, outcome: 'denied', details });
  }
}

function rateLimitError(waitMs: number): RegistryRequestError {
  const seconds = Math.ceil(waitMs / MS_PER_SECOND);
  const remedy = `try again in ${seconds} s; devices that have logged in before are not affected`;
  return new RegistryRequestError('too-many', 'too many login attempts for this user', remedy, { retryAfter: seconds });
}

function sshKeyError(): RegistryRequestError {
  return new RegistryRequestError('login-refused', 'the SSH key was not accepted');
}

function userRemovedError(): RegistryRequestError {
  return new RegistryRequestError('login-refused', 'the user was removed during login');
}

interface LoginOptions {
  readonly settings: Pick<RegistrySettings, 'domain' | 'root' | 'authority' | 'oidc'>;
  readonly caService: CaService;
  readonly users: UserStore;
  readonly passwords: PasswordHasher;
  readonly factors: FactorStore;
  readonly activePolicy: ActivePolicy;
  readonly audit: AuditLog;
  readonly browserKeys: BrowserKeys;
  readonly signer: StatementSigner;
}

export function openLogins(options: LoginOptions): LoginService {
  const { settings, caService, users, browserKeys } = options;
  const { domain, root: page = '', authority, oidc } = settings;
  const { store, enrolments } = caService;
  const relyingParty = oidc === undefined ? undefined : new OidcRelyingParty(oidc, settings.root);
  const passkeys = new PasskeyService({ users, pending: new PendingPasskeys(store), keys: browserKeys, page });
  const loginStore = new LoginStore(store);
  const { userTtlMs } = authority;
  const canReauthenticate = oidc === undefined || supportsReauthentication(oidc);
  const mfa = new MfaService({ ...options, store, passkeys, page, canReauthenticate });
  const deps = { ...options, store, enrolments, domain, page, userTtlMs, passkeys, loginStore, mfa };
  return new LoginService({ ...deps, oidc: relyingParty });
}

/** Whether the record was written again without a change. The order of publications depends on the writer. */
function isRewrite(before: VersionedRecord<UserRecord>, after: VersionedRecord<UserRecord>): boolean {
  const content = ({ record }: typeof before): unknown => record && { ...record, published: new Set(record.published) };
  return before.modRevision !== after.modRevision && isDeepStrictEqual(content(before), content(after));
}
