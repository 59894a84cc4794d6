import { join } from 'node:path';
import { isDiskFault } from '@xylem/audit';
import { activeRoot, installIssuedCertificate, memoryTlsSource } from '@xylem/pki';
import type { Identity, IssuedCertificate, TlsSource } from '@xylem/pki';
import type { Keyring } from './keyring.ts';

/** User name prefix of each registry's local administrator. */
export const ADMIN_PREFIX = 'admin@';

/** Tolerance for small backward corrections of the wall clock. */
const CLOCK_STEP_MS = 1_000;

export interface OwnIdentityOptions {
  readonly domain: string;
  readonly registry: string;
  /** Directory for the local administrator's credentials. */
  readonly adminDirectory: string;
  /** Host at which this machine reaches the enrolment listener. Defaults to 127.0.0.1. */
  readonly enrolHost?: string;
  readonly keyring: Keyring;
  readonly certificateTtlMs: number;
  readonly userTtlMs: number;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

/**
 * The two certificates that a replica issues locally. The replica's own certificate is held in memory. The local
 * administrator's is written to a directory that only the service's operating system account can read. Each renewal
 * generates a new key.
 */
export class OwnIdentity {
  readonly tls: TlsSource;
  readonly #options: OwnIdentityOptions;
  readonly #source: ReturnType<typeof memoryTlsSource>;
  #own: IssuedCertificate;
  #admin: IssuedCertificate | undefined;
  #unsaved: Error | undefined;
  #enrolPort = 1;

  private constructor(options: OwnIdentityOptions, own: IssuedCertificate) {
    this.#options = options;
    this.#own = own;
    this.#source = memoryTlsSource(toTlsMaterial(own));
    this.tls = this.#source;
  }

  static async open(options: OwnIdentityOptions): Promise<OwnIdentity> {
    return new OwnIdentity(options, await issueOwn(options));
  }

  get notAfterMs(): number {
    return this.#own.notAfterMs;
  }

  /** Whether either certificate has expired. This lasts only if the root has expired. */
  get isExpired(): boolean {
    return this.#options.now() > Math.min(this.#own.notAfterMs, this.#admin?.notAfterMs ?? Infinity);
  }

  /** Why the disk did not take the administrator's credentials. Each call of `renewIfDue` tries again. */
  get unsaved(): Error | undefined {
    return this.#unsaved;
  }

  /** Writes the administrator's credentials, which record `enrolPort` as the enrolment port. */
  async start(enrolPort: number): Promise<void> {
    this.#enrolPort = enrolPort;
    await this.#renewAdmin();
  }

  /**
   * Renews the certificates that are past half their lifetime, or all of them if the CA has `changed`. Returns whether
   * the replica's own certificate was renewed.
   */
  async renewIfDue(changed: boolean): Promise<boolean> {
    const now = this.#options.now();
    if (!changed && now > activeRoot(this.#options.keyring.trust).notAfterMs) return false;
    const isOwnDue = changed || isDue(this.#own, now);
    if (isOwnDue) {
      this.#own = await issueOwn(this.#options);
      this.#source.replace(toTlsMaterial(this.#own));
    }
    if (changed || this.#admin === undefined || this.#unsaved !== undefined || isDue(this.#admin, now))
      await this.#renewAdmin();
    return isOwnDue;
  }

  async #renewAdmin(): Promise<void> {
    const { domain, registry, keyring, userTtlMs, adminDirectory } = this.#options;
    const identity: Identity = { kind: 'user', user: `${ADMIN_PREFIX}${registry}` };
    const issued = await keyring.issuer.issue(identity, userTtlMs);
    try {
      installIssuedCertificate(adminDirectory, identity, issued, {
        domain,
        trustGeneration: keyring.trust.generation,
        enrol: [{ host: this.#options.enrolHost ?? '127.0.0.1', port: this.#enrolPort }],
      });
      this.#unsaved = undefined;
    } catch (error) {
      if (!(error instanceof Error && [error, error.cause].some(isDiskFault))) throw error;
      this.#unsaved = error;
    }
    this.#admin = issued;
  }
}

async function issueOwn({ keyring, registry, certificateTtlMs }: OwnIdentityOptions): Promise<IssuedCertificate> {
  return keyring.issuer.issue({ kind: 'registry', registry }, certificateTtlMs);
}

/** Reports whether a certificate is past half its lifetime, or is not yet valid because the clock was set back. */
function isDue({ issuedAtMs, notAfterMs }: IssuedCertificate, now: number): boolean {
  return now >= (issuedAtMs + notAfterMs) / 2 || now < issuedAtMs - CLOCK_STEP_MS;
}

function toTlsMaterial({ ca, cert, key }: IssuedCertificate): ReturnType<TlsSource['current']> {
  return { ca, cert, key: key.reveal() };
}

export function getAdminDirectory(dataDir: string): string {
  return join(dataDir, 'admin');
}
