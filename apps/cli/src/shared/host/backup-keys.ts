/** Turns the options of `xylem backup` and `xylem restore` into the keys that encrypt and decrypt a backup. */
import { parseAgeRecipient } from '@xylem/policy';
import type { Secret } from '@xylem/pki';
import { readIdentityFile } from '@xylem/client/options/identity-file';
import { decryptBackup, isAgeIdentity, isEncrypted, needsPassphrase } from '@xylem/registry/backup';
import type { Protection } from '@xylem/registry/backup';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import {
  canPrompt,
  canPromptSecret,
  isBackgroundJob,
  promptSecret,
  readSecretInput,
} from '@xylem/client/terminal/prompt';
import type { Note } from '@xylem/client/terminal/terminal';

export interface ProtectionFlags {
  readonly encrypt?: boolean;
  readonly passphraseFile?: string;
  readonly recipient?: readonly string[];
  readonly unencrypted?: boolean;
}

export interface KeyFlags {
  readonly passphraseFile?: string;
  readonly identity?: readonly string[];
}

/** A scheduled job can have a terminal, as under `docker exec -t`. It must fail, so that someone notices. */
const UNASKED_PROMPT_LIMIT_MS = 5 * 60_000;
const UNPROTECTED =
  'no backup was written: it would contain the CA key unencrypted, which needs consent since 0.9; ' +
  'add --recipient with a public key from age-keygen, or --passphrase-file FILE, or --unencrypted';

/** Returns undefined only for `--unencrypted`. Rejects with a CommandError. */
export async function chooseProtection(flags: ProtectionFlags, note: Note): Promise<Protection | undefined> {
  if (flags.unencrypted === true) return undefined;
  if (flags.recipient !== undefined) return { recipients: flags.recipient.map(parseRecipient) };
  if (flags.passphraseFile !== undefined)
    return { passphrase: await readSecretInput(flags.passphraseFile, 'passphrase') };
  if (flags.encrypt === true) {
    if (canPromptSecret()) return { passphrase: await promptNewPassphrase(note) };
    throw new CommandError(STATUS.usage, 'cannot prompt for a passphrase without a terminal; use --passphrase-file');
  }
  if (!canPromptSecret() || !canPrompt() || isBackgroundJob()) throw new CommandError(STATUS.usage, UNPROTECTED);
  note('the backup contains the CA key; choose a passphrase, and keep it on another machine\n');
  const unanswered = new CommandError(STATUS.usage, UNPROTECTED);
  const limit = setTimeout(() => process.stdin.setRawMode(false).destroy(unanswered), UNASKED_PROMPT_LIMIT_MS);
  return { passphrase: await promptNewPassphrase(note).finally(() => clearTimeout(limit)) };
}

function parseRecipient(text: string): string {
  const parsed = parseAgeRecipient(text);
  if (parsed.ok) return parsed.value;
  throw new CommandError(STATUS.usage, `the value of --recipient ${parsed.why}`);
}

async function promptNewPassphrase(note: Note): Promise<Secret<string>> {
  const passphrase = await promptSecret('passphrase', note);
  const again = await promptSecret('confirm passphrase', note);
  const text = passphrase.reveal();
  if (again.reveal() !== text)
    throw new CommandError(STATUS.usage, 'the passphrases do not match; no backup was written');
  // Passphrase files are trimmed, so this passphrase could never be supplied in a file.
  if (text.trim() !== text)
    throw new CommandError(STATUS.usage, 'the passphrase starts or ends with a space; choose another');
  return passphrase;
}

/** Decrypts a backup file if it is encrypted. Rejects with a CommandError or a BackupError. */
export async function unlockBackup(bytes: Buffer, name: string, flags: KeyFlags, note: Note): Promise<Uint8Array> {
  const { passphraseFile, identity } = flags;
  const refuse = (problem: string): CommandError => new CommandError(STATUS.usage, `${name} ${problem}`);
  if (!isEncrypted(bytes)) {
    // Whoever gives a key expects an encrypted file, so this one may have been put in its place.
    if ((passphraseFile ?? identity) === undefined) return bytes;
    throw refuse(
      `is not an encrypted backup; check the file, or omit ${identity ? '--identity' : '--passphrase-file'}`,
    );
  }
  if (!needsPassphrase(bytes)) {
    if (identity === undefined)
      throw refuse('is encrypted for an age key; provide the private key with --identity FILE');
    const identities = await Promise.all(identity.map((file) => readIdentityFile(file, isAgeIdentity)));
    return decryptBackup(bytes, { identities: identities.flat() }, name);
  }
  if (identity !== undefined) throw refuse('is encrypted with a passphrase; omit --identity');
  if (passphraseFile === undefined && !canPromptSecret())
    throw refuse('is encrypted; provide its passphrase with --passphrase-file');
  const passphrase = await (passphraseFile === undefined
    ? promptSecret('passphrase', note)
    : readSecretInput(passphraseFile, 'passphrase'));
  return decryptBackup(bytes, { passphrase }, name);
}
