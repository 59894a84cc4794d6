import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const SCRIPT = fileURLToPath(new URL('./writer.ts', import.meta.url));

/** A child process that runs the embedded store. See writer.ts. */
export interface WriterProcess {
  /** Yields acknowledged writes until the process exits. */
  readonly lines: AsyncIterableIterator<string>;
  /** Sends SIGKILL and resolves when the process has exited. */
  kill(): Promise<void>;
}

/** Starts the process and waits until it has opened the store. Rejects with its error message on failure. */
export async function startWriter(dataDir: string, round: number): Promise<WriterProcess> {
  const child = spawn(process.execPath, [SCRIPT, dataDir, String(round)], { stdio: ['ignore', 'pipe', 'pipe'] });
  process.once('exit', () => child.kill('SIGKILL'));
  let complaint = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (complaint += text));
  const gone = once(child, 'close');
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  if ((await lines.next()).done === true) {
    await gone;
    throw new Error(`the writer ended before it had opened the store: ${complaint}`);
  }
  return {
    lines,
    kill: async () => {
      child.kill('SIGKILL');
      await gone;
    },
  };
}
