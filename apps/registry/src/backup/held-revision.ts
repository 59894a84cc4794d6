/**
 * Root proxies refuse a store whose revision is lower than one that they have seen. `--bump-revision` raises etcd's far
 * above what a restore can estimate, and the checkpoint does not follow while the store is held. This file tells a
 * restore into an emptied etcd how high to start.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseJson } from '@xylem/base';
import * as z from 'zod';

const FILE = 'held-revision';

const reached = z.object({ revision: z.string().regex(/^\d+$/), atMs: z.int() });

export function saveHeldRevision(dataDir: string, revision: bigint): void {
  try {
    writeFileSync(join(dataDir, FILE), JSON.stringify({ revision: String(revision), atMs: Date.now() }), {
      mode: 0o600,
    });
  } catch {
    // A full disk must not keep the administrators from being admitted.
  }
}

export function readHeldRevision(dataDir: string): z.output<typeof reached> | undefined {
  try {
    return reached.safeParse(parseJson(readFileSync(join(dataDir, FILE), 'utf8'))).data;
  } catch {
    return undefined;
  }
}
