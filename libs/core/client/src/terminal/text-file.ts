import { TextFileError, readTextFile as read } from '@xylem/platform/read-text';
import { CommandError, STATUS } from './exit.ts';

/** Reads a text file named on the command line; `-` is standard input. Throws a CommandError that names the file. */
export function readInputFile(file: string, maxBytes?: number): string {
  try {
    return read(file, maxBytes);
  } catch (error) {
    if (!(error instanceof TextFileError)) throw error;
    throw new CommandError(STATUS.usage, error.message, { cause: error });
  }
}
