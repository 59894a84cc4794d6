import { readFileSync } from 'node:fs';
import { errorMessage } from '@xylem/base';
import { BucketError } from '@xylem/net/s3';

/**
 * Reads one profile of an AWS credentials or config file. Settings before the first section apply to every profile.
 */
export function readAwsProfile(path: string, profile: string): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  let section = profile;
  for (const line of readLines(path)) {
    section = /^\[\s*(?:profile\s+)?(.*?)\s*\]/.exec(line)?.[1] ?? section;
    const [, name, value] =
      /^(credential_process)\s*=\s*(.+)/i.exec(line) ?? /^(\w+)\s*=\s*["']?([^\s"']+)/.exec(line) ?? [];
    if (section === profile && name !== undefined && value !== undefined) values.set(name.toLowerCase(), value);
  }
  return values;
}

function readLines(path: string): readonly string[] {
  try {
    return readFileSync(path, 'utf8')
      .split('\n')
      .map((line) => line.trim());
  } catch (error) {
    throw new BucketError(`cannot read the credentials file: ${errorMessage(error)}; check its path, owner and mode`);
  }
}
