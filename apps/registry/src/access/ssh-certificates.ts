import type { KeyObject } from 'node:crypto';
import type { Target } from '@xylem/base';
import type { AuditLog } from '@xylem/trust/audit';
import { CLOCK_TOLERANCE_MS } from '@xylem/trust/tokens';
import { SshNodeAuthority } from '@xylem/trust/pki';
import { denialText } from '@xylem/trust/policy';
import type { PolicyInForce } from './active-policy.ts';
import type { Keyring } from '../ca/keyring.ts';

/** One user at one node, and the key that the user will log in with. */
export interface SshQuestion extends Target {
  readonly user: string;
  readonly key: KeyObject;
  /** The account that the user wants; no certificate is issued unless the policy gives it. */
  readonly login?: string | undefined;
}

export interface SshAnswer {
  /** Empty where the policy gives the user no login there. */
  readonly certificate: string;
  readonly logins: readonly string[];
  readonly notAfterMs: number;
  /** As `SshCertificates.authorities`. */
  readonly authorities: readonly string[];
  /** Why there are no logins; empty when there are. */
  readonly denial: string;
}

/** A login begins within that time; it may last longer. */
const LIFETIME_MS = 5 * 60_000;

export interface SshParts {
  readonly keyring: Keyring;
  readonly policy: PolicyInForce;
  readonly audit: AuditLog;
}

/** Lets users log in at SSH servers, under the names that the policy gives them. */
export class SshCertificates {
  readonly #parts: SshParts;

  constructor(parts: SshParts) {
    this.#parts = parts;
  }

  /** Lines for the node's `TrustedUserCAKeys`: two while the root rotates. */
  authorities(node: string, leaf: string): readonly string[] {
    return this.#authoritiesOf(`${node}.${leaf}`).map(({ line }) => line);
  }

  answer({ user, leaf, node, port, key, login }: SshQuestion): SshAnswer {
    const { policy, audit } = this.#parts;
    const question = { user, leaf, node, port };
    const [authority] = this.#authoritiesOf(`${node}.${leaf}`);
    const authorities = this.authorities(node, leaf);
    const logins = policy.loginsFor(question);
    const isWrongLogin = login !== undefined && logins.length > 0 && !logins.includes(login);
    if (authority === undefined || logins.length === 0 || isWrongLogin) {
      const denial = isWrongLogin
        ? `the policy does not allow the login name ${login}`
        : denialText(policy.decide(question), question);
      const subject = `${node}.${leaf}:${port}`;
      audit.record({
        kind: 'user.ssh-refused',
        actor: `user/${user}`,
        subject,
        outcome: 'denied',
        details: { cause: denial },
      });
      return { certificate: '', logins, notAfterMs: 0, authorities, denial };
    }
    const nowMs = Date.now();
    const notAfterMs = nowMs + LIFETIME_MS;
    const certificate = authority.certify({ key, user, logins, notBeforeMs: nowMs - CLOCK_TOLERANCE_MS, notAfterMs });
    const details = { logins: logins.join(' ') };
    audit.record({ kind: 'user.ssh', actor: `user/${user}`, subject: `${node}.${leaf}`, outcome: 'done', details });
    return { certificate, logins, notAfterMs, authorities, denial: '' };
  }

  /** The first one signs. */
  #authoritiesOf(node: string): readonly SshNodeAuthority[] {
    return this.#parts.keyring.secrets.map((secret) => new SshNodeAuthority(secret, node));
  }
}
