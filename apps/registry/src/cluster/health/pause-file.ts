/**
 * Detects that a registry has run without its default audit file since it last closed that file: as release 0.8, or
 * with other `audit` keys. The time of closing is kept beside the log while the registry is stopped.
 */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { parseJson } from '@xylem/base';
import * as z from 'zod';
import { STAMPS_PREFIX } from '../../store/checkpoints.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

const stamp = z.object({ registry: z.string(), atMs: z.int() });

export class PauseFile {
  readonly #path: string;
  readonly #registry: string;
  readonly #startedAtMs = Date.now();

  constructor(auditFile: string, registry: string) {
    this.#path = join(dirname(auditFile), `log-closed-${registry}`);
    this.#registry = registry;
  }

  /** Whether the store has a write that this registry made during the pause. Rejects if the store is unavailable. */
  async hasUnloggedWrite(store: Pick<RegistryStore, 'list'>): Promise<boolean> {
    const closedAtMs = Number.parseInt(await readFile(this.#path, 'utf8').catch(() => ''), 10);
    return !Number.isNaN(closedAtMs) && (await this.findEarlierWrite(store)) > closedAtMs;
  }

  /** The time of this registry's last write before this start, or 0. Rejects if the store is unavailable. */
  async findEarlierWrite(store: Pick<RegistryStore, 'list'>): Promise<number> {
    const stamps = await store.list(STAMPS_PREFIX, (text) => stamp.safeParse(parseJson(text)).data);
    const times = stamps.flatMap(({ record }) => (record?.registry === this.#registry ? record.atMs : []));
    return Math.max(0, ...times.filter((atMs) => atMs < this.#startedAtMs));
  }

  /** Never rejects. A file that stays can only make a complete log look incomplete. */
  remove(): Promise<void> {
    return rm(this.#path, { force: true }).catch(() => undefined);
  }

  /** Never rejects. A file that has not been checked stays as it is. */
  write(): Promise<void> {
    return writeFile(this.#path, String(Date.now()), { flag: 'wx', mode: 0o600 }).catch(() => undefined);
  }
}
