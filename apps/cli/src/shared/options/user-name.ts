import { USER_NAME_RULE, normalizeUserName } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

/** Normalizes a user name. Throws a CommandError if it is invalid. */
export function readUserName(text: string): string {
  const name = normalizeUserName(text);
  if (name !== undefined) return name;
  throw new CommandError(STATUS.usage, `invalid user name ${JSON.stringify(text)}; ${USER_NAME_RULE}`);
}

export const INHERIT_OPTION = [
  '--inherit',
  "reuse a removed user's name although that passes on their rights in the policy and their accounts in apps",
] as const;
