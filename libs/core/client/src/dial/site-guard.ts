import { errorMessage } from '@xylem/base';
import { sshKeyLine } from '@xylem/pki';
import { findSiteProblem, formatSiteLine, formatSshFingerprint, listSignersFor } from '@xylem/pki/signers';
import type { AllowedSigner, SshSignature } from '@xylem/pki/signers';
import { NOTED_SITES_FILE, PINNED_SITES_FILE, SiteListFile } from '../profiles/known-sites.ts';
import type { SiteList } from '../profiles/known-sites.ts';
import { nameProfileInRemedies } from '../profiles/profiles.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';

/**
 * Decides whether the other end of a connection is the site that the user knows. It depends on nothing that the server
 * signs or says. In each method, `proof` is undefined if the lane is unsealed or the agent has proved no key.
 */
export class SiteGuard {
  readonly #identityDir: string;
  readonly #pinned: SiteListFile;
  readonly #noted: SiteListFile;
  readonly #note: (text: string) => void;
  /** The latest warning about each site. */
  readonly #warnings = new Map<string, string>();
  /** The pins of each site, so that a dial does not search the whole list. */
  readonly #pinsBySite = new WeakMap<SiteList, Map<string, readonly AllowedSigner[]>>();

  constructor(identityDir: string, note: (text: string) => void) {
    this.#identityDir = identityDir;
    this.#pinned = new SiteListFile(identityDir, PINNED_SITES_FILE);
    this.#noted = new SiteListFile(identityDir, NOTED_SITES_FILE);
    this.#note = note;
  }

  requiresProof(site: string): boolean {
    return this.#findPins(site) !== undefined;
  }

  /** Whether the proof would cause neither a refusal nor the first warning about the site. */
  isExpected(site: string, proof: SshSignature | undefined): boolean {
    try {
      const pins = this.#findPins(site);
      if (pins !== undefined) return describeMismatch(site, pins, proof, 'pinned') === undefined;
      const noted = this.#warnings.has(site) ? [] : listSignersFor(this.#noted.read().signers, site);
      return noted.length === 0 || describeMismatch(site, noted, proof, 'first seen') === undefined;
    } catch {
      // `observe` and `check` report a damaged list.
      return false;
    }
  }

  /** Throws a CommandError unless the pins allow sending data. Call it for each dial, because the pins can change. */
  check(site: string, proof: SshSignature | undefined): void {
    const pins = this.#findPins(site);
    if (pins === undefined) return;
    const mismatch = describeMismatch(site, pins, proof, 'pinned');
    if (mismatch === undefined) return;
    const message = `${mismatch}; no data was sent; ${describeRemedy(site, pins, proof)}`;
    throw new CommandError(STATUS.denied, nameProfileInRemedies(message, this.#identityDir));
  }

  /** For a site without a pin, notes its key on first use, and warns if the key has changed. Call it for a new lane. */
  observe(site: string, proof: SshSignature | undefined): void {
    if (this.requiresProof(site)) return;
    try {
      const noted = listSignersFor(this.#noted.read().signers, site);
      if (noted.length === 0) return proof && this.#remember(site, proof);
      const mismatch = describeMismatch(site, noted, proof, 'first seen');
      if (mismatch !== undefined) this.#warn(site, `${mismatch}; ${describeRemedy(site, noted, proof)}`);
    } catch (error) {
      this.#warn(site, `cannot remember the key of site ${site}: ${errorMessage(error)}`);
    }
  }

  /** Returns the lines that must accept the site's proof, or undefined if the site needs no proof. */
  #findPins(site: string): readonly AllowedSigner[] | undefined {
    const list = this.#pinned.read();
    if (list.signers.length === 0) return list.isStrict ? [] : undefined;
    const bySite = this.#pinsBySite.get(list) ?? new Map<string, readonly AllowedSigner[]>();
    const pins = bySite.get(site) ?? listSignersFor(list.signers, site);
    if (pins.length === 0) return list.isStrict ? pins : undefined;
    this.#pinsBySite.set(list, bySite.set(site, pins));
    return pins;
  }

  #remember(site: string, { key }: SshSignature): void {
    const { signers, pinsOnFirstUse } = this.#pinned.read();
    const isRenamed = signers.some((signer) => signer.key.plain.equals(key.plain));
    // Trust the CA too, so that it can vouch for a spare agent or new hardware.
    const authority = key.certificate?.authority;
    const lines = [formatSiteLine(site, key), ...(authority ? [formatSiteLine(site, authority, true)] : [])];
    (pinsOnFirstUse || isRenamed ? this.#pinned : this.#noted).append(lines);
  }

  #warn(site: string, text: string): void {
    if (this.#warnings.get(site) === text) return;
    this.#warnings.set(site, text);
    this.#note(`xylem: warning: ${nameProfileInRemedies(text, this.#identityDir)}\n`);
  }
}

function describeMismatch(
  site: string,
  known: readonly AllowedSigner[],
  proof: SshSignature | undefined,
  kind: 'pinned' | 'first seen',
): string | undefined {
  const problem = proof && findSiteProblem(known, proof, site, Date.now());
  if (proof !== undefined && problem === undefined) return undefined;
  const proved = proof === undefined ? 'proved no key' : `proved the key ${formatSshFingerprint(proof.key)}`;
  if (known.length === 0) return `site ${site} ${proved}, and strict mode refuses a site that you have not pinned`;
  const keys = known.map(({ key, isAuthority }) => `${isAuthority ? 'the CA ' : ''}${formatSshFingerprint(key)}`);
  const offered = [proof?.key, proof?.key.certificate?.authority];
  // Explain why a key or CA that is listed does not count, for example because its line has expired.
  const cause = known.some(({ key }) => offered.some((each) => each?.plain.equals(key.plain))) ? ` (${problem})` : '';
  return `site ${site} may be an impostor: it ${proved}, but its ${kind} key is ${keys.join(' or ')}${cause}`;
}

function describeRemedy(site: string, known: readonly AllowedSigner[], proof: SshSignature | undefined): string {
  if (proof !== undefined) {
    const command = `xylem site pin ${site} ${sshKeyLine(proof.key.plain, '').trim()}`;
    return `if xylem site status on the site's machine shows the new key, accept it: ${command}`;
  }
  const causes = 'a proof needs a locked site, and an agent of release 0.7 or later';
  if (known.length === 0) return `${causes}; to allow such sites again: xylem site pin --no-strict`;
  return `${causes}; to connect without one: xylem site unpin ${site}`;
}
