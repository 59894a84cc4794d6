import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Returns the V8 heap size in bytes after a full garbage collection, so that only reachable objects count. */
export function retainedHeapBytes(): number {
  setFlagsFromString('--expose-gc');
  const collect: unknown = runInNewContext('globalThis.gc');
  if (!isFunction(collect)) throw new Error('testkit: this version of V8 does not expose gc()');
  collect();
  return process.memoryUsage().heapUsed;
}

function isFunction(value: unknown): value is () => void {
  return typeof value === 'function';
}
