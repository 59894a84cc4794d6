import { execFile } from 'node:child_process';

const START_MS = 60_000;

/**
 * Rejects with the cause if a downloaded build cannot start. A trial would detect that too, but only after stopping the
 * agent, and without the message of the system's loader.
 */
export function checkStart(executable: string, version: string, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    execFile(executable, ['--version'], { signal, timeout: START_MS, killSignal: 'SIGKILL' }, (error, _, stderr) => {
      if (error === null) return resolve();
      // Root proxies shorten a long report, so the paths are left out.
      const printed = stderr.replaceAll(`${executable}: `, '').trim();
      const ending = error.killed === true ? `no answer within ${START_MS / 1_000} s` : (error.signal ?? error.code);
      const cause = printed === '' ? `xylem --version failed (${ending})` : printed;
      reject(new Error(`version ${version} could not start: ${cause}`));
    });
  });
}
