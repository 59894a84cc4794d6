/** The file in which a node's SSH certificate is cached: a comment with what the registry said, then the certificate. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { sshFileName } from '@xylem/platform';
import { portBoundSchema } from '@xylem/api';
import { writeKeyFile } from '@xylem/pki';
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

/** Makes the next `xylem ssh` ask a registry, which tells it how to request the access that was withdrawn. */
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
  writeKeyFile(filePath(identityDir, target), `# ${JSON.stringify(login)}\n${certificate}\n`);
}

/**
 * Saves the certificate that covers `account` in a file of its own, and returns the name of the key file by which ssh
 * finds it. The usual file may be rewritten at any moment for a login to another account.
 */
export function writeAccountCertificate(
  identityDir: string,
  target: string,
  login: CachedSshLogin,
  account: string,
): string {
  const bound = findPortBound(login, account);
  const name = `${sshFileName(target)}.${bound === undefined ? 'node' : 'port'}`;
  writeKeyFile(join(identityDir, 'ssh', `${name}-cert.pub`), `${(bound ?? login).certificate}\n`);
  return name;
}

/** Returns the certificates for an account that the user has on only one of the node's SSH servers. */
export function findPortBound(
  login: CachedSshLogin | undefined,
  account: string | undefined,
): CachedSshLogin['portBound'] {
  return login?.portBound?.logins.includes(account ?? '') === true ? login.portBound : undefined;
}
