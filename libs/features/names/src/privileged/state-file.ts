import { writeFileSync } from 'node:fs';
import { parseJson } from '@xylem/base';
import { readTextOrEmpty, replaceFile } from '@xylem/platform';
import type { z } from 'zod';

/** Replaces one of the helper's own files atomically. */
export function writeStateFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { mode: 0o600, flush: true });
  replaceFile(`${path}.new`, path);
}

/** Returns undefined if the file is missing or damaged. Clients supply its content again when they connect. */
export function readStateFile<Value>(path: string, schema: z.ZodType<Value>): Value | undefined {
  return schema.safeParse(parseJson(readTextOrEmpty(path))).data;
}
