import { LabelError } from '@xylem/policy/labels';
import { CommandError, STATUS } from './exit.ts';

/** Runs a function that parses labels or a selector, and reports invalid input as a usage error. */
export function readLabelInput<Result>(parse: () => Result): Result {
  try {
    return parse();
  } catch (error) {
    throw error instanceof LabelError ? new CommandError(STATUS.usage, error.message, { cause: error }) : error;
  }
}
