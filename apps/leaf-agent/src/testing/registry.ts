import { generateKeyPairSync } from 'node:crypto';
import { canonicalText, normalise } from '@xylem/control';
import type { ProxyRecord } from '@xylem/control';
import { membershipDigest, signDial, StatementSigner, unsignedDial } from '@xylem/trust/tokens';
import type { LeafPolicy, Session, WantedDial } from '@xylem/trust/tokens';
import type { CertificateIssuer } from '@xylem/trust/pki';
import type { Policy } from '@xylem/trust/policy';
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
/** What root proxies sign their users' dials with. */
const SESSION_KEYS = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** What a root proxy says to show that a user of its session asks for a dial. */
export function bySession(session: string, dial: WantedDial, entry = 'p1', nowMs = Date.now()): carry.UserRequest {
  return {
    who: { $case: 'session', value: session },
    signature: signDial(SESSION_KEYS.privateKey, unsignedDial(entry, dial.port, nowMs), dial),
  };
}

/** Signs what a registry would, and what none would. */
export class SigningRegistry {
  readonly #signer: StatementSigner;

  private constructor(signer: StatementSigner) {
    this.#signer = signer;
  }

  /** @param now Its clock. */
  static of(authority: CertificateIssuer, now: () => number = Date.now): SigningRegistry {
    return new SigningRegistry(new StatementSigner({ issuer: () => authority, now }));
  }

  /** Of alice at root proxy p1, unless `changes` say otherwise. */
  session(changes: Partial<Session> = {}, lifetimeMs = 600_000): string {
    const key = SESSION_KEYS.publicKey.export({ type: 'spki', format: 'der' });
    const session = { user: 'alice', proxy: 'p1', login: 'login-1', loginAtMs: Date.now(), key };
    return this.#signer.session({ ...session, ...changes }, lifetimeMs);
  }

  /** The signed statement about a list as of a revision. */
  statement(revision: bigint, proxies: readonly tunnel.ProxyInfo[]): string {
    const list = canonicalText(normalise(proxies.flatMap(recordOf)));
    return this.#signer.membership({ revision, sha256: membershipDigest(list) }, HOUR_MS);
  }

  /** Every user may dial everything, unless `changes` say otherwise. */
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

/** Names that are none are signed as if they were not there: no registry would. */
function recordOf({ id, incarnation, state }: tunnel.ProxyInfo): ProxyRecord[] {
  if (!isProxyId(id) || !isIncarnation(incarnation)) return [];
  return [{ id, incarnation, state: state === tunnel.ProxyState.PROXY_STATE_READY ? 'ready' : 'draining' }];
}
