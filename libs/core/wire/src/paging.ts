/** The paging fields that every list request has. */
interface PageRequest {
  readonly pageSize: number;
  readonly pageToken: string;
}

const PAGE_SIZE = 1_000;
/** Maximum number of pages to fetch, so that a faulty server cannot keep a client busy forever. */
const MAX_PAGES = 10_000;

/** Fetches every page of a list, in order. A registry that does not support paging returns everything as one page. */
export async function fetchAllPages<Page extends { readonly nextPageToken: string }>(
  fetchPage: (request: PageRequest) => Promise<Page>,
): Promise<readonly Page[]> {
  const pages: Page[] = [];
  let pageToken = '';
  while (pages.length < MAX_PAGES) {
    const page = await fetchPage({ pageSize: PAGE_SIZE, pageToken });
    pages.push(page);
    if (page.nextPageToken === '') return pages;
    if (page.nextPageToken === pageToken) break;
    pageToken = page.nextPageToken;
  }
  throw new Error('cannot read the list: the registry keeps returning more pages');
}

/**
 * Selects one page of a list that is in memory. The token is the last key of the previous page, so entries that are added
 * or removed meanwhile never cause others to be skipped or repeated. A page size of 0 selects the whole list.
 *
 * @param keyOf Gives each entry a unique key, by which the list is sorted.
 */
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
