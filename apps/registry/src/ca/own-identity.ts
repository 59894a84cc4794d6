import { join } from 'node:path';
import { installIssued, memoryTlsSource } from '@xylem/trust/pki';
import type { Identity, IssuedCertificate, TlsSource } from '@xylem/trust/pki';
import type { Keyring } from './keyring.ts';

/** Users with this prefix are the registries' own administrators. */
export const ADMIN_PREFIX = 'admin@';

/** The wall clock is corrected by small steps all the time. */
const CLOCK_STEP_MS = 1_000;

export interface OwnIdentityOptions {
  readonly domain: string;
  readonly registry: string;
  /** Folder of the administrator's credentials. */
  readonly adminDirectory: string;
  readonly keyring: Keyring;
  readonly certificateTtlMs: number;
  readonly userTtlMs: number;
  /** Wall clock. */
  readonly now: () => number;
}

/**
 * The certificates that a replica gives itself: its own, kept in memory, and its administrator's, kept in a folder that only its system
 * user can read. Both with a new key each time.
 */
export class OwnIdentity {
  readonly tls: TlsSource;
  readonly #options: OwnIdentityOptions;
  readonly #source: ReturnType<typeof memoryTlsSource>;
  #own: IssuedCertificate;
  #admin: IssuedCertificate | undefined;
  #enrolPort = 1;

  private constructor(options: OwnIdentityOptions, own: IssuedCertificate) {
    this.#options = options;
    this.#own = own;
    this.#source = memoryTlsSource(materialOf(own));
    this.tls = this.#source;
  }

  static async open(options: OwnIdentityOptions): Promise<OwnIdentity> {
    return new OwnIdentity(options, await issueOwn(options));
  }

  get notAfterMs(): number {
    return this.#own.notAfterMs;
  }

  /** Writes the administrator's credentials; `enrolPort`: where they say that enrolment is. */
  async start(enrolPort: number): Promise<void> {
    this.#enrolPort = enrolPort;
    await this.#renewAdmin();
  }

  /** Renews certificates past half their life, or all of them when the trusted roots or the signing key have changed. True when the own certificate is a new one. */
  async tend(changed: boolean): Promise<boolean> {
    const now = this.#options.now();
    const isOwnDue = changed || isDue(this.#own, now);
    if (isOwnDue) {
      this.#own = await issueOwn(this.#options);
      this.#source.replace(materialOf(this.#own));
    }
    if (changed || this.#admin === undefined || isDue(this.#admin, now)) await this.#renewAdmin();
    return isOwnDue;
  }

  async #renewAdmin(): Promise<void> {
    const { domain, registry, keyring, userTtlMs, adminDirectory } = this.#options;
    const identity: Identity = { kind: 'user', user: `${ADMIN_PREFIX}${registry}` };
    const issued = await keyring.issuer.issue(identity, userTtlMs);
    installIssued(adminDirectory, identity, issued, {
      domain,
      trustGeneration: keyring.trust.generation,
      enrol: [{ host: '127.0.0.1', port: this.#enrolPort }],
    });
    this.#admin = issued;
  }
}

async function issueOwn({ keyring, registry, certificateTtlMs }: OwnIdentityOptions): Promise<IssuedCertificate> {
  return keyring.issuer.issue({ kind: 'registry', registry }, certificateTtlMs);
}

/** Past half its life; or from ahead of a clock that was set back since: nobody else takes that for valid yet. */
function isDue({ issuedAtMs, notAfterMs }: IssuedCertificate, now: number): boolean {
  return now >= (issuedAtMs + notAfterMs) / 2 || now < issuedAtMs - CLOCK_STEP_MS;
}

function materialOf({ ca, cert, key }: IssuedCertificate): ReturnType<TlsSource['current']> {
  return { ca, cert, key: key.reveal() };
}

export function adminDirectoryOf(dataDir: string): string {
  return join(dataDir, 'admin');
}
