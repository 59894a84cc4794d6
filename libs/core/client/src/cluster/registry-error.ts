import { EnrolmentError } from '@xylem/api';
import { describeUnknownOutcome } from '@xylem/base';
import { KeyFileError } from '@xylem/pki';
import { CommandError, STATUS } from '../terminal/exit.ts';

/**
 * Converts key file and registry errors to CommandErrors. Other errors are returned unchanged.
 *
 * @param check If the request is a change, the `xylem` command that shows its effect.
 */
export function toRegistryRequestError(error: unknown, check?: string): unknown {
  if (error instanceof KeyFileError) return new CommandError(STATUS.usage, `${error.message}; run: xylem login`);
  if (!(error instanceof EnrolmentError)) return error;
  if (check !== undefined && error.isUnanswered)
    return new CommandError(STATUS.temporary, `${error.message}; ${describeUnknownOutcome(check)}`);
  const status = error.stage === 'answer' && error.final ? STATUS.denied : STATUS.unavailable;
  return new CommandError(status, error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`);
}
