import { parseTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { CommandError, STATUS } from './exit.ts';

/** Parses `<node>.<site>[:port]`. Throws a CommandError if the text is invalid. */
export function readTarget(text: string): Target {
  const parsed = parseTarget(text, 'optional');
  if (parsed.ok) return parsed.target;
  throw new CommandError(STATUS.usage, parsed.problem);
}
