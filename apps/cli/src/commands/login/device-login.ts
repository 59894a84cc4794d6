import { formatApproximateDuration } from '@xylem/status';
import { deviceLoginProof } from '@xylem/api';
import type { LoginProof } from '@xylem/api';
import { clearProgress } from '@xylem/client/terminal/progress';
import { describeThisDevice } from '../../shared/login/this-device.ts';

/**
 * Returns a login proof that prints a link and a code, and waits until the user approves the login in the web UI.
 *
 * @param root The address for the link, if the registry does not know the web UI's address.
 * @param user If set, only this user can approve the login.
 */
export function approvalInBrowser(root: string, user: string | undefined, note: (text: string) => void): LoginProof {
  return deviceLoginProof({
    ...describeThisDevice(),
    user,
    onStarted({ url = `https://${root}/device`, userCode, expiresInMs }) {
      clearProgress();
      note(`to log in, open this link on any device:\n  ${url}\nand enter the code:\n  ${userCode}\n`);
      note(`waiting for approval; the code expires in ${formatApproximateDuration(expiresInMs)}\n`);
    },
  });
}
