import type { KeyValue } from '@xylem/store/types';
import type { StoreMirror } from './mirror.ts';
import type { RegistryStore, RecordDecoder } from './registry-store.ts';

/** A list of records under one key prefix. */
interface ListSource<Record> {
  readonly store: {
    scan(...range: Parameters<RegistryStore['scan']>): AsyncIterable<KeyValue> | Iterable<KeyValue>;
    /** Spares decoding the records that it has decoded from the same text. */
    readonly mirror?: Pick<StoreMirror, 'findDecoded'>;
  };
  readonly prefix: string;
  readonly decode: RecordDecoder<Record>;
  /** Selects the records to list. Default: all. */
  readonly filter?: (record: Record) => boolean;
  /** Counts a record's list entries. Each takes time to encode, so a page has fewer records that have many. */
  readonly countEntries?: (record: Record) => number;
}

interface Page<Record> {
  readonly records: readonly Record[];
  /** Empty on the last page. */
  readonly nextPageToken: string;
}

/** Keeps a page well below the 4 MiB that clients accept, however large its records are. */
const MAX_PAGE_CHARACTERS = 1024 * 1024;
/** What a list entry counts for, beyond its text. */
const ENTRY_CHARACTERS = 64;

/**
 * Reads one page, in key order. The token is the last key of the previous page, so records that are added or removed
 * between two pages never cause others to be skipped or repeated. A page size of 0 returns the whole list.
 */
export async function readPage<Record>(
  { store, prefix, decode, filter, countEntries }: ListSource<Record>,
  { pageSize, pageToken }: { readonly pageSize: number; readonly pageToken: string },
): Promise<Page<Record>> {
  const records: Record[] = [];
  let characters = 0;
  let lastKey = '';
  for await (const { key, value } of store.scan(prefix, pageToken)) {
    const record = store.mirror?.findDecoded(key, value, decode) ?? decode(value);
    if (record === undefined || filter?.(record) === false) continue;
    if (pageSize > 0 && (records.length >= pageSize || characters >= MAX_PAGE_CHARACTERS)) {
      return { records, nextPageToken: lastKey.slice(prefix.length) };
    }
    records.push(record);
    characters += value.length + ENTRY_CHARACTERS * (countEntries?.(record) ?? 0);
    lastKey = key;
  }
  return { records, nextPageToken: '' };
}
