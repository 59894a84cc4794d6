import { randomBytes } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorCode, errorMessage } from '@xylem/base';
import type { HttpProxy, TransportSelector } from '@xylem/net';
import { canUseSymlinks, syncDirectory } from '@xylem/platform';
import * as z from 'zod';
import { formatTokenCommand } from '../authority/renew.ts';
import { generatePrivateKey, derivePublicKey } from '../certificates/keys.ts';
import { identityUri } from '../certificates/identity.ts';
import type { Identity } from '../certificates/identity.ts';
import type { IssuedCertificate } from '../certificates/issuer.ts';
import {
  KeyFileError,
  makePrivateDirectory,
  readCertificateFile,
  readKeyFile,
  createKeyFile,
  writeCertificateFile,
  writeKeyFile,
} from './key-file.ts';
import { Secret } from './secret.ts';
import { readStable, verifyTlsMaterial } from './tls-material.ts';
import type { TlsMaterial } from './tls-material.ts';

/**
 * Layout of an identity directory:
 *
 *     ca.pem cert.pem key.pem identity.json    symlinks into `current`, for tools that read PEM files
 *     current                                  symlink to the active version, replaced atomically on renewal
 *     v<generation>-<random>/                  the four files of one version, immutable once active
 *     next-key.pem                             the key of a pending request, stored so that it can be retried
 *
 * A reader that resolves `current` once sees a consistent version. A crash leaves either the old or the new version.
 *
 * Without symlinks, as on Windows, `current` is a text file with the name of the active version, and the four files are
 * copies. Both layouts can be read on every system.
 */
const CURRENT = 'current';
const NEXT_KEY = 'next-key.pem';
const METADATA_FILE = 'identity.json';
const FILES = ['ca.pem', 'cert.pem', 'key.pem', METADATA_FILE] as const;
const VERSION = /^v(\d{1,16})-[0-9a-f]{8}$/;
/** The files that `link` and `writeKeyFile` leave after a crash. The directory may also hold a user's own files. */
const TEMPORARY = /\.[0-9a-f-]{16,36}\.tmp$/;
/** Lets another process finish reading the previous version during a renewal. */
const RETAINED_VERSIONS = 2;
const CRASH_AGE_MS = 60_000;
const START_ATTEMPTS = 5;

const address = z.strictObject({ host: z.string().min(1), port: z.int().min(1).max(65_535) });

const facts = z.object({
  identity: z.string(),
  domain: z.string(),
  generation: z.int().nonnegative(),
  issuedAtMs: z.int(),
  notAfterMs: z.int(),
  trustGeneration: z.int().nonnegative(),
  enrol: z.array(address).min(1),
});

/** The address of a registry's enrolment listener, or of a load balancer whose root proxies relay to a registry. */
export interface EnrolmentAddress extends Readonly<z.output<typeof address>> {
  /** HTTP proxy to connect through. Never persisted. */
  readonly via?: HttpProxy | undefined;
  /** Chooses between direct TLS and a WebSocket. Defaults to the CLI's selector, if there is one. Never persisted. */
  readonly transport?: TransportSelector | undefined;
  /** Replaces the timeout for DNS, TCP and TLS. Never persisted. */
  readonly timeoutMs?: number;
}

/** Non-secret metadata about an identity, stored in identity.json. */
export type IdentityMetadata = Readonly<z.output<typeof facts>>;

export interface StoredIdentity {
  readonly facts: IdentityMetadata;
  readonly material: TlsMaterial;
}

export function hasIdentity(directory: string): boolean {
  return isLink(join(directory, CURRENT)) || readVersionFile(directory) !== undefined;
}

/** Returns the name of the active version's directory. */
function activeVersion(directory: string): string {
  return readVersionFile(directory) ?? readlinkSync(join(directory, CURRENT));
}

/** Returns the version that `current` names if it is a text file, and otherwise undefined. */
function readVersionFile(directory: string): string | undefined {
  const path = join(directory, CURRENT);
  if (lstatSync(path, { throwIfNoEntry: false })?.isFile() !== true) return undefined;
  const name = readFileSync(path, 'utf8').trim();
  return VERSION.test(name) ? name : undefined;
}

/**
 * In an identity directory without symlinks, files such as `key.pem` are copies that are replaced one at a time. This
 * function maps such a copy to the original in the active version. Returns any other path unchanged.
 */
export function resolveIdentityFile(path: string): string {
  const name = basename(path);
  try {
    const version = FILES.some((file) => file === name) ? readVersionFile(dirname(path)) : undefined;
    return version === undefined ? path : join(dirname(path), version, name);
  } catch {
    // The caller reports the error when it reads the file.
    return path;
  }
}

/** Reads the active version of an identity. Throws a KeyFileError if it is missing or unusable. */
export function readIdentityDirectory(directory: string): StoredIdentity {
  if (!hasIdentity(directory)) {
    throw new KeyFileError(directory, 'holds no identity; join or log in first');
  }
  const current = (): string => activeVersion(directory);
  return readStable(current, () => readVersion(join(directory, current())));
}

/** Like `readIdentityDirectory`, but returns undefined if the identity is missing or unusable. */
export function findIdentity(directory: string): StoredIdentity | undefined {
  try {
    return readIdentityDirectory(directory);
  } catch (error) {
    if (error instanceof KeyFileError) return undefined;
    throw error;
  }
}

function readVersion(version: string): StoredIdentity {
  const files = { ca: join(version, 'ca.pem'), cert: join(version, 'cert.pem'), key: join(version, 'key.pem') };
  const ca = readCertificateFile(files.ca);
  const cert = readCertificateFile(files.cert);
  const { material } = verifyTlsMaterial({ ca, cert, key: readKeyFile(files.key) }, files);
  return { material, facts: readMetadata(join(version, METADATA_FILE)) };
}

/**
 * Restores identity files that are empty or truncated, as after a power failure. Returns a description of the repair,
 * or undefined if none was needed. Throws a KeyFileError if no intact version exists.
 *
 * @param inMemory The running service's copy to restore from. Defaults to the newest intact version on disk.
 */
export function repairIdentityDirectory(directory: string, inMemory?: StoredIdentity): string | undefined {
  if (!hasIdentity(directory)) return undefined;
  if (isTruncated(join(directory, NEXT_KEY))) rmSync(join(directory, NEXT_KEY), { force: true });
  const active = join(directory, activeVersion(directory));
  const damaged = FILES.filter((file) => isTruncated(join(active, file)));
  if (damaged[0] === undefined) return undefined;
  const path = join(active, damaged[0]);
  const own = damaged.includes(METADATA_FILE) ? undefined : readMetadata(join(active, METADATA_FILE));
  const intact = (inMemory === undefined ? readIntactVersions(directory) : [inMemory]).find(
    (each) => own === undefined || each.facts.identity === own.identity,
  );
  if (intact === undefined) {
    const command = own === undefined ? 'xylem tokens add --name' : formatTokenCommand(own.identity);
    throw new KeyFileError(
      path,
      `is empty or incomplete, and no earlier version is left; create a token (${command}) and run xylem join`,
    );
  }
  // Keep the newest key if it is intact, because renewing with an earlier key needs an administrator's approval.
  const hasKey = !damaged.includes('key.pem') && !damaged.includes('cert.pem');
  const pair = hasKey && {
    cert: readCertificateFile(join(active, 'cert.pem')),
    key: readKeyFile(join(active, 'key.pem')),
  };
  // Mark a version restored from disk as expired, so that the service renews at startup and fetches the current roots.
  installIdentity(
    directory,
    inMemory ?? {
      facts: { ...intact.facts, notAfterMs: intact.facts.issuedAtMs },
      material: { ...intact.material, ...pair },
    },
  );
  return `${path} was empty or incomplete, and was restored from generation ${intact.facts.generation}`;
}

/** Returns the usable versions, newest first. */
function readIntactVersions(directory: string): readonly StoredIdentity[] {
  const versions = readdirSync(directory).flatMap((name) => {
    try {
      return VERSION.test(name) ? readVersion(join(directory, name)) : [];
    } catch {
      return [];
    }
  });
  return versions.toSorted((a, b) => b.facts.issuedAtMs - a.facts.issuedAtMs);
}

/**
 * Whether a PEM or JSON file is truncated. Returns false for an unreadable file; loading the file reports that error.
 */
function isTruncated(path: string): boolean {
  try {
    return !/-----END [A-Z ]+-----|}\s*$/.test(readFileSync(path, 'utf8'));
  } catch {
    return false;
  }
}

/** Reads the active identity's metadata without its key. Returns undefined if the directory has no identity. */
export function readIdentityMetadata(directory: string): IdentityMetadata | undefined {
  if (!hasIdentity(directory)) return undefined;
  const current = (): string => activeVersion(directory);
  try {
    return readStable(current, () => readMetadata(join(directory, current(), METADATA_FILE)));
  } catch (error) {
    // A logout in another process may have removed the identity meanwhile.
    if (hasIdentity(directory)) throw error;
    return undefined;
  }
}

function readMetadata(path: string): IdentityMetadata {
  try {
    return facts.parse(JSON.parse(readCertificateFile(path)));
  } catch (error) {
    if (error instanceof KeyFileError) throw error;
    throw new KeyFileError(path, 'is not a valid identity file; remove the directory and join again', { cause: error });
  }
}

/** Creates the directory. Throws a KeyFileError if it contains unmanaged files that joining would replace. */
export function prepareIdentityDirectory(directory: string): void {
  makePrivateDirectory(directory);
  if (readVersionFile(directory) !== undefined) return;
  const foreign = FILES.find((name) => existsSync(join(directory, name)) && !isLink(join(directory, name)));
  if (foreign === undefined) return;
  const remedy = 'choose another directory, or move these files';
  throw new KeyFileError(join(directory, foreign), `was not created by Xylem and would be overwritten; ${remedy}`);
}

/** Atomically installs a new version of the identity and makes it active. */
export function installIdentity(directory: string, identity: StoredIdentity, canLink = canUseSymlinks()): void {
  installVersion(directory, identity, canLink, () => true);
}

/**
 * Like `installIdentity`, unless another process has installed a different certificate since `previous` was read. A slow
 * renewal would otherwise undo a join. Returns whether `renewed` was installed.
 */
export function installRenewal(directory: string, previous: StoredIdentity, renewed: StoredIdentity): boolean {
  return installVersion(directory, renewed, canUseSymlinks(), () => {
    const active = findIdentity(directory)?.material.cert;
    return [undefined, previous.material.cert, renewed.material.cert].includes(active);
  });
}

/** @param mayActivate Called after the files have been written, because flushing them can take long. */
function installVersion(
  directory: string,
  { facts: known, material }: StoredIdentity,
  canLink: boolean,
  mayActivate: () => boolean,
): boolean {
  prepareIdentityDirectory(directory);
  // A directory copied from Windows keeps its plain files, because they cannot all become symlinks atomically.
  const usesLinks = canLink && readVersionFile(directory) === undefined;
  const name = `v${known.generation}-${randomBytes(4).toString('hex')}`;
  const version = join(directory, name);
  try {
    makePrivateDirectory(version);
    writeKeyFile(join(version, 'key.pem'), material.key);
    writeCertificateFile(join(version, 'cert.pem'), material.cert);
    writeCertificateFile(join(version, 'ca.pem'), material.ca);
    writeCertificateFile(join(version, METADATA_FILE), `${JSON.stringify(known, null, 2)}\n`);
    syncDirectory(version);
    if (!mayActivate()) {
      rmSync(version, { recursive: true, force: true });
      return false;
    }
    if (usesLinks) link(directory, name, CURRENT);
    else writeCertificateFile(join(directory, CURRENT), `${name}\n`);
  } catch (error) {
    // Remove the partial version, or every attempt on a full disk would leave another behind.
    if (readVersionFile(directory) !== name) rmSync(version, { recursive: true, force: true });
    throw error;
  }
  for (const file of FILES) {
    if (!usesLinks) copyActiveFile(directory, file);
    else if (!isLink(join(directory, file))) link(directory, join(CURRENT, file), file);
  }
  syncDirectory(directory);
  deleteNextKey(directory, material.key);
  // Ages are measured by the clock that stamps the files, which may be a file server's.
  const nowMs = statSync(directory).mtimeMs;
  deleteOldVersions(directory, name, nowMs);
  deleteStaleTemporaryFiles(directory, nowMs);
  return true;
}

function copyActiveFile(directory: string, file: string): void {
  const text = readCertificateFile(join(directory, activeVersion(directory), file));
  (file === 'key.pem' ? writeKeyFile : writeCertificateFile)(join(directory, file), text);
}

/** Like `installIdentity`, for a certificate issued locally rather than through enrolment. */
export function installIssuedCertificate(
  directory: string,
  identity: Identity,
  { ca, cert, key, issuedAtMs, notAfterMs }: IssuedCertificate,
  known: Pick<IdentityMetadata, 'domain' | 'trustGeneration' | 'enrol'>,
): void {
  const name = identityUri(identity, known.domain).slice(`spiffe://${known.domain}/`.length);
  installIdentity(directory, {
    facts: { identity: name, generation: 0, issuedAtMs, notAfterMs, ...known },
    material: { ca, cert, key: key.reveal() },
  });
}

/** Deletes all versions of the identity and any pending key. Returns whether anything was deleted. */
export function deleteIdentity(directory: string): boolean {
  const names = new Set<string>([CURRENT, NEXT_KEY, ...FILES]);
  // Without symlinks, `xylem ssh` keeps copies of the key in the `ssh` subdirectory, so delete that too.
  if (readVersionFile(directory) !== undefined) names.add('ssh');
  const found = (existsSync(directory) ? readdirSync(directory) : []).filter(
    (name) => names.has(name) || VERSION.test(name) || TEMPORARY.test(name),
  );
  for (const name of found) rmSync(join(directory, name), { recursive: true, force: true });
  if (found.length > 0) syncDirectory(directory);
  return found.length > 0;
}

/** Deletes the pending key and every version except the active one. */
export function deleteInactiveKeys(directory: string): void {
  const active = activeVersion(directory);
  const names = readdirSync(directory).filter((name) => name === NEXT_KEY || (VERSION.test(name) && name !== active));
  for (const name of names) rmSync(join(directory, name), { recursive: true, force: true });
}

/** The current identity and the new key for a renewal. */
export interface RenewalStart {
  readonly stored: StoredIdentity;
  readonly key: Secret<string>;
}

/**
 * Returns the active version and the key for the next one. Processes that renew the same directory concurrently get the
 * same result, so the registry does not report them as a duplicate identity. Rejects with a KeyFileError.
 */
export async function beginRenewal(directory: string): Promise<RenewalStart> {
  for (let attempt = 1; ; attempt += 1) {
    const stored = readIdentityDirectory(directory);
    const key = await getOrCreateNextKey(directory);
    // If another process renewed in between, the key may belong to a later version.
    const isActive = readIdentityDirectory(directory).material.cert === stored.material.cert;
    if (isActive || attempt === START_ATTEMPTS) return { stored, key };
  }
}

/**
 * Returns the pending key, or generates and persists a new one. A request whose response was lost can then be retried
 * with the same key, even after a restart.
 */
export async function getOrCreateNextKey(directory: string): Promise<Secret<string>> {
  const path = join(directory, NEXT_KEY);
  for (let attempt = 1; attempt <= START_ATTEMPTS; attempt += 1) {
    const pending = readKeyIfExists(path);
    if (pending !== undefined && !isCurrentKey(directory, pending, path)) return pending;
    if (pending !== undefined) deleteNextKey(directory, pending.reveal());
    const generated = generatePrivateKey();
    if (createKeyFile(path, generated.reveal())) return generated;
  }
  throw new KeyFileError(path, 'keeps changing while it is being read; is another process using this directory?');
}

function readKeyIfExists(path: string): Secret<string> | undefined {
  try {
    return new Secret(readKeyFile(path));
  } catch (error) {
    // Check the error rather than the file system: another process may have created the file since.
    if (error instanceof KeyFileError && errorCode(error.cause) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Deletes the pending key only if it equals `key`. A different key belongs to another process's request. */
function deleteNextKey(directory: string, key: string): void {
  const path = join(directory, NEXT_KEY);
  if (readKeyIfExists(path)?.reveal() === key) rmSync(path, { force: true });
}

/** Whether the pending key is already the active key, which happens after a crash during installation. */
function isCurrentKey(directory: string, key: Secret<string>, path: string): boolean {
  let next: KeyObject;
  try {
    next = derivePublicKey(key);
  } catch {
    throw new KeyFileError(path, 'is not a private key; remove it');
  }
  if (!hasIdentity(directory)) return false;
  const active = join(directory, activeVersion(directory), 'key.pem');
  return !isTruncated(active) && next.equals(derivePublicKey(new Secret(readKeyFile(active))));
}

function link(directory: string, target: string, name: string): void {
  const path = join(directory, name);
  const temporary = `${path}.${randomBytes(8).toString('hex')}.tmp`;
  try {
    symlinkSync(target, temporary);
    renameSync(temporary, path);
  } catch (error) {
    const detail = errorMessage(error);
    throw new KeyFileError(path, `cannot be created: ${detail}`, { cause: error });
  }
}

function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

/** Deletes temporary files left by a crash. Recent ones are skipped, because another process may be writing them. */
function deleteStaleTemporaryFiles(directory: string, nowMs: number): void {
  for (const name of readdirSync(directory)) {
    const path = join(directory, name);
    const stat = TEMPORARY.test(name) ? lstatSync(path, { throwIfNoEntry: false }) : undefined;
    if (stat !== undefined && nowMs - stat.mtimeMs > CRASH_AGE_MS) rmSync(path, { force: true });
  }
}

/**
 * Deletes old versions. Retains the previous version for concurrent readers, and recent versions of the last two
 * generations, which another process may be installing.
 */
function deleteOldVersions(directory: string, current: string, nowMs: number): void {
  const generation = parseGeneration(current);
  const others = readdirSync(directory).filter((name) => VERSION.test(name) && name !== current);
  const madeAt = (name: string): number => statSync(join(directory, name), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const newestFirst = others.map((name) => ({ name, at: madeAt(name) })).toSorted((a, b) => b.at - a.at);
  for (const { name, at } of newestFirst.slice(RETAINED_VERSIONS - 1)) {
    const isRecent = nowMs - at < CRASH_AGE_MS;
    if (isRecent && parseGeneration(name) >= generation - 1) continue;
    rmSync(join(directory, name), { recursive: true, force: true });
  }
}

function parseGeneration(version: string): number {
  return Number(VERSION.exec(version)?.[1] ?? 0);
}
