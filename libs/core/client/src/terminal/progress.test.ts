// @test-alone: a process has one progress line, which other files may turn off.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';

const ERASE_LINE = '\r\u001b[K';

/** Runs `body` on a pseudo-terminal while a progress line is pending for 2.5 seconds, and returns the output. */
async function runOnTerminal(body: string): Promise<string> {
  const program = `import { setTimeout as sleep } from 'node:timers/promises';
    import { clearProgress, disableProgress, withProgress } from '${import.meta.resolve('./progress.ts')}';
    const wait = () => withProgress('connecting', sleep(2500));
    ${body}`;
  const env = { PATH: process.env['PATH'], TERM: 'xterm', NODE: process.execPath, PROGRAM: program };
  const args = ['-qec', '"$NODE" --input-type=module -e "$PROGRAM"', '/dev/null'];
  return (await promisify(execFile)('script', args, { env })).stdout;
}

describe('progress line', { concurrency: true }, () => {
  it('is erased before other output and is not redrawn afterwards', async () => {
    const output = await runOnTerminal("wait(); await sleep(1500); clearProgress(); console.error('message');");
    assert.ok(output.startsWith(`${ERASE_LINE}connecting (`), output);
    assert.ok(output.endsWith(`${ERASE_LINE}message\r\n`), output);
  });

  it('is not shown in a process that runs a service', async () => {
    const output = await runOnTerminal("disableProgress(); wait(); await sleep(1500); console.error('log line');");
    assert.equal(output, 'log line\r\n');
  });
});
