/**
 * Signs logins for locked nodes by running `ssh-keygen`, so that ssh-agent, passphrases and FIDO keys work as they do
 * in ssh.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isatty } from 'node:tty';
import { promisify } from 'node:util';
import type { LoginSigner } from '@xylem/api';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { sshKeyLine, writeKeyFile } from '@xylem/pki';
import { isMissingFile } from '@xylem/platform/read-text';
import {
  LOGIN_NAMESPACE,
  MAX_SIGNED_LOGIN_MS,
  formatSignedLogin,
  formatSshFingerprint,
  readSshSignature,
} from '@xylem/pki/signers';
import type { LoginSubject } from '@xylem/pki/signers';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Note } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { findTemporaryDirectory } from '@xylem/client/host/temporary-directory';
import { serviceEnvironment } from '@xylem/client/terminal/config';

/** The file that stores the signing key's path. Older releases would reject such a setting in client.yaml. */
const SIGNING_KEY_FILE = 'signing-key';
/** Time allowed for typing a passphrase or touching a key. */
const SIGN_TIMEOUT_MS = 120_000;
const QUERY_TIMEOUT_MS = 5_000;

/** Saves the path of the key that signs later logins. If `key` is undefined, later logins are not signed. */
export function rememberSigningKey(directory: string, key: string | undefined): void {
  if (key === undefined) rmSync(join(directory, SIGNING_KEY_FILE), { force: true });
  else writeKeyFile(join(directory, SIGNING_KEY_FILE), `${key}\n`);
}

/**
 * Signs with a key that the user has just named, and prints the key's line for `allowed_signers`. If signing fails, the
 * login fails.
 */
export function signWithNewKey(key: string, note: Note): LoginSigner {
  if (isMissingFile(key)) {
    const remedy = 'name an SSH key, or create one: ssh-keygen -t ed25519 -f ~/.ssh/xylem';
    throw new CommandError(STATUS.usage, `invalid --sign-with ${key}: no such file; ${remedy}`);
  }
  return async (login) => {
    const text = await sign(key, login);
    const signature = readSshSignature(text, LOGIN_NAMESPACE, formatSignedLogin(login));
    if (typeof signature === 'string') throw new CommandError(STATUS.usage, `agents cannot use ${key}: ${signature}`);
    const authority = signature.key.certificate?.authority;
    const options = `${authority ? 'cert-authority,' : ''}namespaces="${LOGIN_NAMESPACE}"`;
    const line = `${login.user} ${options} ${sshKeyLine((authority ?? signature.key).blob, '').trim()}`;
    const signed = `signed the login with ${formatSshFingerprint(signature.key)}`;
    note(`${signed}; the owner of a locked site needs this line:\n  ${escapeUnprintable(line)}\n`);
    return text;
  };
}

/**
 * Signs with the saved key, if there is one. A failure only warns, because an unsigned login still reaches unlocked
 * nodes.
 */
export function signWithRememberedKey(directory: string, warn: (problem: string) => void): LoginSigner {
  const file = join(directory, SIGNING_KEY_FILE);
  return async (login) => {
    try {
      return isMissingFile(file) ? undefined : await sign(readInputFile(file).trim(), login);
    } catch (error) {
      warn(`${errorMessage(error)}; locked nodes will refuse this login until you run xylem login again`);
      return undefined;
    }
  };
}

async function sign(key: string, login: LoginSubject): Promise<string> {
  // Pass the text in a file, because ssh-keygen prompts only if its standard input is the terminal.
  using directory = mkdtempDisposableSync(join(findTemporaryDirectory(), 'xylem-sign-'));
  const file = join(directory.path, 'login');
  try {
    if (login.notAfterMs > Date.now() + MAX_SIGNED_LOGIN_MS) throw new Error('the login lasts more than 31 days');
    writeFileSync(file, formatSignedLogin(login));
    const child = spawn('ssh-keygen', ['-q', '-Y', 'sign', '-n', LOGIN_NAMESPACE, '-f', key, file], {
      stdio: [isatty(0) ? 'inherit' : 'ignore', 'ignore', 'inherit'],
      env: await selectAgent(key),
      timeout: SIGN_TIMEOUT_MS,
      windowsHide: !isatty(0),
    });
    await once(child, 'exit').catch((cause: unknown) => {
      throw new Error(`${errorMessage(cause)}; install OpenSSH 8.2 or later`, { cause });
    });
    if (child.exitCode === 0) return readFileSync(`${file}.sig`, 'utf8');
    throw new Error(
      child.killed
        ? 'ssh-keygen did not finish within 2 minutes'
        : 'ssh-keygen failed; if it found no private key, load the key with ssh-add, or set SSH_AUTH_SOCK to the agent that holds it',
    );
  } catch (cause) {
    throw new CommandError(STATUS.failed, `cannot sign the login with ${key}: ${errorMessage(cause)}`, { cause });
  }
}

/**
 * Returns the environment for ssh-keygen, which reads only SSH_AUTH_SOCK. Password managers set `IdentityAgent` in
 * ssh_config instead, so that agent is used if it holds the key.
 */
async function selectAgent(key: string): Promise<NodeJS.ProcessEnv> {
  const env = serviceEnvironment();
  const query = (program: string, args: readonly string[], variables = env): Promise<string> =>
    promisify(execFile)(program, args, { env: variables, timeout: QUERY_TIMEOUT_MS, windowsHide: true }).then(
      ({ stdout }) => stdout,
      () => '',
    );
  const settings = await query('ssh', ['-G', '-o', 'CanonicalizeHostname=no', 'any.xylem.invalid']);
  const socket = /^identityagent (.+)$/m.exec(settings)?.[1];
  if (socket === undefined) return env;
  const configured = { ...env, SSH_AUTH_SOCK: socket.startsWith('$') ? env[socket.slice(1)] : socket };
  const [, fingerprint] = (await query('ssh-keygen', ['-l', '-f', key])).split(' ');
  return fingerprint && (await query('ssh-add', ['-l'], configured)).includes(fingerprint) ? configured : env;
}
