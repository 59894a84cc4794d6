import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

/** File system functions that modify the disk. */
const OPERATIONS = [
  'openSync',
  'writeFileSync',
  'fsyncSync',
  'renameSync',
  'linkSync',
  'symlinkSync',
  'mkdirSync',
  'chmodSync',
  'rmSync',
] as const;

/**
 * Simulates a crash: calls `run` and makes every disk modification after the first `changes` fail, including cleanup.
 *
 * @returns Whether the simulated crash occurred.
 */
export async function withCrashingDisk(changes: number, run: () => unknown): Promise<boolean> {
  let left = changes;
  const originals = OPERATIONS.map((name) => [name, Reflect.get(fs, name)] as const);
  for (const [name, original] of originals) {
    Reflect.set(fs, name, (...args: unknown[]): unknown => {
      // Opening a file for reading does not modify the disk.
      if (name === 'openSync' && (args[1] ?? 'r') === 'r') return Reflect.apply(original, fs, args);
      left -= 1;
      if (left < 0) throw new Error('killed');
      return Reflect.apply(original, fs, args);
    });
  }
  syncBuiltinESMExports();
  try {
    await run();
    return left < 0;
  } catch (error) {
    if (left < 0) return true;
    throw error;
  } finally {
    for (const [name, original] of originals) Reflect.set(fs, name, original);
    syncBuiltinESMExports();
  }
}
