import { EnrolmentError } from '@xylem/api';
import { KeyFileError } from '@xylem/pki';
import { CommandError, STATUS } from '../terminal/exit.ts';

/** Converts key file and registry errors to CommandErrors. Other errors are returned unchanged. */
export function toRegistryRequestError(error: unknown): unknown {
  if (error instanceof KeyFileError) return new CommandError(STATUS.usage, `${error.message}; run: xylem login`);
  if (!(error instanceof EnrolmentError)) return error;
  const status = error.stage === 'answer' && error.final ? STATUS.denied : STATUS.unavailable;
  return new CommandError(status, error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`);
}
