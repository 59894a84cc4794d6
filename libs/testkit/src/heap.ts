import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Returns the V8 heap size in bytes after a full garbage collection, so that only reachable objects count. */
export function retainedHeapBytes(): number {
  setFlagsFromString('--expose-gc');
  const collect: unknown = runInNewContext('globalThis.gc');
  if (!isCollection(collect)) throw new Error('testkit: this V8 offers no collection on demand');
  collect();
  return process.memoryUsage().heapUsed;
}

function isCollection(value: unknown): value is () => void {
  return typeof value === 'function';
}
