import { escapeUnprintable, foldCase, isName } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { formatSuggestion } from '@xylem/client/cluster/name-cache';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatAgentName } from './selection.ts';

export interface MachineName {
  readonly leaf: string;
  /** Undefined if only the site was given. */
  readonly agent: string | undefined;
}

const MAX_NAMED_MACHINES = 5;

/** Parses `berlin` or `berlin/a1`. Rejects `berlin/`, so that an unset shell variable cannot select the whole site. */
export function parseMachineName(text: string): MachineName {
  const names = foldCase(text).split('/');
  const [leaf = '', agent] = names;
  if (names.length <= 2 && names.every(isName)) return { leaf, agent };
  const remedy = 'write a machine, such as berlin/a1, or a site, such as berlin; see: xylem machines ls';
  throw new CommandError(STATUS.usage, `invalid machine ${JSON.stringify(text)}; ${remedy}`);
}

export function identityOf({ leaf, agent }: MachineName): string {
  return `leaf/${leaf}/agent/${agent ?? ''}`;
}

/** Returns the machine with this name, if there is one. Throws a CommandError for a site that has several. */
export function findMachine(
  agents: readonly access.KnownAgent[],
  { leaf, agent }: MachineName,
): access.KnownAgent | undefined {
  const found = agents.filter((each) => each.leaf === leaf && (agent === undefined || each.agent === agent));
  if (found.length <= 1) return found[0];
  const names = found.slice(0, MAX_NAMED_MACHINES).map(formatAgentName).join(', ');
  const more = found.length > MAX_NAMED_MACHINES ? ', ...' : '';
  const problem = `site ${leaf} has ${found.length} machines; choose one: ${escapeUnprintable(names)}${more}`;
  throw new CommandError(STATUS.usage, problem);
}

export function unknownMachineError(agents: readonly access.KnownAgent[], { leaf, agent }: MachineName): CommandError {
  const name = agent === undefined ? leaf : formatAgentName({ leaf, agent });
  const known = new Set(agents.map((each) => (agent === undefined ? each.leaf : formatAgentName(each))));
  const suggestion = formatSuggestion(name, [...known], 'xylem machines ls');
  return new CommandError(STATUS.noHost, `no such machine: ${name}${suggestion}`);
}
