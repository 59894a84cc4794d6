import type { AuditQuery } from '@xylem/audit/view';
import { SearchNotes } from './lines.ts';
import type { RowPages } from './lines.ts';
import { saveFile } from '../ui/save-file.ts';

export interface ExportFormat<Row> {
  readonly name: string;
  readonly extension: 'csv' | 'jsonl';
  readonly header: string;
  readonly row: (row: Row) => string;
}

const EXPORT_PAGE = 4_000;

/** Downloads the matching rows. Resolves with a list of reasons why the file is incomplete, which may be empty. */
export async function downloadRows<Row>(
  read: RowPages<Row>,
  query: AuditQuery,
  { name, extension, header, row }: ExportFormat<Row>,
  onProgress: (rows: number) => void,
): Promise<readonly string[]> {
  // A browser can keep blobs on its disk, so the size of an export is not limited by memory.
  const pieces: Blob[] = [];
  const notes = new SearchNotes();
  const { gaps } = notes;
  const pages = read(query, notes, EXPORT_PAGE);
  for (let isDone = false, count = 0; !isDone;) {
    const page = await pages.next();
    pieces.push(new Blob(page.value.map((each) => row(each))));
    isDone = page.done === true;
    count += page.value.length;
    onProgress(count);
  }
  const day = new Date().toISOString().slice(0, 10);
  saveFile(`xylem-${name}-${day}${gaps.size > 0 ? '-incomplete' : ''}`, extension, [header, ...pieces]);
  return [...gaps];
}
