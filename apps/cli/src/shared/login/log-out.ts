import { logOut } from '@xylem/api';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { updateStandardDirectory } from './standard-directory.ts';

/** Logs out and returns the confirmation message. Rejects with a CommandError if the login could not be revoked. */
export async function logOutUser(directory: string): Promise<string> {
  const outcome = await logOut(directory, proxyTo);
  await updateStandardDirectory();
  switch (outcome.kind) {
    case 'nobody':
      return 'you were not logged in\n';
    case 'ended':
      return `logged out: revoked the login and deleted its keys from ${directory}\n`;
    case 'untold': {
      const { identity, notAfterMs, detail } = outcome;
      const until = new Date(notAfterMs).toISOString();
      throw new CommandError(
        STATUS.unavailable,
        `deleted the keys from ${directory}, but could not notify the root cluster (${detail}); ` +
          `copies of the keys would work until ${until}; to revoke them, ask an administrator to run: xylem identities revoke ${identity}`,
      );
    }
  }
}
