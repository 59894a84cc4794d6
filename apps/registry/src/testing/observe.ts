import { eventually } from '@xylem/testkit/eventually';
import type { TestRegistry } from './world.ts';

/** Resolves when the registry has logged `count` matching lines. */
export async function waitForLog({ lines }: TestRegistry, pattern: RegExp, count = 1): Promise<void> {
  const isLogged = (): boolean => lines.filter((line) => pattern.test(line)).length >= count;
  await eventually(String(pattern), isLogged, { describe: () => lines.slice(-20).join('') });
}

/** Requests a path from the registry's `ops.listen` address and returns the status and body. */
export async function ops({ opsPort }: TestRegistry, path: string): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${opsPort}${path}`);
  return `${response.status} ${await response.text()}`;
}
