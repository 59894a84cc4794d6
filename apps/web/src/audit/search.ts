/** Reads events and sessions from the root proxy, page by page. */
import { signal } from '@preact/signals';
import type { Explanation } from '@xylem/base';
import { describeSearchProgress } from '@xylem/audit/view';
import type { AuditQuery, SessionSource } from '@xylem/audit/view';
import { AccessService } from '@xylem/wire/access';
import { call } from '../calls.ts';
import { formatDateTime } from '../ui/time.ts';

/** Yields pages of rows, newest first; the last page is the generator's return value. */
export type RowPages<Row> = (source: SessionSource, query: AuditQuery, size: number) => AsyncGenerator<Row[], Row[]>;

export class AuditSearch<Row> {
  readonly rows = signal<readonly Row[]>([]);
  readonly progress = signal(describeSearchProgress(0n));
  /** The reasons why rows may be missing. */
  readonly gaps = new Set<string>();
  /** The fields of the gaps for which the server sent them. */
  readonly explanations = new Map<string, Explanation | undefined>();
  isDone = false;
  readonly #pages: AsyncGenerator<Row[], Row[]>;

  constructor(read: RowPages<Row>, query: AuditQuery, size: number) {
    const source: SessionSource = {
      search: async (request) => {
        const page = await call(AccessService.searchAudit, request);
        if (page.sinceMs > 0n) this.progress.value = describeSearchProgress(page.sinceMs, formatDateTime);
        for (const [index, gap] of page.silent.entries()) this.explanations.set(gap, page.gaps?.explanations[index]);
        return page;
      },
      listOpen: () => call(AccessService.listConnections, {}),
      onProblem: (gap) => void this.gaps.add(gap),
    };
    this.#pages = read(source, query, size);
  }

  /** Returns the next page without keeping it. A search that has failed cannot continue. */
  async readPage(): Promise<readonly Row[]> {
    const page = await this.#pages.next().catch((error: unknown) => {
      this.gaps.add('the search stopped before its end');
      this.isDone = true;
      throw error;
    });
    this.isDone = page.done === true;
    return page.value;
  }

  /** Adds to `rows` until there are as many as wanted, or `maxPages` have been read. */
  async fill(wanted: number, maxPages: number, until: AbortSignal): Promise<this> {
    for (let pages = 0; pages < maxPages && this.lacks(wanted) && !until.aborted; pages += 1)
      this.rows.value = [...this.rows.value, ...(await this.readPage())];
    return this;
  }

  lacks(wanted: number): boolean {
    return !this.isDone && this.rows.value.length < wanted;
  }
}
