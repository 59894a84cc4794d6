/** The options that name the keys with which recordings are decrypted and verified. */
import { CODE_FENCE, CODE_FENCE_PROBLEM } from '@xylem/base';
import { pemToDer } from '@xylem/pki';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { append } from '@xylem/client/options/common';
import { isAgeIdentity } from '../index.ts';
import type { RecordingKeys } from './recordings-client.ts';

export interface KeyOptions {
  readonly identity?: readonly string[];
  readonly ca?: string;
}

export function withKeyOptions(command: Command): Command {
  return command
    .option(
      '-i, --identity <file>',
      'private age key for encrypted recordings, or - for standard input; repeatable',
      append,
    )
    .option('--ca <file>', 'also trust the root certificates in this file, such as the former roots of an external CA');
}

export async function readKeys({ identity = [], ca }: KeyOptions): Promise<RecordingKeys> {
  const extraTrust = ca === undefined ? '' : readInputFile(ca);
  if (ca !== undefined && pemToDer(extraTrust).length === 0)
    throw new CommandError(STATUS.usage, `--ca ${ca} holds no certificate; give a PEM file`);
  return { identities: (await Promise.all(identity.map(readIdentityFile))).flat(), extraTrust };
}

/** Reads private age keys from a file. Error messages never quote the file's content, because it is secret. */
export async function readIdentityFile(file: string): Promise<readonly string[]> {
  const refuse = (problem: string): CommandError => new CommandError(STATUS.usage, `--identity ${file}: ${problem}`);
  const keys: string[] = [];
  for (const [index, line] of readInputFile(file)
    .split(/\r\n|\r|\n/)
    .map((each) => each.trim())
    .entries()) {
    if (line === '' || line.startsWith('#')) continue;
    if (CODE_FENCE.test(line)) throw refuse(`line ${index + 1}: ${CODE_FENCE_PROBLEM}`);
    if (line.startsWith('age1')) throw refuse('this is a public key; give the file that age-keygen wrote');
    if (/^(?:age-encryption\.org|-----BEGIN AGE)/.test(line))
      throw refuse('the file is encrypted; run: age --decrypt FILE | xylem ... --identity -');
    if (!(await isAgeIdentity(line)))
      throw refuse(`line ${index + 1} is not a valid private age key; give the file that age-keygen wrote`);
    keys.push(line);
  }
  if (keys.length === 0) throw refuse('the file holds no key; give the file that age-keygen wrote');
  return keys;
}
