/**
 * Maintains the login in the standard directory, ~/.config/xylem, where scripts read it. This is the most recent login
 * that was made without an explicit profile.
 *
 * If that login belongs to a profile other than `default`, the default profile is moved to a subdirectory and keeps its
 * name. The standard directory then holds a copy of the other profile's credentials, pins and client.yaml. The `identityDir`
 * key in that file marks it as a copy. No file is overwritten before it has been saved elsewhere, and the next command
 * completes an interrupted move.
 */
import { existsSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ACCESS_TOKEN_FILE, readLoginSignature, readMfaProof, storeLoginSignature, storeMfaProof } from '@xylem/api';
import { parseHostPort } from '@xylem/net';
import { deleteIdentity, deleteInactiveKeys, hasIdentity, installIdentity } from '@xylem/pki';
import { makePrivateDirectory, readIdentityDirectory, writeKeyFile } from '@xylem/pki';
import { readForeignFile, syncDirectory } from '@xylem/platform';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { clientFile, copyClientFile, peekSettings } from '@xylem/client/profiles/client-file';
import { chooseUnusedProfile, copyDeploymentFiles, deleteDeploymentFiles } from '@xylem/client/profiles/deployment';
import {
  copySiteKeys,
  deleteSiteKeys,
  forgetDeployment,
  listDifferentSiteFiles,
  readDeploymentPins,
  recordDeployment,
} from '@xylem/client/profiles/deployment';
import {
  DEFAULT_PROFILE,
  findCopiedProfile,
  hasAddress,
  isDefaultMoved,
  listProfileDirectories,
} from '@xylem/client/profiles/profiles';
import {
  movedDefaultDirectory,
  profileExists,
  setCurrentProfile,
  standardDirectory,
} from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';
import { tryLock } from './pid-lock.ts';

const LOCK_WAIT_MS = 30_000;
const LOCK_POLL_MS = 50;

/** Runs `change` under a lock on the profiles, and then updates the login's copy in the standard directory. */
export async function changeProfiles<Result>(change: () => Result | Promise<Result>): Promise<Result> {
  const lock = join(standardDirectory(), 'profiles.pid');
  if (!existsSync(standardDirectory())) makePrivateDirectory(standardDirectory());
  for (const deadline = performance.now() + LOCK_WAIT_MS; !tryLock(lock); await sleep(LOCK_POLL_MS)) {
    if (performance.now() < deadline) continue;
    const remedy = `try again, or delete ${lock} if the process that it names is not xylem`;
    throw new CommandError(STATUS.temporary, `another command is still changing your profiles; ${remedy}`);
  }
  try {
    reconcile();
    const result = await change();
    reconcile();
    return result;
  } finally {
    rmSync(lock, { force: true });
  }
}

/**
 * Updates the login's copy in the standard directory after a renewal, a logout, an edit, or a login by an older
 * release.
 */
export async function updateStandardDirectory(): Promise<void> {
  if (existsSync(partialDirectory())) return changeProfiles(() => undefined);
  if (!isDefaultMoved()) return;
  const [standard, source] = [standardDirectory(), findCopiedProfile()?.directory];
  const isCurrent =
    source === undefined
      ? !existsSync(clientFile(standard)) && !hasIdentity(standard)
      : hasSameSettings(source, standard) &&
        hasSameCredentials(source, standard) &&
        listDifferentSiteFiles(source, standard).length === 0;
  if (!isCurrent) await changeProfiles(() => undefined);
}

/** Reports whether the standard directory has certificates from an external CA, which no login could restore. */
export function hasExternalCredentials(): boolean {
  const standard = standardDirectory();
  return !hasIdentity(standard) && ['ca.pem', 'cert.pem', 'key.pem'].some((name) => existsSync(join(standard, name)));
}

/** Puts a profile's login in the standard directory. Call it inside `changeProfiles`. */
export function placeInStandardDirectory(profile: Profile): void {
  if (profile.name === DEFAULT_PROFILE) return moveDefaultBack();
  if (findCopiedProfile()?.name === profile.name) return;
  if (!isDefaultMoved()) moveDefaultAside();
  const standard = standardDirectory();
  deleteDeploymentFiles(standard);
  // Copy client.yaml before the credentials, so that a partial copy is never mistaken for a new login.
  copyClientFile(profile.directory, standard, profile.directory);
  forgetDeployment(standard);
  copySiteKeys(profile.directory, standard);
  copyCredentials(profile.directory, standard);
}

function reconcile(): void {
  rmSync(partialDirectory(), { recursive: true, force: true });
  if (!isDefaultMoved()) return;
  const standard = standardDirectory();
  if (findCopiedProfile() === undefined && existsSync(clientFile(standard))) adoptLogin();
  if (!isDefaultMoved()) return;
  const source = findCopiedProfile();
  if (source !== undefined && profileExists(source)) mergeSettings(source.directory, standard);
  // Look up the profile again: the merged settings may point to credentials outside it, which are not copied.
  if (source === undefined || !profileExists(source) || findCopiedProfile() === undefined) {
    deleteCredentials(standard);
    deleteSiteKeys(standard);
    rmSync(clientFile(standard), { force: true });
    return;
  }
  copySiteKeys(source.directory, standard);
  if (!hasExternalCredentials()) copyCredentials(source.directory, standard);
}

/** Synchronizes the profile's client.yaml with its copy. The user may edit either file, and the newer one wins. */
function mergeSettings(directory: string, standard: string): void {
  if (hasSameSettings(directory, standard)) return;
  const isCopyNewer = statSync(clientFile(standard)).mtimeMs > statSync(clientFile(directory)).mtimeMs;
  if (isCopyNewer) copyClientFile(standard, directory, directory);
  else copyClientFile(directory, standard, directory);
}

/**
 * If other files have overwritten the copy in the standard directory, imports them into the matching profile. Such
 * files are either a login by an older release, or just a client.yaml, such as one restored by a dotfile manager.
 */
function adoptLogin(): void {
  const [standard, profiles] = [standardDirectory(), listProfileDirectories()];
  const { root, user, pin } = peekSettings(clientFile(standard));
  const copied = profiles.find(({ directory }) => hasIdentity(directory) && hasSameCredentials(directory, standard));
  const isNewLogin = hasIdentity(standard) && copied === undefined;
  const pins = isNewLogin ? readDeploymentPins(standard) : [pin].filter((each) => each !== undefined);
  const known = profiles.filter((each) =>
    pins.length === 0 ? hasAddress(each, root) : readDeploymentPins(each.directory).some((own) => pins.includes(own)),
  );
  const profile =
    known.find(({ directory }) => peekSettings(clientFile(directory)).user === user) ??
    known[0] ??
    (pins.length === 0 ? copied : undefined) ??
    chooseUnusedProfile(parseHostPort(root[0] ?? '')?.host ?? '');
  if (!isNewLogin && !hasExternalCredentials()) copyCredentials(profile.directory, standard);
  // The pins in the standard directory may be another profile's.
  copySiteKeys(profile.directory, standard);
  copyProfile(standard, profile.directory);
  setCurrentProfile(profile);
  placeInStandardDirectory(profile);
}

/**
 * The staging directory in which the default profile is copied or deleted, so that the moved profile is never
 * incomplete.
 */
function partialDirectory(): string {
  return `${movedDefaultDirectory()}.partial`;
}

function moveDefaultAside(): void {
  copyProfile(standardDirectory(), partialDirectory(), movedDefaultDirectory());
  renameSync(partialDirectory(), movedDefaultDirectory());
  syncDirectory(join(movedDefaultDirectory(), '..'));
}

function moveDefaultBack(): void {
  if (!isDefaultMoved()) return;
  const [standard, moved] = [standardDirectory(), movedDefaultDirectory()];
  deleteDeploymentFiles(standard);
  copyProfile(moved, standard);
  renameSync(moved, partialDirectory());
  rmSync(partialDirectory(), { recursive: true });
}

/** Copies a profile. client.yaml is copied last, because it identifies the profile that the other files belong to. */
function copyProfile(from: string, to: string, identityDir = to): void {
  const pins = readDeploymentPins(from);
  makePrivateDirectory(to);
  copyCredentials(from, to);
  copyDeploymentFiles(from, to);
  copySiteKeys(from, to);
  if (existsSync(clientFile(from))) copyClientFile(from, to, identityDir);
  else rmSync(clientFile(to), { force: true });
  recordDeployment(to, pins);
}

function copyCredentials(from: string, to: string): void {
  if (hasSameCredentials(from, to)) return;
  if (!hasIdentity(from)) return deleteCredentials(to);
  storeLoginSignature(to, readLoginSignature(from));
  installIdentity(to, readIdentityDirectory(from));
  deleteInactiveKeys(to);
  const token = readForeignFile(join(from, ACCESS_TOKEN_FILE));
  if (token === undefined) rmSync(join(to, ACCESS_TOKEN_FILE), { force: true });
  else writeKeyFile(join(to, ACCESS_TOKEN_FILE), token);
  storeMfaProof(to, readMfaProof(from));
}

function deleteCredentials(directory: string): void {
  rmSync(join(directory, ACCESS_TOKEN_FILE), { force: true });
  storeMfaProof(directory, undefined);
  storeLoginSignature(directory, undefined);
  if (hasIdentity(directory)) deleteIdentity(directory);
}

function hasSameSettings(left: string, right: string): boolean {
  return readForeignFile(clientFile(left)) === readForeignFile(clientFile(right));
}

function hasSameCredentials(left: string, right: string): boolean {
  const isSame = (name: string): boolean => readForeignFile(join(left, name)) === readForeignFile(join(right, name));
  return (
    ['ca.pem', 'cert.pem', 'key.pem', ACCESS_TOKEN_FILE].every(isSame) && readMfaProof(left) === readMfaProof(right)
  );
}
