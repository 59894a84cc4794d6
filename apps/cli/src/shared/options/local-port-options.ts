export interface LocalPortFlags {
  readonly localUsers: string;
}

/** The `--local-users` option of the commands that listen on a local port. */
export const LOCAL_USERS = ['--local-users <me|any>', 'local accounts that may use the port', 'me'] as const;

export const LOCAL_USERS_HELP = `Values of --local-users:
  me     only your account (on Linux, also root); a program must keep its socket open until its account is identified
  any    every account on this machine, with your access rights
  auto   the same as me`;
