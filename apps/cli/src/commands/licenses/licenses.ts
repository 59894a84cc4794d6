import { readFileSync } from 'node:fs';
import { getAsset, isSea } from 'node:sea';
import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';

export function addLicensesCommand(program: Command, terminal: Terminal): void {
  program
    .command('licenses')
    .description('print the licences of Xylem and of the software that it includes')
    .action(() => terminal.out(readLicences()));
}

function readLicences(): string {
  // `__dirname` is defined only in a bundle. In the npm package, the licence files are in the bundle's parent
  // directory.
  if (typeof __dirname === 'undefined')
    return 'xylem is running from source; see LICENSE and each package in node_modules\n';
  return ['LICENSE', 'THIRD-PARTY-NOTICES']
    .map((name) => (isSea() ? getAsset(name, 'utf8') : readFileSync(`${__dirname}/../${name}`, 'utf8')))
    .join('\n');
}
