/**
 * The restrictions that a site's owner sets on this machine. The switch (`xylem site close` and `open`) decides which
 * nodes accept connections at all. The lock (`xylem site lock`) admits only logins that a listed SSH key has signed.
 * Both can only narrow a grant, and depend on nothing that a registry or a root proxy can sign.
 */
import { X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import { compareVersions } from '@xylem/base/versions';
import { foldCase } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { expandHome } from '@xylem/platform/home';
import {
  createSiteProof,
  findReleaseProblem,
  formatSignedLogin,
  formatSshFingerprint,
  parseRevokedKeys,
  verifySignedLogin,
} from '@xylem/pki/signers';
import type { SignedLogin, VerifiedLogin } from '@xylem/pki/signers';
import type { UpgradeOrderStatement } from '@xylem/pki/statements';
import type { Denial } from '@xylem/policy';
import { VERSION } from '@xylem/service/version';
import type { tunnel } from '@xylem/wire';
import type { NetworkGate } from '../networks/gate.ts';
import type { NodeDialFailure } from '../nodes/connect.ts';
import type { NodeAddress, NodeList } from '../nodes/list.ts';
import type { DialActor, DialRequester } from '../trust/dial-authenticator.ts';
import { locateRevokedKeys, readLock, readUpgradeSigners } from './lock.ts';
import type { LockSettings, SiteLock } from './lock.ts';
import { locateSiteKey, readSiteKey } from './site-key.ts';
import type { StoredSiteKey } from './site-key.ts';
import { findSwitchFile, isOpen, readSwitch } from './switch.ts';
import type { SiteSwitch, SwitchSettings } from './switch.ts';
import { NOTHING_UNSAVED, listUnsavedWarnings, narrowLock } from './unsaved.ts';
import type { UnsavedRestrictions } from './unsaved.ts';

export interface OwnerSettings extends SwitchSettings {
  readonly lock?: LockSettings | undefined;
  readonly upgrade?: { readonly signersFile?: string | undefined };
}

/** What the agent enforces at present. */
export interface OwnerState {
  readonly open: SiteSwitch['open'];
  readonly lock: LockSettings | undefined;
  readonly problems: readonly string[];
  /** Restrictions that exist only in the running agent's memory. An older agent does not report them. */
  readonly unsaved?: UnsavedRestrictions;
}

interface OwnerGateDeps {
  readonly nodes: Pick<NodeList, 'addresses' | 'book'>;
  readonly networks: Pick<NetworkGate, 'compareHosts'>;
}

const MAX_LOGINS = 256;
const CLOSED = 'the site is closed by its owner, who can run: xylem site open';
const UNSIGNED =
  'it admits only the xylem command, with a login that an SSH key has signed: xylem login --sign-with KEY';
const UNUSABLE =
  "its list of keys is malformed or unreadable; xylem site status on the agent's machine has the details";

export class OwnerGate {
  /** Called when the switch or the lock has changed. */
  onChanged: () => void = () => undefined;
  readonly #deps: OwnerGateDeps;
  readonly #logins = new BoundedMap<string, VerifiedLogin & { readonly text: string }>(MAX_LOGINS);
  #settings: OwnerSettings;
  #switch: SiteSwitch = { open: [] };
  #lock: SiteLock | undefined;
  #siteKey: StoredSiteKey & { readonly version?: string } = {};
  /** The latest proof, and the PEM certificate that it is for. */
  #proof: { readonly certificate: string; readonly text: string } | undefined;
  #unsaved = NOTHING_UNSAVED;
  #version = '';

  constructor(settings: OwnerSettings, deps: OwnerGateDeps) {
    this.#deps = deps;
    this.#settings = settings;
    this.reload();
  }

  /** Whether anything is closed or locked. */
  get isRestricted(): boolean {
    return this.#lock !== undefined || !isOpen(this.#switch);
  }

  get state(): OwnerState {
    const missing = this.#listMissingNodes().map(
      (name) =>
        `the locked node ${name} is not offered by this agent, so all nodes are locked; offer it or remove it from lock.nodes`,
    );
    const problems = [
      this.#switch.problem ?? [],
      this.#lock?.problem ?? [],
      this.#siteKey.problem ?? [],
      this.#readUpgradeSigners()?.problem ?? [],
      missing,
      listUnsavedWarnings(this.#unsaved),
    ].flat();
    return { open: this.#switch.open, lock: this.#settings.lock, problems, unsaved: this.#unsaved };
  }

  /** Throws, and changes nothing, if a key is malformed. */
  setUnsaved(unsaved: UnsavedRestrictions): void {
    parseRevokedKeys(unsaved.revoked);
    this.#unsaved = unsaved;
    this.reload();
  }

  /** Applies changed settings and files, and closes nodes whose time limit has passed. It is cheap enough to poll. */
  reload(settings = this.#settings): void {
    const { lock, identity } = (this.#settings = settings);
    this.#reloadSiteKey();
    this.#switch = this.#unsaved.isClosed ? { open: [] } : readSwitch(findSwitchFile(settings));
    const files = [lock?.signersFile, lock?.revokedKeysFile, lock && locateRevokedKeys(identity.dir)].map(
      (file) => file && identifyVersion(file),
    );
    const [version, problem] = [JSON.stringify([this.#switch, lock, files, this.#unsaved]), this.#lock?.problem];
    // Reread the lock after a problem too, because an unreadable file may become readable without changing.
    if (version !== this.#version || problem !== undefined)
      this.#lock = lock && narrowLock(readLock(lock, identity.dir), this.#unsaved);
    if (version === this.#version && problem === this.#lock?.problem) return;
    this.#version = version;
    this.onChanged();
  }

  #reloadSiteKey(): void {
    const directory = expandHome(this.#settings.identity.dir);
    const { key, certificate } = locateSiteKey(directory);
    const version = [key, certificate].map(identifyVersion).join();
    if (version === this.#siteKey.version && this.#siteKey.problem === undefined) return;
    this.#siteKey = { ...readSiteKey(directory), version };
    this.#proof = undefined;
  }

  /** Signs the agent's PEM certificate with the site's key. The key outlasts an unlock, so that pins keep working. */
  proveSite(site: string, certificate: string): string | undefined {
    const { siteKey } = this.#siteKey;
    // The server issues the certificate. Use the parser that matched it with the agent's key, so that no other is signed.
    if (siteKey !== undefined && this.#proof?.certificate !== certificate)
      this.#proof = { certificate, text: createSiteProof(siteKey, site, new X509Certificate(certificate).raw) };
    return this.#proof?.text;
  }

  findClosure(node: string): Denial | undefined {
    return isOpen(this.#switch, node) ? undefined : { reason: 'closed', detail: `${CLOSED} ${node} --for 2h` };
  }

  /** Returns the time at which the node closes, in Unix milliseconds, if it is open for a limited time. */
  findOpeningEnd(node: string): number | undefined {
    const openings = this.#switch.open.filter((opening) => (opening.node ?? node) === node);
    const endMs = Math.max(...openings.map(({ until }) => (until === undefined ? Infinity : Date.parse(until))));
    return Number.isFinite(endMs) ? endMs : undefined;
  }

  /** Checks the switch and the lock without DNS. `checkHost` covers other names that resolve to a locked host. */
  findDenial(node: string, address: NodeAddress, requester: DialRequester): Denial | undefined {
    const isLocked = this.#isLockedByName(node) || this.#isLockedAddress(address);
    return this.findClosure(node) ?? (isLocked ? this.#findLockDenial(requester) : undefined);
  }

  /** Whether the requester may reach only hosts that are not locked. */
  needsHostCheck(requester: DialRequester): boolean {
    return this.#settings.lock?.nodes !== undefined && this.#findLockDenial(requester) !== undefined;
  }

  /**
   * Refuses an address that may be a locked node's host. Otherwise returns the address, pinned to the IP addresses that
   * were checked.
   */
  async checkHost(
    address: NodeAddress,
    requester: DialRequester,
    signal: AbortSignal,
  ): Promise<NodeAddress | NodeDialFailure | Denial> {
    const compared = await this.#deps.networks.compareHosts(address, this.#settings.lock?.nodes ?? [], signal);
    if ('kind' in compared) return compared;
    return (
      (compared.mayBeSame ? this.#findLockDenial(requester, 'the target may be on a host that') : undefined) ??
      compared.address
    );
  }

  /**
   * Returns a function that reports whether a node is closed or locked, for display in node lists. It makes no DNS
   * query, so it can miss another name of a locked host.
   */
  describeNodes(): (node: string) => 'closed' | 'locked' | undefined {
    const namesOf = (node: string): readonly string[] =>
      this.#deps.nodes.book.index.listOtherNames({ node, isListedNode: true }).map((name) => name.node);
    const hosts = new Set(this.#settings.lock?.nodes?.flatMap(namesOf));
    const isLocked = (node: string): boolean =>
      this.#isLockedByName(node) || (hosts.size > 0 && namesOf(node).some((name) => hosts.has(name)));
    return (node) => (isOpen(this.#switch, node) ? (isLocked(node) ? 'locked' : undefined) : 'closed');
  }

  /** Returns the fingerprint of the SSH key that signed a login, even if the lock does not list that key. */
  identifySigner({ signed }: DialActor): string | undefined {
    const signature = signed && this.#verify(signed).signature;
    return signature && formatSshFingerprint(signature.key);
  }

  /**
   * Returns the reason to refuse an upgrade, if any. The switch and the lock restrict upgrades, because a new build
   * could ignore them. `upgrade.signersFile` takes the place of the lock's signers, but not of its other settings.
   */
  findUpgradeRefusal(order: UpgradeOrderStatement, release: tunnel.SignedRelease | undefined): string | undefined {
    if (!isOpen(this.#switch)) return `${CLOSED} --for 2h`;
    const own = this.#readUpgradeSigners();
    const list = own === undefined ? this.#lock : { ...own, ...this.#lock, signers: own.signers };
    if (list === undefined) return undefined;
    const subject = own === undefined ? 'the site is locked by its owner' : 'the agent requires signed upgrades';
    const refuse = (cause?: string): string | undefined => cause && `${subject}, and ${cause}`;
    if (list.problem !== undefined) return refuse(UNUSABLE);
    if (listUnsavedWarnings(this.#unsaved).length > 0)
      return refuse(
        "a restart would readmit a key whose removal or revocation is not saved yet; xylem site status on the agent's machine has the remedy",
      );
    // Refuse downgrades, because the signature of an earlier release stays valid even if that release has a known
    // vulnerability.
    if (compareVersions(order.version, VERSION) < 0) return refuse('accepts no downgrade');
    if (release === undefined) return refuse('no SSH signature came with the release (SHA256SUMS.sig)');
    return refuse(findReleaseProblem(list, release, order));
  }

  #readUpgradeSigners(): SiteLock | undefined {
    const file = this.#settings.upgrade?.signersFile;
    return file === undefined ? undefined : readUpgradeSigners(file, this.#settings.identity.dir);
  }

  /**
   * If the lock lists a node that the agent does not offer, that node's host is unknown, so every node counts as
   * locked.
   */
  #isLockedByName(node: string): boolean {
    const { lock } = this.#settings;
    return lock !== undefined && (lock.nodes?.includes(node) !== false || this.#listMissingNodes().length > 0);
  }

  #isLockedAddress(address: NodeAddress): boolean {
    return (this.#settings.lock?.nodes ?? [])
      .flatMap((name) => [...(this.#deps.nodes.addresses.get(name)?.values() ?? [])])
      .some((locked) => identifyHost(locked) === identifyHost(address));
  }

  #listMissingNodes(): readonly string[] {
    return this.#settings.lock?.nodes?.filter((name) => !this.#deps.nodes.addresses.has(name)) ?? [];
  }

  #findLockDenial({ signed }: DialRequester, subject = 'the node'): Denial | undefined {
    const lock = this.#lock;
    if (lock === undefined) return undefined;
    const problem = signed ? this.#verify(signed).findProblem(lock, signed.presentedAtMs) : UNSIGNED;
    if (problem === undefined) return undefined;
    return { reason: 'locked', detail: `${subject} is locked by its owner, and ${lock.problem ? UNUSABLE : problem}` };
  }

  #verify(login: SignedLogin): VerifiedLogin {
    const subject = formatSignedLogin(login);
    const known = this.#logins.get(subject);
    if (known?.text === login.signature) return known;
    const verified = { ...verifySignedLogin(login), text: login.signature };
    this.#logins.set(subject, verified);
    return verified;
  }
}

function identifyHost(address: NodeAddress): string {
  return 'path' in address || ['127.0.0.1', '::1'].includes(address.host) ? 'localhost' : foldCase(address.host);
}

function identifyVersion(file: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(expandHome(file));
    return `${ino} ${size} ${ctimeMs}`;
  } catch {
    return '';
  }
}
