/** Records which deployment a login directory belongs to. A deployment is identified by its root CAs, not its address. */
import { existsSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { foldCase } from '@xylem/base';
import { certificateFingerprint, makePrivateDirectory, pemToDer, writeCertificateFile, writeKeyFile } from '@xylem/pki';
import { readForeignFile } from '@xylem/platform';
import { clientFile, peekSettings } from './client-file.ts';
import { NOTED_SITES_FILE, PINNED_SITES_FILE } from './known-sites.ts';
import { DEFAULT_PROFILE, MAX_PROFILE_NAME, profileNamed } from './profiles.ts';
import type { Profile } from './profiles.ts';

/**
 * Stores the pins of every root CA seen for the deployment. The file is kept after a logout or the profile's removal.
 */
const PINS_FILE = 'deployment';
const PIN = /^sha256:[0-9a-f]{64}$/;

/** The files stored next to a login that are valid only for its deployment. */
const DEPLOYMENT_FILES = [
  'added-names',
  'addresses.json',
  'databases',
  'forwards.json',
  'kubernetes',
  'logouts',
  'networks',
  'next-region-ms',
  'nodes',
  'paths.json',
  'root-proxies',
  'share-keys',
  'signing-key',
  'ssh',
  'transport.json',
  'unsealed-targets',
];

/** These stay with a profile even if it is removed or its deployment is replaced, because the server cannot undo a pin. */
const SITE_FILES = [PINNED_SITES_FILE, NOTED_SITES_FILE];

/** DNS labels that are too generic to serve as a profile name. */
const GENERIC_LABELS: ReadonlySet<string> = new Set(['', 'xylem', 'root', 'www', DEFAULT_PROFILE]);

/**
 * Returns the CA pins of a directory's deployment, with the current pins first. The list is empty before the first
 * login.
 */
export function readDeploymentPins(directory: string): readonly string[] {
  const read = (name: string): string =>
    existsSync(join(directory, name)) ? readFileSync(join(directory, name), 'utf8') : '';
  const trusted = pemToDer(read('ca.pem')).map((der) => `sha256:${certificateFingerprint(der)}`);
  const inUse = [...trusted, peekSettings(clientFile(directory)).pin ?? ''].filter((pin) => PIN.test(pin));
  const recorded = read(PINS_FILE)
    .split(/\s+/)
    .filter((pin) => PIN.test(pin));
  // Ignore a stale pins file. Older releases do not update the file when the user logs in to another deployment.
  const isStale = inUse.length > 0 && !inUse.some((pin) => recorded.includes(pin));
  return [...new Set([...inUse, ...(isStale ? [] : recorded)])];
}

/** Saves the CA pins of the login in `directory`, together with the deployment's `earlier` pins. */
export function recordDeployment(directory: string, earlier: readonly string[] = []): void {
  const pins = [...new Set([...readDeploymentPins(directory), ...earlier])];
  if (pins.length > 0) writeCertificateFile(join(directory, PINS_FILE), `${pins.join('\n')}\n`);
}

export function forgetDeployment(directory: string): void {
  rmSync(join(directory, PINS_FILE), { force: true });
}

/** Returns the default profile if it has never been used, and otherwise an unused profile named after the host. */
export function chooseUnusedProfile(host: string): Profile {
  const isUnused = ({ directory }: Profile): boolean => readDeploymentPins(directory).length === 0;
  const stem = suggestProfileName(host);
  let profile = profileNamed(DEFAULT_PROFILE);
  for (let count = 1; !isUnused(profile); count += 1) profile = profileNamed(count === 1 ? stem : `${stem}-${count}`);
  return profile;
}

/**
 * Derives a profile name from a host: `staging` for xylem.staging.example.com, or `192-0-2-1` for 192.0.2.1. The name
 * is short enough for a numeric suffix.
 */
export function suggestProfileName(host: string): string {
  const labels = isIP(host) === 0 ? foldCase(host).split('.') : [foldCase(host)];
  const names = labels.map((label) =>
    label
      .replaceAll(/[^a-z0-9]+/g, '-')
      .replace(/^xylem-/, '')
      .slice(0, MAX_PROFILE_NAME - '-9999'.length)
      .replaceAll(/^-|-$/g, ''),
  );
  return names.find((name) => !GENERIC_LABELS.has(name)) ?? 'other';
}

/** Copies a profile's files, except its login, its keys of sites, and the SSH files, which each connection writes again. */
export function copyDeploymentFiles(from: string, to: string): void {
  for (const name of DEPLOYMENT_FILES.filter((each) => each !== 'ssh' && existsSync(join(from, each))))
    copyDurably(join(from, name), join(to, name));
}

/** Makes `to` know exactly the keys of sites that `from` knows. */
export function copySiteKeys(from: string, to: string): void {
  for (const name of listDifferentSiteFiles(from, to)) {
    if (existsSync(join(from, name))) copyDurably(join(from, name), join(to, name));
    else rmSync(join(to, name), { force: true });
  }
}

export function listDifferentSiteFiles(left: string, right: string): readonly string[] {
  return SITE_FILES.filter((name) => readForeignFile(join(left, name)) !== readForeignFile(join(right, name)));
}

/** Deletes the keys of the sites from a directory whose profile has moved elsewhere. */
export function deleteSiteKeys(directory: string): void {
  for (const name of SITE_FILES) rmSync(join(directory, name), { force: true });
}

/** Copies recursively and syncs to disk, because the caller may delete the original next. */
function copyDurably(from: string, to: string): void {
  if (!statSync(from).isDirectory()) return writeKeyFile(to, readFileSync(from, 'utf8'));
  makePrivateDirectory(to);
  for (const name of readdirSync(from)) copyDurably(join(from, name), join(to, name));
}

/** Deletes a directory's caches, SSH certificates and saved forwards and endpoints. Other files stay. */
export function deleteDeploymentFiles(directory: string): void {
  for (const name of DEPLOYMENT_FILES) rmSync(join(directory, name), { recursive: true, force: true });
}
