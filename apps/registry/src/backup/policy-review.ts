import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { makeDirectory } from '@xylem/platform';
import { BackupError } from './archive.ts';

/** The logs do not prove the latest policy, so a person must choose it. Both texts lack the values of request headers. */
export interface UnprovenPolicy {
  readonly cause: string;
  /** The logged policy with the highest version, if the logs have the text of one. */
  readonly logged: string | undefined;
  readonly saved: string;
}

export interface PolicyReview {
  /** The file to pass to `--policy` after the review. */
  readonly file: string;
  /** What the operator should do with the files, as a clause. */
  readonly advice: string;
}

/** Saves the texts in a new directory, so that an earlier review is never overwritten. Throws a BackupError. */
export function savePolicyReview(parent: string, { cause, logged, saved }: UnprovenPolicy): PolicyReview {
  try {
    makeDirectory(parent, 0o700);
    const directory = mkdtempSync(join(parent, 'policy-review-'));
    const [file, backup] = [join(directory, 'logged.yaml'), join(directory, 'backup.yaml')];
    writeFileSync(backup, saved || 'rules: []\n');
    if (logged === undefined)
      return { file: backup, advice: `repeat any later changes in the backup's policy, which is in ${backup}` };
    writeFileSync(file, logged);
    return { file, advice: `review the logged policy in ${file}, and compare it with the backup's in ${backup}` };
  } catch (error) {
    const problem = `cannot save the policy for review in ${parent}: ${errorMessage(error).split(',', 1)[0]}`;
    throw new BackupError(`${cause}, and ${problem}; fix that, or pass the latest policy with --policy`, {
      cause: error,
    });
  }
}
