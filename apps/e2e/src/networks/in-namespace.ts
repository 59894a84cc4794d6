import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';

/** Whether this process was started by `runInNamespace`. */
export const IS_IN_NAMESPACE: boolean = process.argv.includes('--inside');

/** Runs a test file again, in network and mount namespaces of its own. Rejects if a test fails there. */
export async function runInNamespace(t: TestContext, file: string): Promise<void> {
  const user = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const command = [...user, '--net', '--mount', process.execPath, '--test-force-exit', file, '--inside'];
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, HTTPS_PROXY: '', https_proxy: '' };
  const running = promisify(execFile)('unshare', command, { env, signal: t.signal });
  const { stdout, code = 0 } = (await running.catch((error: unknown) => error)) as { stdout: string; code?: number };
  assert.equal(code, 0, stdout);
  t.diagnostic(stdout);
}
