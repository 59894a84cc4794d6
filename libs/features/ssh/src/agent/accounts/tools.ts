import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { errorMessage } from '@xylem/base';

export const TOOL_ENVIRONMENT = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C' };
const execute = promisify(execFile);

/** Runs a system program. Rejects with the last line of its error output. */
export async function runTool(program: string, args: readonly string[], timeoutMs: number): Promise<void> {
  try {
    await execute(program, args, { timeout: timeoutMs, env: TOOL_ENVIRONMENT });
  } catch (error) {
    throw new Error(errorMessage(error).trim().split('\n').at(-1), { cause: error });
  }
}
