/**
 * The file in which a node's SSH certificate is cached: a comment line with the registry's response as JSON, then the
 * certificate.
 */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { sshFileName } from '@xylem/platform';
import { portBoundSchema } from '@xylem/api';
import { writeCacheFile } from '@xylem/pki';
import * as z from 'zod';

const cachedSshLogin = z.object({
  issuedAtMs: z.int(),
  notAfterMs: z.int(),
  logins: z.array(z.string()),
  /** Older releases wrote the certificate only on the second line. */
  certificate: z.string().optional(),
  portBound: portBoundSchema.optional(),
});

export type CachedSshLogin = z.output<typeof cachedSshLogin> & { readonly certificate: string };

function filePath(identityDir: string, target: string): string {
  return join(identityDir, 'ssh', `${sshFileName(target)}-cert.pub`);
}

/** @param target Such as `web.berlin:22`. */
export function readCachedSshLogin(identityDir: string, target: string): CachedSshLogin | undefined {
  try {
    const [first = '', second = ''] = readFileSync(filePath(identityDir, target), 'utf8').split('\n');
    const cached = cachedSshLogin.parse(JSON.parse(first.slice(1)));
    return { ...cached, certificate: cached.certificate ?? second };
  } catch {
    return undefined;
  }
}

/**
 * Deletes the cached certificate, so that the next `xylem ssh` contacts a registry and learns how to request the
 * withdrawn access.
 */
export function forgetSshLogin(identityDir: string, target: string): void {
  rmSync(filePath(identityDir, target), { force: true });
}

/** Saves a login, and makes ssh use the certificate that covers `account`. */
export function writeCachedSshLogin(
  identityDir: string,
  target: string,
  login: CachedSshLogin,
  account: string | undefined,
): void {
  const { certificate } = findPortBound(login, account ?? login.logins[0]) ?? login;
  writeCacheFile(filePath(identityDir, target), `# ${JSON.stringify(login)}\n${certificate}\n`);
}

/**
 * Saves the certificate for `account` in a separate file, and returns the key file name by which ssh finds it. The
 * node's main certificate file is unsuitable, because a concurrent login to another account may rewrite it.
 */
export function writeAccountCertificate(
  identityDir: string,
  target: string,
  login: CachedSshLogin,
  account: string,
): string {
  const bound = findPortBound(login, account);
  const name = `${sshFileName(target)}.${bound === undefined ? 'node' : 'port'}`;
  writeCacheFile(join(identityDir, 'ssh', `${name}-cert.pub`), `${(bound ?? login).certificate}\n`);
  return name;
}

/** Returns the port-bound certificates if the account is granted on only one of the node's SSH ports. */
export function findPortBound(
  login: CachedSshLogin | undefined,
  account: string | undefined,
): CachedSshLogin['portBound'] {
  return login?.portBound?.logins.includes(account ?? '') === true ? login.portBound : undefined;
}
