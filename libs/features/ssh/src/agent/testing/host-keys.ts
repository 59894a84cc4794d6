import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { readHostPort } from '@xylem/net';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { HostKeyStore } from '../host-keys.ts';

/** Creates a directory that is removed when the test ends. */
export function pinDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-host-keys-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Generates a host key pair and returns the path of the private key. */
export function generateHostKey(directory: string, type: string): string {
  const file = join(directory, `key-${type}`);
  execFileSync('ssh-keygen', ['-q', '-t', type, ...(type === 'rsa' ? ['-b', '2048'] : []), '-N', '', '-f', file]);
  return file;
}

/** Returns the base64 public key that belongs to a private key file. */
export function hostKeyBlob(file: string): string | undefined {
  return readFileSync(`${file}.pub`, 'utf8').split(' ')[1];
}

/** Starts sshd for the duration of a test. */
export async function startTestSshd(t: TestContext, config: readonly string[], program?: string): Promise<SshdProcess> {
  const sshd = await startSshd({ config, ...(program !== undefined && { program }) });
  t.after(() => sshd.dispose());
  return sshd;
}

/** Looks up the host key of node `web` with a new store. Returns it in base64, or the failure's message. */
export async function lookUpHostKey(directory: string, { address }: { readonly address: string }): Promise<string> {
  const found = await new HostKeyStore({ directory, resolve: undefined }).of('web', 22, readHostPort(address));
  return found.kind === 'known' ? found.key.toString('base64') : found.detail;
}
