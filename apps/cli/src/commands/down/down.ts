import { Autostart } from '@xylem/platform/desktop';
import type { Command } from 'commander';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { stopBackground } from '../../shared/background/lifecycle.ts';

interface DownFlags extends JsonFlag {
  readonly autostart?: boolean;
}

export function addDownCommand(program: Command, terminal: Terminal): void {
  program
    .command('down')
    .description(
      'stop the background client and close its connections; open SSH sessions continue, and logins and saved forwards are kept',
    )
    .option('--no-autostart', 'also stop starting automatically with the desktop session')
    .option(...JSON_OPTION)
    .action((flags: DownFlags) => down(flags, terminal));
}

async function down({ autostart: keepsAutostart, json }: DownFlags, terminal: Terminal): Promise<void> {
  const autostart = new Autostart();
  if (keepsAutostart === false) autostart.disable();
  const [[wasRunning, ranOnDemand], isEnabled] = [await stopBackground(), autostart.isEnabled()];
  if (json === true) return terminal.out(formatJsonOutput({ wasRunning, autostart: isEnabled }));
  terminal.out(
    wasRunning || ranOnDemand ? 'stopped the background client\n' : 'the background client was not running\n',
  );
  if (isEnabled)
    terminal.out('it starts with the next desktop session; to prevent that, run: xylem down --no-autostart\n');
}
