/**
 * Stores pre-signed logout requests. A new login overwrites the previous login's key, but the previous login's SSH
 * connections and delegated logins stay valid. Each login therefore signs its own logout request when it creates one of
 * those, and the next logout in the same directory also sends the saved requests. The files grant no access.
 */
import { accessSync, constants, existsSync, readdirSync, rmSync } from 'node:fs';
import { hash } from 'node:crypto';
import { join } from 'node:path';
import { parseJson } from '@xylem/base';
import { makePrivateDirectory, writeKeyFile } from '@xylem/pki';
import { readForeignFile } from '@xylem/platform';
import * as z from 'zod';

const DIRECTORY = 'logouts';

const logoutSchema = z.object({
  identity: z.string(),
  notAfterMs: z.number(),
  body: z.object({ certificate: z.string(), request: z.string(), signature: z.string() }),
});
export type SignedLogout = z.output<typeof logoutSchema>;

function logoutFile(directory: string, certificate: string): string {
  return join(directory, DIRECTORY, `${hash('sha256', certificate)}.json`);
}

export function hasSavedLogout(directory: string, certificate: string): boolean {
  return existsSync(logoutFile(directory, certificate));
}

/**
 * Saves a signed logout request and deletes those of expired logins. Does nothing if the directory is read-only, so
 * that such a login can still delegate.
 */
export function saveLogout(directory: string, logout: SignedLogout): void {
  try {
    accessSync(directory, constants.W_OK);
  } catch {
    return;
  }
  for (const saved of readSavedLogouts(directory))
    if (saved.notAfterMs < Date.now()) deleteSavedLogout(directory, saved);
  makePrivateDirectory(join(directory, DIRECTORY));
  writeKeyFile(logoutFile(directory, logout.body.certificate), JSON.stringify(logout));
}

export function readSavedLogouts(directory: string): readonly SignedLogout[] {
  const parent = join(directory, DIRECTORY);
  return (existsSync(parent) ? readdirSync(parent) : []).flatMap(
    (name) => logoutSchema.safeParse(parseJson(readForeignFile(join(parent, name)) ?? '')).data ?? [],
  );
}

export function deleteSavedLogout(directory: string, logout: SignedLogout): void {
  rmSync(logoutFile(directory, logout.body.certificate), { force: true });
}
