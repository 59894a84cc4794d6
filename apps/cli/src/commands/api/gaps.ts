/** Reads the fields with which a response of the JSON API says that it is only a part. */
import * as z from 'zod';

const text = z.string().catch('');
const count = z.number().catch(0);
const coverage = z.object({
  silent: z.array(z.string()).catch([]),
  omission: text,
  leftOut: count,
  nextPageToken: text,
  sinceMs: text,
  summary: z.object({ isComplete: z.boolean() }).catch({ isComplete: true }),
});

/** A request with one of these parameters asks for one page. */
const PAGING = ['pageSize', 'pageToken', 'enough', 'beforeMs'];

/** @param url The path and query of the request, unless every page has been fetched. */
export function listApiGaps(answer: object, url: string | undefined): readonly string[] {
  const { silent, omission, leftOut, nextPageToken, sinceMs, summary } = coverage.parse(answer);
  const { pathname, searchParams } = new URL(url ?? '', 'https://api.invalid');
  const hasNext = pathname === '/v1/audit-events' ? Number(sinceMs) > 0 : nextPageToken !== '';
  const isCut = url !== undefined && hasNext && !PAGING.some((name) => searchParams.has(name));
  return [
    ...silent,
    omission,
    leftOut > 0 ? `${leftOut} entries did not fit in the response` : '',
    summary.isComplete ? '' : 'the access history does not cover the whole period',
    isCut ? 'this is only the first page; add --paginate' : '',
  ].filter((gap) => gap !== '');
}
