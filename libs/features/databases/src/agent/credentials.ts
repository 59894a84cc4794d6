/** The password of a database's administrative account, and the passwords of personal accounts. */
import { execFile } from 'node:child_process';
import type { ExecException } from 'node:child_process';
import { createHmac, scrypt } from 'node:crypto';
import { promisify } from 'node:util';
import type { DatabaseEntry } from '@xylem/agent/nodes/list';
import { assert, errorMessage } from '@xylem/base';
import { readSecret } from '@xylem/pki';
import { DatabaseError } from '../index.ts';

const COMMAND_TIMEOUT_MS = 10_000;
/** How long the output of `passwordCommand` is reused. Must be well below the lifetime of a cloud provider's token. */
const COMMAND_CACHE_MS = 60_000;
const MAX_OUTPUT_BYTES = 65_536;
export const MIN_SECRET_CHARACTERS = 32;
/** Has every class of character that a server's password policy may demand. */
const PASSWORD_PREFIX = 'XYxy19-_';

const stretch = promisify<string, string, number, Buffer>(scrypt);

/**
 * Provides the passwords for one database. Files are read on every use, so a rotation needs no reload. Methods reject
 * with a DatabaseError.
 */
export class DatabaseCredentials {
  readonly #entry: DatabaseEntry;
  readonly #node: string;
  #output: { readonly at: number; readonly password: Promise<string> } | undefined;
  #stretched: { readonly secret: string; readonly key: Promise<Buffer> } | undefined;
  #key: Buffer | undefined;
  #lastRead: string | undefined;
  #kept: string | undefined;

  /** @param node The node, as `node.site`. */
  constructor(entry: DatabaseEntry, node: string) {
    this.#entry = entry;
    this.#node = node;
  }

  /**
   * From now on, reuses the password that was last read, because the password file may be deleted together with the
   * database's entry.
   */
  keepPassword(): void {
    this.#kept = this.#lastRead;
  }

  async password(): Promise<string> {
    const { passwordFile = '', passwordCommand } = this.#entry;
    if (passwordCommand === undefined)
      return (this.#lastRead = this.#kept ?? (await readSecretFile(passwordFile, 'password')));
    if (this.#output === undefined || performance.now() - this.#output.at > COMMAND_CACHE_MS) {
      this.#output = { at: performance.now(), password: runPasswordCommand(passwordCommand) };
      this.#output.password.catch(() => (this.#output = undefined));
    }
    return this.#output.password;
  }

  /** Reads the secret that `derivePassword` needs. */
  async loadSecret(): Promise<void> {
    const { secretFile } = this.#entry;
    const secret = await (secretFile === undefined ? this.password() : readSecretFile(secretFile, 'secret'));
    if (secretFile !== undefined && secret.length < MIN_SECRET_CHARACTERS)
      throw new DatabaseError(
        'unavailable',
        `the agent's secretFile has fewer than ${MIN_SECRET_CHARACTERS} characters; fill it with: openssl rand -hex 32`,
      );
    // The secret may be the administrator's password. Stretch it, so that it cannot be guessed quickly from a personal
    // account's stored verifier.
    if (this.#stretched?.secret !== secret)
      this.#stretched = { secret, key: stretch(secret, `xylem database ${this.#node}`, 32) };
    this.#key = await this.#stretched.key;
  }

  derivePassword(account: string): string {
    assert(this.#key !== undefined, 'a password was derived before the secret was loaded');
    return PASSWORD_PREFIX + createHmac('sha256', this.#key).update(account).digest('base64url').slice(0, 24);
  }
}

async function readSecretFile(path: string, what: string): Promise<string> {
  try {
    return (await readSecret(path, what)).reveal();
  } catch (error) {
    throw new DatabaseError('unavailable', `the agent cannot use its ${what}File: ${errorMessage(error)}`);
  }
}

/** An error includes neither the arguments nor the output, because both may hold secrets. */
function runPasswordCommand([program = '', ...args]: readonly string[]): Promise<string> {
  const limits = { timeout: COMMAND_TIMEOUT_MS, maxBuffer: MAX_OUTPUT_BYTES, killSignal: 'SIGKILL' } as const;
  return new Promise((resolve, reject) => {
    const child = execFile(program, args, { ...limits, windowsHide: true }, (error, output) => {
      if (error === null && output.trim() !== '') return resolve(output.trim());
      const cause = error === null ? 'printed nothing' : describeCommandFailure(error);
      reject(new DatabaseError('unavailable', `the agent's passwordCommand ${cause}; try it as the agent's user`));
    });
    child.stdin?.destroy();
  });
}

function describeCommandFailure({ code, killed, signal }: ExecException): string {
  if (typeof code === 'number') return `exited with status ${code}`;
  if (code === 'ERR_CHILD_PROCESS_STDIO_MAXBUFFER') return `printed more than ${MAX_OUTPUT_BYTES} bytes`;
  return killed === true ? `did not finish within ${COMMAND_TIMEOUT_MS / 1_000} s` : `failed (${code ?? signal})`;
}
