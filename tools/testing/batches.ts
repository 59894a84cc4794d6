/** Groups test files into processes. Loading the product's modules costs more than most files' tests do. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { isEndToEnd, tierOf, type TestPhase } from './test-files.ts';

/** The files of one process. */
export interface Batch {
  readonly files: readonly string[];
  /** Whether Node.js runs the only file directly, so that the file may change its process as it likes. */
  readonly isAlone: boolean;
  /** The module of the deployment that the files share. */
  readonly fixture?: string;
}

const ALONE = /^\/\/ @test-alone: \S/m;
const SHARED_FIXTURE = /^import .* from '(@xylem\/e2e-kit\/shared\/[\w-]+)';$/m;
/** Larger batches save little more time, and take more memory. */
const BATCH_SIZE = 25;

/** Keeps the order of the files, because neighbours import the same modules. */
export function planBatches(root: string, { files, concurrency, shares }: TestPhase): readonly Batch[] {
  const batches: Batch[] = [];
  const sharers = new Map<string, readonly string[]>();
  const waiting: string[] = [];
  for (const file of files) {
    const source = readFileSync(join(root, file), 'utf8');
    const fixture = shares === 'deployments' ? SHARED_FIXTURE.exec(source)?.[1] : undefined;
    const isShortUnit = shares === 'processes' && tierOf(file) === 'standard' && !isEndToEnd(file);
    if (ALONE.test(source) || (!isShortUnit && fixture === undefined)) batches.push({ files: [file], isAlone: true });
    else if (fixture === undefined) waiting.push(file);
    else sharers.set(fixture, [...(sharers.get(fixture) ?? []), file]);
  }
  for (const [fixture, sharing] of sharers) batches.unshift({ files: sharing, isAlone: false, fixture });
  while (waiting.length > 0) {
    // Batches shrink towards the end, so that all processes finish at about the same time.
    const size = Math.min(BATCH_SIZE, Math.ceil(waiting.length / concurrency));
    batches.push({ files: waiting.splice(0, size), isAlone: false });
  }
  return batches;
}
