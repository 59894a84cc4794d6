/** Lets a command accept full names such as `db.berlin.xylem.internal`. The suffix of the name selects a profile. */
import type { Command } from 'commander';
import { profileAt, selectLogin } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { connectionFlags } from '@xylem/client/options/common';
import { splitFullName, useTransportOf } from '@xylem/client/profiles/full-names';

const OPERAND = /^(.*:)?([\w.-]+\.internal\.?)(:\d+(?:\/\w+)?)?$/i;

/**
 * Removes the domain suffixes from operands of the form `[local:]host[:port]`, and makes the command use the profile
 * that the suffixes select. Throws a CommandError if the operands or the options select different logins.
 */
export function applyFullNames(command: Command, operands: readonly string[]): readonly string[] {
  const parsed = operands.map((text) => {
    const [, local = '', host = '', port = ''] = OPERAND.exec(text) ?? [];
    const full = splitFullName(host);
    return { host, profile: full?.profile, short: full === undefined ? text : `${local}${full.name}${port}` };
  });
  const { host, profile } = parsed.find((each) => each.profile !== undefined) ?? {};
  if (profile === undefined) return operands;
  const flags = connectionFlags(command);
  const selected = profileAt(selectLogin(flags).identityDir)?.name;
  const conflict = (cause: string): CommandError =>
    new CommandError(STATUS.usage, `${host} belongs to profile ${profile.name}, but ${cause}`);
  if (parsed.some((each) => (each.profile?.name ?? selected) !== profile.name))
    throw conflict('another target does not; run one command for each profile');
  if (selected !== profile.name) {
    if ((flags.profile ?? flags.identityDir ?? flags.config) !== undefined)
      throw conflict(`an option selects another login; leave out that option, or the suffix .${profile.suffix}`);
    command.setOptionValueWithSource('profile', profile.name, 'cli');
    useTransportOf(profile);
  }
  return parsed.map(({ short }) => short);
}
