import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatCaPin } from '@xylem/api';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { ServerFiles } from '../../shared/server-files/files.ts';

/** Every command names the drill, because it would otherwise go to the original. */
export function formatDrillInstructions({ admin, directory }: ServerFiles, root: string): string {
  const pin = formatCaPin(readFileSync(join(admin, 'ca.pem'), 'utf8'));
  const inspect = (noun: string): string => `  ${shellCommand(['xylem', noun, 'ls', '--admin-dir', admin])}`;
  return [
    `the drill is running at ${root}, with a CA of its own; the original's machines stay offline here`,
    '',
    'in another terminal, check what was restored:',
    inspect('users'),
    inspect('machines'),
    `  xylem login --profile drill --replace --root ${root} --user NAME --pin ${pin}`,
    '',
    `to end the drill, stop this server and delete ${directory}`,
    '',
  ].join('\n');
}
