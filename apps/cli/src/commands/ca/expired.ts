/** `xylem ca rotate --replace-expired`, which reaches the registry through its admin directory instead of TLS. */
import { closeSync, fchmodSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { formatCaPin } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import { REPLACE_ROOT_FILE, findExpiredRoot } from '@xylem/pki';
import { parseTimeout } from '@xylem/client/admin/admin-client';
import { selectAdminDirectory } from '@xylem/client/admin/admin-route';
import type { AdminFlags } from '@xylem/client/admin/admin-route';
import { identityFiles } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';

const POLL_MS = 200;

/** Resolves with the steps that remain. Rejects with a CommandError. */
export async function replaceExpiredRoot(flags: AdminFlags): Promise<string> {
  const deadline = performance.now() + parseTimeout(flags);
  const adminDir = selectAdminDirectory(flags);
  if (adminDir === undefined) {
    const remedy = "run it as root on the server or on a registry, or set --admin-dir to 'admin' in its data directory";
    throw new CommandError(STATUS.usage, `--replace-expired needs a registry's own files; ${remedy}`);
  }
  const readCa = (): string => readInputFile(identityFiles(adminDir).ca);
  const expired = findExpiredRoot(readCa(), Date.now());
  if (expired === undefined)
    throw new CommandError(STATUS.failed, 'the root CA has not expired; to replace it, run: xylem ca rotate');
  const file = join(adminDir, REPLACE_ROOT_FILE);
  try {
    // The directory belongs to the registry's account, so do not follow a link in it.
    rmSync(file, { force: true });
    const descriptor = openSync(file, 'wx');
    // The registry must be able to read a file of root's, whatever the umask.
    fchmodSync(descriptor, 0o644);
    writeFileSync(descriptor, expired.fingerprint);
    closeSync(descriptor);
  } catch (cause) {
    throw new CommandError(STATUS.failed, `cannot write ${file}: ${errorMessage(cause)}`, { cause });
  }
  try {
    while (findExpiredRoot(readCa(), Date.now()) !== undefined) {
      if (performance.now() > deadline) {
        const remedy = 'check that xylem server or the registry is running on this machine, and see its log';
        throw new CommandError(STATUS.unavailable, `the registry has not replaced the root CA; ${remedy}`);
      }
      await delay(POLL_MS);
    }
  } finally {
    rmSync(file, { force: true });
  }
  const pin = formatCaPin(readCa());
  return `the expired root CA is replaced; users, the policy and the SSH keys are unchanged
no other machine trusts the new root CA yet, so:
  1. give each root proxy a new token in its identity.tokenFile, and restart it (xylem server needs nothing):
       xylem tokens add --role proxy --name NAME
  2. join each agent again, with a token for its name (xylem ca status lists them):
       xylem tokens add --site SITE --name NAME
       xylem join --name NAME    # on that machine
  3. have each user and service account log in again:
       xylem login --replace --pin ${pin}
`;
}
