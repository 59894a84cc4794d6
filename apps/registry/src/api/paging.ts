import type { RegistryStore, RecordDecoder } from '../store/registry-store.ts';

/** A list of records under one key prefix. */
interface ListSource<Record> {
  readonly store: RegistryStore;
  readonly prefix: string;
  readonly decode: RecordDecoder<Record>;
  /** Selects the records to list. Default: all. */
  readonly filter?: (record: Record) => boolean;
}

interface Page<Record> {
  readonly records: readonly Record[];
  /** Empty on the last page. */
  readonly nextPageToken: string;
}

/** Keeps a page well below the 4 MiB that clients accept, however large its records are. */
const MAX_PAGE_CHARACTERS = 1024 * 1024;

/**
 * Reads one page, in key order. The token is the last key of the previous page, so records that are added or removed
 * between two pages never cause others to be skipped or repeated. A page size of 0 returns the whole list, as clients
 * that predate paging expect.
 */
export async function readPage<Record>(
  { store, prefix, decode, filter }: ListSource<Record>,
  { pageSize, pageToken }: { readonly pageSize: number; readonly pageToken: string },
): Promise<Page<Record>> {
  const records: Record[] = [];
  let characters = 0;
  let lastKey = '';
  for await (const { key, value } of store.scan(prefix, pageToken)) {
    const record = decode(value);
    if (record === undefined || filter?.(record) === false) continue;
    if (pageSize > 0 && (records.length >= pageSize || characters >= MAX_PAGE_CHARACTERS)) {
      return { records, nextPageToken: lastKey.slice(prefix.length) };
    }
    records.push(record);
    characters += value.length;
    lastKey = key;
  }
  return { records, nextPageToken: '' };
}

/** Like `readPage`, for a short list that is in memory. `keyOf` gives each entry a unique key, by which it is sorted. */
export function selectPage<Record>(
  all: readonly Record[],
  keyOf: (record: Record) => string,
  { pageSize = 0, pageToken = '' }: { readonly pageSize?: number | undefined; readonly pageToken?: string | undefined },
): { readonly records: Record[]; readonly nextPageToken: string } {
  const rest = all.filter((record) => keyOf(record) > pageToken).sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
  const last = pageSize > 0 && rest.length > pageSize ? rest[pageSize - 1] : undefined;
  return last === undefined
    ? { records: rest, nextPageToken: '' }
    : { records: rest.slice(0, pageSize), nextPageToken: keyOf(last) };
}

/** Returns a key that sorts whole numbers in descending order. */
export function descendingKey(value: number): string {
  return String(Number.MAX_SAFE_INTEGER - value);
}
