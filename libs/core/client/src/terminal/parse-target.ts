import { parseTarget } from '@xylem/base';
import type { Target, parseTargetOrApp } from '@xylem/base';
import { CommandError, STATUS } from './exit.ts';

/** Parses `<node>.<site>[:port]`. Throws a CommandError if the text is invalid. */
export function readTarget(text: string, parse: typeof parseTargetOrApp = parseTarget): Target {
  const parsed = parse(text);
  if (parsed.ok) return parsed.target;
  throw new CommandError(STATUS.usage, parsed.problem);
}
