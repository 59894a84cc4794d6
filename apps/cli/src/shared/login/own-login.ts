import { readIdentityMetadata } from '@xylem/pki';
import { selectLogin } from '@xylem/client/profiles/profiles';
import type { LoginSelection, ProfileFlags } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

/** Like `selectLogin`, for the commands that write or delete credentials. */
export function selectOwnLogin(flags: ProfileFlags): LoginSelection {
  const selected = selectLogin(flags);
  const identityDir = selected.profile?.directory ?? selected.identityDir;
  // On a service's host, XYLEM_IDENTITY_DIR or XYLEM_CONFIG may be meant for the service.
  const isIndirect = selected.profile === undefined && flags.identityDir === undefined;
  const identity = isIndirect ? readIdentityMetadata(identityDir)?.identity : undefined;
  if (identity === undefined || /^(?:user|delegate)\//.test(identity)) return { ...selected, identityDir };
  const problem = `${identityDir} holds the credentials of ${identity}, not a user's login`;
  throw new CommandError(STATUS.usage, `${problem}; select a login with --profile or --identity-dir`);
}
