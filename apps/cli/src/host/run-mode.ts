import { askYes, canAsk } from '../terminal/prompt.ts';
import { hasUnit, whyNoUnit } from './systemd.ts';

/** How a service of this machine runs: as a systemd unit, in this terminal, or not yet. */
export type Runner = 'unit' | 'terminal' | 'none';

export interface RunnerWish {
  readonly folder: string;
  /** `--yes` */
  readonly yes: boolean;
  /** False: `--no-start`. */
  readonly start: boolean;
}

/** Asks where there is a choice, and says why where there is none. */
export async function chooseRunner(wish: RunnerWish, note: (text: string) => void): Promise<Runner> {
  if (!wish.start) return 'none';
  if (hasUnit(wish.folder)) return 'unit';
  const obstacle = whyNoUnit(wish.folder);
  if (obstacle !== undefined) {
    note(`it runs in this terminal and ends with it: ${obstacle}\n`);
    return 'terminal';
  }
  if (wish.yes) return 'unit';
  if (canAsk())
    return (await askYes('install it as a service that starts with this machine?', note)) ? 'unit' : 'terminal';
  note('it runs in this terminal and ends with it; --yes installs a service\n');
  return 'terminal';
}
