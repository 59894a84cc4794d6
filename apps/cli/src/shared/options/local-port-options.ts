import { CommandError, STATUS } from '@xylem/client/terminal/exit';

export interface LocalPortFlags {
  readonly localUsers: string;
}

/** The `--local-users` option of the commands that listen on a local port. */
export const LOCAL_USERS = ['--local-users <me|any>', 'local accounts that may use the port', 'me'] as const;

export const LOCAL_USERS_HELP = `Values of --local-users:
  me     only your account (on Linux, also root); a program must keep its socket open until its account is identified
  any    every account on this machine, with your access rights
  auto   the same as me`;

/** Parses a local port, where 0 means any free port. Throws a CommandError if it is invalid. */
export function readPort(text: string): number {
  const port = Number(text);
  if (/^[0-9]{1,5}$/.test(text) && port <= 65_535) return port;
  throw new CommandError(STATUS.usage, `invalid port ${JSON.stringify(text)}; use 1 to 65535, or 0 for any free port`);
}
