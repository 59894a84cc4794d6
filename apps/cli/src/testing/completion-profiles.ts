import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Command lines, and what every shell offers after them besides options, given `writeCompletionProfiles`. */
export const PROFILE_COMPLETIONS = [
  ['xylem ssh', 'web.staging'],
  ['xylem --profile lab ssh', 'web.lab'],
  ['xylem connect --profile=default', 'web.default'],
  ['xylem --profile', 'default lab staging'],
  ['xylem profiles use', 'default lab staging'],
  ['xylem db connect', 'orders.staging'],
  ['xylem --profile lab db connect', 'orders.lab'],
] as const;

/** Writes three profiles with one node and one database each, of which `staging` is current, and a removed one. */
export function writeCompletionProfiles(home: string): void {
  const base = join(home, '.config', 'xylem');
  for (const name of ['default', 'lab', 'staging', 'removed']) {
    const directory = join(base, 'profiles', name === 'default' ? '.default' : name);
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, 'nodes'), `web.${name}\n`);
    writeFileSync(join(directory, 'databases'), `orders.${name} 5432 postgres\na.b;c 3306 mysql\n`);
    if (name !== 'removed') writeFileSync(join(directory, 'client.yaml'), '');
  }
  writeFileSync(join(base, 'current-profile'), 'staging\n');
}
