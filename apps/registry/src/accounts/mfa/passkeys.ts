import type { AuthenticationResponseJSON, RegistrationResponseJSON } from '@simplewebauthn/server';
import { RegistryRequestError } from '@xylem/operations/errors';
import { isUserName } from '@xylem/pki';
import type { Passkey, UserRecord } from '../../store/records/user-record.ts';
import type { UserStore } from '../users/users.ts';
import type { BrowserKeys } from '../../certificates/ca/browser-keys.ts';
import { approvalCode } from './pending-passkeys.ts';
import type { PendingPasskeys } from './pending-passkeys.ts';

export interface PasskeyServiceDeps {
  readonly users: UserStore;
  readonly pending: PendingPasskeys;
  readonly keys: Pick<BrowserKeys, 'seal'>;
  /** The web UI's host:port. */
  readonly page: string;
}

/** The parameters that a browser needs to prompt for a passkey. */
export interface PasskeyChallenge {
  /** The challenge, encoded as base64url. */
  readonly challenge: string;
  /** The WebAuthn relying party ID, which is the web UI's host name. */
  readonly rpId: string;
}

/** Lifetime of a challenge, long enough for the user to fetch their authenticator. */
const CHALLENGE_TTL_MS = 5 * 60_000;
const MAX_PASSKEYS = 16;
/** WebAuthn's limit on the size of a user handle. */
const MAX_NAME_BYTES = 64;
const PURPOSE = 'passkey';
const DOMAIN = /[a-z]/;

/** Implements passkey (WebAuthn) sign-in. Browsers bind a passkey to the web UI's host name, preventing phishing. */
export class PasskeyService {
  readonly #deps: PasskeyServiceDeps;
  readonly #rpId: string;
  readonly #origins: string[];

  constructor(deps: PasskeyServiceDeps) {
    this.#deps = deps;
    const { hostname = '', origin = '' } = URL.parse(`https://${deps.page}`) ?? {};
    this.#rpId = hostname;
    // Browsers treat plain HTTP as a secure context only on localhost.
    this.#origins = hostname === 'localhost' ? [origin, `http://${deps.page}`] : [origin];
  }

  /** Creates a challenge. Returns undefined if the web UI has no host name, which WebAuthn requires. */
  question(): PasskeyChallenge | undefined {
    if (!DOMAIN.test(this.#rpId)) return undefined;
    return { challenge: this.#deps.keys.seal.encrypt(String(Date.now()), PURPOSE), rpId: this.#rpId };
  }

  /** Returns the user name claimed in the response, without verifying it. */
  userOf({ response }: AuthenticationResponseJSON): string | undefined {
    const name = Buffer.from(response.userHandle ?? '', 'base64url').toString('utf8');
    return isUserName(name) ? name : undefined;
  }

  /**
   * Verifies that the response comes from one of the user's passkeys, with user presence and verification.
   *
   * @param challenge The challenge that must have been signed. Defaults to any recent one from `question`.
   */
  async verifyAssertion(
    record: UserRecord,
    response: AuthenticationResponseJSON,
    challenge?: string,
  ): Promise<boolean> {
    const passkey = record.passkeys.find(({ id }) => id === response.id);
    if (passkey === undefined) return false;
    const { verifyAuthenticationResponse } = await import('@simplewebauthn/server');
    const { id, counter } = passkey;
    const credential = { id, counter, publicKey: new Uint8Array(Buffer.from(passkey.publicKey, 'base64')) };
    const expected = { ...this.#expected(), ...(challenge !== undefined && { expectedChallenge: challenge }) };
    const verdict = await verifyAuthenticationResponse({ response, credential, ...expected }).catch(() => undefined);
    return verdict?.verified === true;
  }

  /**
   * Stores a passkey as pending and returns its approval code. A root proxy serves the web UI and could have created
   * the passkey itself, so the passkey becomes usable only after `approve`. Rejects with a RegistryRequestError if the
   * response is invalid.
   *
   * @param name A label that helps the user tell their passkeys apart.
   */
  async propose(user: string, name: string, response: RegistrationResponseJSON): Promise<string> {
    const added = await this.verifyRegistration(user, name, response);
    await this.#deps.pending.put(user, added);
    return approvalCode(added);
  }

  /** Returns the passkey in a registration response, without storing it. Rejects if the response is invalid. */
  async verifyRegistration(user: string, name: string, response: RegistrationResponseJSON): Promise<Passkey> {
    if (Buffer.byteLength(user) > MAX_NAME_BYTES) {
      throw new RegistryRequestError('invalid', `passkeys require a user name of at most ${MAX_NAME_BYTES} bytes`);
    }
    const { verifyRegistrationResponse } = await import('@simplewebauthn/server');
    const verdict = await verifyRegistrationResponse({ response, ...this.#expected() }).catch(() => undefined);
    if (verdict?.verified !== true)
      throw new RegistryRequestError('invalid', 'the passkey could not be verified; try again');
    const { id, publicKey, counter } = verdict.registrationInfo.credential;
    return {
      id,
      publicKey: Buffer.from(publicKey).toString('base64'),
      counter,
      name,
      addedAtMs: Date.now(),
    };
  }

  /** Returns when the challenge in a verified sign-in response was made, in Unix milliseconds. */
  challengeTime({ response }: AuthenticationResponseJSON): number {
    const { challenge } = JSON.parse(Buffer.from(response.clientDataJSON, 'base64url').toString()) as {
      challenge: string;
    };
    return Math.min(Date.now(), Number(this.#deps.keys.seal.decrypt(challenge, PURPOSE) ?? 0));
  }

  /** The approval code of the user's pending passkey, if there is one. */
  async pendingCode(user: string): Promise<string | undefined> {
    const pending = await this.#deps.pending.get(user);
    return pending && approvalCode(pending);
  }

  /** Activates the pending passkey and returns its name. The caller must ensure that no root proxy made the request. */
  async approve(user: string, code: string): Promise<string> {
    const added = await this.#deps.pending.get(user);
    if (added === undefined || approvalCode(added).replaceAll('-', '') !== code.toLowerCase().replaceAll('-', '')) {
      const remedy = 'sign in to the web UI as the same user, add the passkey again, and approve it within 10 minutes';
      throw new RegistryRequestError('invalid', `user ${user} has no pending passkey with this code`, remedy);
    }
    await this.#deps.users.changePasskeys(user, (passkeys) => {
      if (passkeys.length >= MAX_PASSKEYS)
        throw new RegistryRequestError('invalid', `a user can have at most ${MAX_PASSKEYS} passkeys`);
      return [...passkeys.filter((each) => each.id !== added.id), added];
    });
    await this.#deps.pending.delete(user);
    return added.name;
  }

  remove(user: string, id: string): Promise<UserRecord> {
    return this.#deps.users.changePasskeys(user, (passkeys) => passkeys.filter((each) => each.id !== id));
  }

  #expected() {
    return {
      expectedChallenge: (challenge: string): boolean => this.#isValidChallenge(challenge),
      expectedOrigin: this.#origins,
      expectedRPID: this.#rpId,
      requireUserVerification: true,
    };
  }

  /** Validates a challenge. Root proxies also hold the sealing key, so future-dated challenges are rejected too. */
  #isValidChallenge(challenge: string): boolean {
    const madeAt = Number(this.#deps.keys.seal.decrypt(challenge, PURPOSE) ?? 0);
    return Math.abs(Date.now() - madeAt) < CHALLENGE_TTL_MS;
  }
}
