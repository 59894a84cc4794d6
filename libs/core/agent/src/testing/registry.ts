import { generateKeyPairSync } from 'node:crypto';
import { serializeProxyRecords, normaliseProxyRecords } from '@xylem/discovery';
import type { ProxyRecord } from '@xylem/discovery';
import { membershipDigest, signDial, StatementSigner, unsignedDial } from '@xylem/pki/statements';
import type { LeafPolicy, SessionStatement, SignedDialFields } from '@xylem/pki/statements';
import type { CertificateIssuer } from '@xylem/pki';
import type { Policy } from '@xylem/policy';
import { tunnel } from '@xylem/wire';
import type { carry } from '@xylem/wire';
import { isIncarnation, isProxyId } from '@xylem/base';

const HOUR_MS = 3_600_000;
const OPEN: Policy = {
  groups: new Map(),
  admins: [],
  rules: [
    {
      name: 'open',
      effect: 'allow',
      subjects: [{ kind: 'everyone' }],
      leaves: ['*'],
      targets: [{ node: '*', ports: undefined }],
    },
  ],
  cutOpenConnections: true,
};
/** Key with which root proxies sign their users' dials. */
const SESSION_KEYS = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** Builds the proof that a user with a session at a root proxy requested a dial. */
export function buildSessionProof(
  session: string,
  dial: SignedDialFields,
  entry = 'p1',
  nowMs = Date.now(),
): carry.UserRequest {
  return {
    who: { $case: 'session', value: session },
    signature: signDial(SESSION_KEYS.privateKey, unsignedDial(entry, dial.port, nowMs), dial),
  };
}

/** Fake registry that signs both valid and deliberately invalid statements. */
export class SigningRegistry {
  readonly #signer: StatementSigner;

  private constructor(signer: StatementSigner) {
    this.#signer = signer;
  }

  /** @param now Clock used for the statements' timestamps. */
  static of(authority: CertificateIssuer, now: () => number = Date.now): SigningRegistry {
    return new SigningRegistry(new StatementSigner({ issuer: () => authority, now }));
  }

  /** Signs a session for alice at root proxy p1, with `changes` applied. */
  session(changes: Partial<SessionStatement> = {}, lifetimeMs = 600_000): string {
    const key = SESSION_KEYS.publicKey.export({ type: 'spki', format: 'der' });
    const session = { user: 'alice', proxy: 'p1', login: 'login-1', loginAtMs: Date.now(), key };
    return this.#signer.session({ ...session, ...changes }, lifetimeMs);
  }

  /** Signs a member list at a revision. */
  statement(revision: bigint, proxies: readonly tunnel.ProxyInfo[]): string {
    const list = serializeProxyRecords(normaliseProxyRecords(proxies.flatMap(recordOf)));
    return this.#signer.membership({ revision, sha256: membershipDigest(list) }, HOUR_MS);
  }

  addresses(...current: readonly string[]): string {
    return this.#signer.addresses({ revision: 1, current, earlier: [] });
  }

  /** Signs a policy that allows everything, with `changes` applied. */
  leafPolicy(changes: Partial<LeafPolicy> = {}, lifetimeMs = 900_000): string {
    return this.#signer.leafPolicy(
      { leaf: 'berlin', revision: 1n, policyVersion: 1, policy: OPEN, revoked: new Map(), ...changes },
      lifetimeMs,
    );
  }

  snapshot(revision: bigint, proxies: readonly tunnel.ProxyInfo[]): tunnel.DiscoveryRequest {
    return { revision, proxies: [...proxies], statement: this.statement(revision, proxies) };
  }
}

/** Signs gossip, omitting invalid root proxy names from the statement. */
function recordOf({ id, incarnation, state }: tunnel.ProxyInfo): ProxyRecord[] {
  if (!isProxyId(id) || !isIncarnation(incarnation)) return [];
  return [{ id, incarnation, state: state === tunnel.ProxyState.PROXY_STATE_READY ? 'ready' : 'draining' }];
}
