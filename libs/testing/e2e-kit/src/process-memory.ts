import { closeSync, openSync, readFileSync, readSync } from 'node:fs';

const CHUNK_BYTES = 16 * 1_048_576;
/** Larger mappings are skipped, because they are address space that the runtime has reserved but not used. */
const MAX_MAPPING_BYTES = 1_024 * 1_048_576;

/** Reports whether the writable memory of a child process of this test contains the bytes. Linux only. */
export function childMemoryContains(pid: number, bytes: Buffer): boolean {
  const memory = openSync(`/proc/${pid}/mem`, 'r');
  const chunk = Buffer.allocUnsafe(CHUNK_BYTES);
  try {
    for (const [, from, to] of readFileSync(`/proc/${pid}/maps`, 'utf8').matchAll(/^(\w+)-(\w+) rw/gm)) {
      const [start, end] = [Number(`0x${from}`), Number(`0x${to}`)];
      if (end - start > MAX_MAPPING_BYTES) continue;
      for (let at = start; at < end; at += CHUNK_BYTES - bytes.length) {
        if (readMapped(memory, chunk.subarray(0, Math.min(CHUNK_BYTES, end - at)), at).includes(bytes)) return true;
      }
    }
    return false;
  } finally {
    closeSync(memory);
  }
}

function readMapped(memory: number, into: Buffer, at: number): Buffer {
  try {
    return into.subarray(0, readSync(memory, into, 0, into.length, at));
  } catch (error) {
    // The process has unmapped the range since its maps were read.
    if (error instanceof Error && 'code' in error && error.code === 'EIO') return into.subarray(0, 0);
    throw error;
  }
}
