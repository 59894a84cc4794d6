import { createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { BoundedMap, addressOf } from '@xylem/base';
import {
  CLOCK_TOLERANCE_MS,
  isSignedDial,
  isUnsigned,
  VerifiedCertificates,
  SIGNED_DIAL_MS,
} from '@xylem/trust/tokens';
import type { StatementVerifier, WantedDial } from '@xylem/trust/tokens';
import { describeIdentity } from '@xylem/trust/pki';
import { decide, denialText, isOpenWay } from '@xylem/trust/policy';
import type { carry } from '@xylem/wire';
import type { KnownPolicy } from './leaf-policy.ts';

export interface AdmissionOptions {
  readonly domain: string;
  readonly leaf: string;
  /** PEM of every root that is trusted now. */
  readonly trust: () => string;
  readonly verifier: Pick<StatementVerifier, 'session'>;
  readonly policy: KnownPolicy;
}

export type DialVerdict =
  /** `by`: `certificate`, or the login whose session it was. `owner`: only the same one may go on with the connection. */
  | { readonly kind: 'granted'; readonly user: string; readonly by: string; readonly owner: string }
  /** `user`: the user that signed the dial; undefined without proof, and then the audit log names the root proxy. */
  | {
      readonly kind: 'refused';
      readonly cause: DialRefusal;
      readonly detail: string;
      readonly user: string | undefined;
    };

/**
 * `unasked`: no user's request came with the dial. `invalid`: it does not verify, or is for another dial. `no-policy`: no registry's word that is still
 * good has reached this agent. `stale`: authentic, but too old or too new by this agent's clock; a paused agent or clock
 * skew causes that behind an honest root proxy.
 */
export type DialRefusal = (typeof DIAL_REFUSALS)[number] | 'stale';
export const DIAL_REFUSALS = ['unasked', 'invalid', 'revoked', 'replay', 'full', 'no-policy', 'policy'] as const;

/** A dial as it would be made. */
export interface RequestedDial {
  readonly userRequest: carry.UserRequest | undefined;
  /** The root proxy at the other end of the lane. */
  readonly proxy: string;
  readonly node: string;
  /** Never 0. */
  readonly port: number;
  /** The root proxy records the shell that the dial is for. */
  readonly recorded?: boolean | undefined;
  /** The connection is there already. */
  readonly resumes?: WantedDial['resumes'];
}

/** The user of a dial, and the login that it depends on. */
interface Asker {
  readonly kind: 'asker';
  readonly user: string;
  readonly by: string;
  /** The user, and the root proxy that acts for the user where there is no certificate. */
  readonly owner: string;
  /** Signs this user's dials. */
  readonly key: KeyObject;
  /** The root proxy that has the user's session, and needs no signature on a lane of its own. */
  readonly proxy?: string;
  /** Identities and when they got what was shown: none may be revoked since. */
  readonly issued: readonly (readonly [identity: string, atMs: number])[];
  /** The one dial that the user has published; undefined: all that the policy allows. */
  readonly only?: string | undefined;
}

type Refused = Extract<DialVerdict, { kind: 'refused' }>;

interface KnownSession {
  readonly asker: Asker;
  /** Monotonic. */
  readonly until: number;
}

/** Users whose certificates and sessions are remembered, each. */
const MAX_USERS = 1_024;
/** Sessions are verified anew this often: so the end of a registry's certificate, or of a root, is noticed. */
const RECHECK_MS = 60_000;
const PATIENCE_MS = 1_000;

/**
 * Decides about each dial: a user who is connected to a root proxy asks for it, and the policy that a registry signed allows it. Needs no
 * registry, and believes no root proxy: only one to which the user has come can sign for the user.
 */
export class DialAdmission {
  readonly #options: AdmissionOptions;
  readonly #seen: SeenDials;
  readonly #certificates: VerifiedCertificates;
  readonly #sessions = new BoundedMap<string, KnownSession>(MAX_USERS);

  constructor(options: AdmissionOptions) {
    this.#options = options;
    this.#seen = new SeenDials({ now: () => performance.now(), wallNow: () => Date.now() });
    this.#certificates = new VerifiedCertificates({ domain: options.domain, eku: 'client' }, MAX_USERS);
  }

  /** Never rejects. */
  async check({ userRequest, proxy, node, port, recorded = false, resumes }: RequestedDial): Promise<DialVerdict> {
    const { leaf, policy } = this.#options;
    const asker = await this.#askerOf(userRequest);
    if (asker.kind === 'refused') return asker;
    const { user } = asker;
    const wanted = { user, leaf, node, port, resumes };
    const flaw = this.#flawOf(userRequest?.signature, asker, proxy, wanted);
    if (flaw !== undefined) return flaw;
    if (asker.only !== undefined && asker.only !== addressOf(wanted))
      return refused('invalid', `the user has published ${asker.only}, and not this`);
    const revoked = asker.issued.find(([identity, atMs]) => policy.isRevoked(identity, atMs));
    if (revoked !== undefined) return refused('revoked', `${revoked[0]} was revoked`, user);
    const verdict = this.#decide(wanted, asker, recorded);
    if (verdict.kind === 'granted') return verdict;
    // The root proxy has asked the same policy, so it may have heard of a new one a moment earlier.
    await policy.newer(PATIENCE_MS);
    return this.#decide(wanted, asker, recorded);
  }

  #decide(wanted: WantedDial, { by, owner }: Asker, isRecorded: boolean): DialVerdict {
    const { user } = wanted;
    const current = this.#options.policy.current();
    if (current === undefined) {
      const detail = 'the agent has no policy that a registry signed within 15 minutes; try again when one answers';
      return refused('no-policy', detail, user);
    }
    const decision = decide(current.policy, { ...wanted, groups: [] });
    if (isOpenWay(decision, isRecorded)) return { kind: 'granted', user, by, owner };
    return refused('policy', denialText(decision, wanted), user);
  }

  async #askerOf(request: carry.UserRequest | undefined): Promise<Asker | Refused> {
    switch (request?.who?.$case) {
      case 'certificate':
        return this.#certificate(request.who.value.certificates);
      case 'session':
        return this.#session(request.who.value);
      default:
        return refused('unasked', 'the root proxy does not show that a user asks for this dial');
    }
  }

  #certificate([der]: readonly Uint8Array[]): Asker | Refused {
    const verified = this.#certificates.verify(der, this.#options.trust(), Date.now());
    if (verified.kind === 'problem')
      return refused(verified.isUntimely ? 'stale' : 'invalid', `the user's certificate: ${verified.detail}`);
    const { identity, publicKey: key, issuedAtMs } = verified;
    if (identity.kind !== 'user') {
      return refused('invalid', `the certificate is that of ${describeIdentity(identity)}; only users dial`);
    }
    const { user } = identity;
    const own = `user/${user}`;
    return { kind: 'asker', user, by: 'certificate', owner: own, key, issued: [[own, issuedAtMs]] };
  }

  async #session(text: string): Promise<Asker | Refused> {
    const known = this.#sessions.get(text);
    if (known !== undefined && performance.now() < known.until) return known.asker;
    const verdict = await this.#options.verifier.session(text);
    if (verdict.kind === 'refused')
      return refused(verdict.isUntimely ? 'stale' : 'invalid', `the user's session: ${verdict.detail}`);
    const { user, proxy, login, loginAtMs, key, only } = verdict.content;
    const publicKey = keyOf(key);
    if (publicKey === undefined) return refused('invalid', "the user's session: its key is none");
    const asker: Asker = {
      kind: 'asker',
      user,
      by: `login ${login}`,
      owner: `user/${user} at proxy/${proxy}`,
      key: publicKey,
      proxy,
      only,
      issued: [
        [`user/${user}`, loginAtMs],
        [`proxy/${proxy}`, verdict.issuedAtMs],
      ],
    };
    const leftMs = verdict.expiresAtMs + CLOCK_TOLERANCE_MS - Date.now();
    this.#sessions.set(text, { asker, until: performance.now() + Math.min(RECHECK_MS, leftMs) });
    return asker;
  }

  #flawOf(
    signature: carry.DialSignature | undefined,
    asker: Asker,
    proxy: string,
    wanted: WantedDial,
  ): Refused | undefined {
    if (signature === undefined) return refused('unasked', 'the user has not signed for this dial');
    if (isUnsigned(signature) && asker.proxy === proxy) return undefined;
    if (!isSignedDial(signature, asker.key, wanted))
      return refused('invalid', 'the user signed for another dial than this');
    switch (this.#seen.take(signature.nonce.toString('latin1'), Number(signature.signedAtMs))) {
      case 'new':
        return undefined;
      case 'stale':
        return refused(
          'stale',
          "the dial's signature is too old or too new for the agent's clock: the agent was paused, or clocks differ; run: xylem doctor",
          asker.user,
        );
      case 'replay':
        return refused('replay', 'this dial was made before');
      case 'full':
        return refused('full', 'the agent makes more dials than it can remember; try again later');
    }
  }
}

function keyOf(der: Buffer): KeyObject | undefined {
  try {
    const key = createPublicKey({ key: der, format: 'der', type: 'spki' });
    return key.asymmetricKeyDetails?.namedCurve === 'prime256v1' ? key : undefined;
  } catch {
    return undefined;
  }
}

function refused(cause: DialRefusal, detail: string, user?: string): Refused {
  return { kind: 'refused', cause, detail, user };
}

type Freshness = 'new' | 'replay' | 'stale' | 'full';

interface Clocks {
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** Milliseconds since 1970. */
  readonly wallNow: () => number;
}

interface Seen {
  readonly at: number;
  readonly signedAtMs: number;
}

/** A signature by a clock that is a minute ahead counts until a minute after its end. */
const KEEP_MS = SIGNED_DIAL_MS + 2 * CLOCK_TOLERANCE_MS;
/** Over 400 dials a second for as long as each is kept; some 100 bytes each. */
const MAX_SEEN = 65_536;

/** Makes sure that a signed dial is made once, and soon after it was signed. */
export class SeenDials {
  readonly #clocks: Clocks;
  readonly #limit: number;
  /** By nonce, in the order of time. */
  readonly #seen = new Map<string, Seen>();
  /** Users' clocks have passed this moment. Setting the agent's clock back revives no older dial. */
  #floorMs = 0;

  /** @param limit Default 65,536. */
  constructor(clocks: Clocks, limit = MAX_SEEN) {
    this.#clocks = clocks;
    this.#limit = limit;
  }

  /** Takes a nonce down, whose signature was verified. Only `new` may be dialled. */
  take(nonce: string, signedAtMs: number): Freshness {
    const at = this.#clocks.now();
    this.#forget(at);
    if (this.#seen.has(nonce)) return 'replay';
    const ageMs = this.#clocks.wallNow() - signedAtMs;
    const isCurrent = ageMs >= -CLOCK_TOLERANCE_MS && ageMs <= SIGNED_DIAL_MS + CLOCK_TOLERANCE_MS;
    if (!isCurrent || signedAtMs <= this.#floorMs) return 'stale';
    if (this.#seen.size >= this.#limit) return 'full';
    this.#seen.set(nonce, { at, signedAtMs });
    return 'new';
  }

  #forget(now: number): void {
    for (const [nonce, { at, signedAtMs }] of this.#seen) {
      if (now - at <= KEEP_MS) return;
      this.#seen.delete(nonce);
      this.#floorMs = Math.max(this.#floorMs, signedAtMs);
    }
  }
}
