/**
 * The files of a server whose two processes have separate accounts in one group. The registry owns the directory and
 * everything but p1/. The group may read the root proxy's configuration and write its audit log, and nothing else.
 */
import { chmodSync, existsSync, lstatSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { findAuditIndex, findUploadCursor, isDiskFault } from '@xylem/audit';
import type { ProxyConfig } from '@xylem/root-proxy/config';
import type { ServerFiles } from '../../shared/server-files/files.ts';

const READABLE = 0o640;
const WRITABLE = 0o660;

/**
 * Sets the modes of the registry's files, because a file copied into the directory may be too permissive. Returns the
 * files whose mode it cannot change and that the root proxy can read but does not need.
 */
export function shareProxyFiles({ directory, proxy, proxyAudit, proxyIdentity }: ServerFiles): readonly string[] {
  const exposed: string[] = [];
  const written = [proxyAudit, findUploadCursor(proxyAudit), findAuditIndex(proxyAudit)];
  for (const path of written) ignoreDiskFault(() => writeFileSync(path, '', { flag: 'a' }));
  for (const path of readdirSync(directory).map((name) => join(directory, name))) {
    const stats = lstatSync(path);
    if (stats.isSymbolicLink() || path === proxyIdentity) continue;
    const isRead = path === proxy || path.startsWith(`${proxyAudit}.`);
    const mode = written.includes(path) ? WRITABLE : isRead ? READABLE : stats.mode & 0o700;
    if (stats.uid === process.getuid?.() && ignoreDiskFault(() => chmodSync(path, mode))) continue;
    if (!isRead && !written.includes(path) && (stats.mode & (stats.gid === process.getgid?.() ? 0o044 : 0o004)) !== 0)
      exposed.push(path);
  }
  return exposed;
}

/** Returns false if the disk is full or read-only, which must not keep the server from starting. */
function ignoreDiskFault(write: () => void): boolean {
  try {
    write();
    return true;
  } catch (error) {
    if (!isDiskFault(error)) throw error;
    return false;
  }
}

export function rotateProxyAudit({ proxyAudit }: ServerFiles, suffix: string): void {
  const [rotated, next] = [`${proxyAudit}${suffix}`, `${proxyAudit}-next`];
  if (existsSync(rotated)) throw new Error(`${rotated} exists already`);
  writeFileSync(next, '');
  chmodSync(next, WRITABLE);
  renameSync(proxyAudit, rotated);
  renameSync(next, proxyAudit);
  chmodSync(rotated, READABLE);
}

/**
 * Returns a configured path that the root proxy might be unable to access under a separate account, if there is one.
 */
export function findUnsharedPath(config: ProxyConfig, files: ServerFiles): string | undefined {
  const { identity, audit, recordings, web, tls, storage, downloads } = config;
  const isIn = (parent: string, path: string): boolean => `${resolve(files.directory, path)}/`.startsWith(`${parent}/`);
  const home = join(files.directory, '.aws');
  const read = [
    web.cert,
    web.key,
    tls?.ca,
    tls?.cert,
    tls?.key,
    storage?.caFile,
    storage?.credentialsFile,
    downloads.dir,
    existsSync(home) ? home : undefined,
  ];
  const written = [identity.dir, recordings.dir, audit.file === files.proxyAudit ? undefined : audit.file];
  return read
    .filter((path) => path !== undefined && (isIn(files.directory, path) || isIn('/run/credentials', path)))
    .concat(written)
    .find((path) => path !== undefined && !isIn(files.proxyIdentity, path));
}
