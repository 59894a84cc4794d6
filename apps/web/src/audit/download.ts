import type { AuditQuery } from '@xylem/audit/view';
import { AuditSearch } from './search.ts';
import type { RowPages } from './search.ts';
import { saveFile } from '../ui/save-file.ts';

export interface ExportFormat<Row> {
  readonly name: string;
  readonly extension: 'csv' | 'jsonl';
  readonly header: string;
  readonly row: (row: Row) => string;
}

const EXPORT_PAGE = 4_000;

/** Downloads the matching rows. Rejects afterwards if the file is incomplete. */
export async function downloadRows<Row>(
  read: RowPages<Row>,
  query: AuditQuery,
  { name, extension, header, row }: ExportFormat<Row>,
  onProgress: (rows: number) => void,
): Promise<void> {
  // A browser can keep blobs on its disk, so the size of an export is not limited by memory.
  const pieces: Blob[] = [];
  const search = new AuditSearch(read, query, EXPORT_PAGE);
  for (let count = 0; !search.isDone;) {
    const page = await search.readPage();
    pieces.push(new Blob(page.map((each) => row(each))));
    onProgress((count += page.length));
  }
  const { gaps } = search;
  const day = new Date(Date.now() - new Date().getTimezoneOffset() * 60_000).toISOString().slice(0, 10);
  saveFile(`xylem-${name}-${day}${gaps.size > 0 ? '-incomplete' : ''}`, extension, [header, ...pieces]);
  if (gaps.size > 0) throw new Error(`The download is incomplete: ${[...gaps].join('; ')}.`);
}
