/** The options that name the keys with which recordings are decrypted and verified. */
import { pemToDer } from '@xylem/pki';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { append } from '@xylem/client/options/common';
import { readIdentityFile } from '@xylem/client/options/identity-file';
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
  const identities = await Promise.all(identity.map((file) => readIdentityFile(file, isAgeIdentity)));
  return { identities: identities.flat(), extraTrust };
}
