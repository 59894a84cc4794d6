/** The key of `xylem share --key`. Each name has its own, so that a guest of one share cannot open another. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { generatePublicationKey, PUBLICATION_KEY_PREFIX } from '@xylem/api';
import { makePrivateDirectory, readIdentityMetadata, readSecret, writeKeyFile } from '@xylem/pki';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

export interface ShareKey {
  readonly secret: string;
  /** Stores a new key. Call it once the share has started, so that a refused `--new-key` leaves the old key in place. */
  readonly save: () => void;
}

const KEY_SYNTAX = new RegExp(`^${PUBLICATION_KEY_PREFIX}[0-9a-f]{64}$`);

export async function openShareKey(directory: string, name: string, isReplaced: boolean): Promise<ShareKey> {
  // Another user may log in to the same profile, and must not admit the guests of this one.
  const owner = encodeURIComponent(readIdentityMetadata(directory)?.identity ?? '');
  const file = join(directory, 'share-keys', owner, name);
  if (isReplaced || !existsSync(file)) {
    const secret = generatePublicationKey();
    const save = (): void => {
      makePrivateDirectory(dirname(file));
      writeKeyFile(file, `${secret}\n`);
    };
    return { secret, save };
  }
  const secret = (await readSecret(file, 'key of the share')).reveal();
  if (KEY_SYNTAX.test(secret)) return { secret, save: () => undefined };
  throw new CommandError(STATUS.usage, `${file} does not hold the key of a share; replace it with --new-key`);
}
