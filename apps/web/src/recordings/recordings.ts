import { computed } from '@preact/signals';
import { groupRecordingFiles } from '@xylem/recordings/view';
import type { MatchingLine } from '@xylem/recordings/view';
import type { ArchiveListing, RecordingSearchResult, RecordingMetadata } from '@xylem/recordings/proxy/messages';
import { useMemo } from 'preact/hooks';
import { requestFromAllProxies } from '../all-proxies.ts';
import { proxyNames, sites } from '../live.ts';
import { apiRequest } from '../session.ts';
import { readPeriod, useSuperseded } from '../ui/filters.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';

export const databaseNodes = computed(() => {
  const names = sites.value?.flatMap(({ name, nodes }) =>
    nodes.filter((node) => node.databaseProtocol).map((node) => `${node.name}.${name}`),
  );
  return new Set(names);
});

const SEARCH_MS = 20_000;
/** Each listing of a bucket costs money. */
const ARCHIVE_PAUSE_MS = 300_000;

/** Loads the recordings of all root proxies and of the bucket. `all` is newest first, and undefined while loading. */
export function useRecordings(pauseMs?: number) {
  const proxies = proxyNames.value;
  const list = async () =>
    proxies === '' ? undefined : requestFromAllProxies<readonly RecordingMetadata[]>(proxies, '/api/recordings');
  const responses = useQuery([proxies], list, pauseMs).value.value;
  const archive = useQuery([proxies], () => listArchive(proxies), pauseMs ?? ARCHIVE_PAUSE_MS).value.value;
  const all = useMemo(() => {
    const local = responses?.flatMap(({ proxy, answer = [] }) =>
      answer.map((file) => ({ ...file, proxy, isArchived: false })),
    );
    // Show the recordings from the root proxies without waiting for a slow bucket listing.
    if (local === undefined || (local.length === 0 && archive === undefined)) return undefined;
    return groupRecordingFiles([
      ...local,
      ...(archive?.recordings ?? []).map((file) => ({ ...file, isArchived: true })),
    ]);
  }, [responses, archive]);
  const unreachable = responses?.filter(({ answer }) => answer === undefined).map(({ proxy }) => proxy) ?? [];
  return { all, archive, unreachable };
}

async function listArchive(proxies: string): Promise<ArchiveListing | undefined> {
  if (proxies === '') return undefined;
  const listing = await requestArchive<ArchiveListing>(proxies, '', AbortSignal.timeout(SEARCH_MS));
  return listing ?? { recordings: [], problem: 'no root proxy could list the archived recordings' };
}

/** Every root proxy reads the same bucket, so the first response is enough. Returns undefined if all fail. */
async function requestArchive<Answer>(proxies: string, path: string, until: AbortSignal): Promise<Answer | undefined> {
  for (const prefix of ['', ...proxies.split(' ').map((proxy) => `/at/${proxy}`)]) {
    const url = `${prefix}/api/recordings/archive${path}`;
    const response = await apiRequest('GET', url, undefined, until).catch(() => undefined);
    if (response !== undefined) return (await response.json().catch(() => undefined)) as Answer | undefined;
  }
  return undefined;
}

export interface OutputSearch {
  /** The lines that match, keyed by file ID. */
  readonly matches: ReadonlyMap<string, readonly MatchingLine[]>;
  /** `partial` means that some recordings were not searched. */
  readonly state: 'busy' | 'done' | 'partial';
}

/** Searches the output of the recordings that pass the filters in a query string. */
export function useOutputSearch(filters: string): OutputSearch {
  const [proxies, given] = [proxyNames.value, new URLSearchParams(filters)];
  const [text = '', user = ''] = ['q', 'user'].map((name) => given.get(name)?.trim());
  const key = JSON.stringify([proxies, text, user, given.get('since'), given.get('until')]);
  const superseded = useSuperseded(key);
  type Ask = (path: string, until: AbortSignal) => Promise<readonly (RecordingSearchResult | undefined)[]>;
  const search = (ask: Ask) => async () => {
    if (text === '' || proxies === '') return [];
    // Send the filters along, so that filtered-out recordings do not count towards the limit on matches.
    const { sinceMs, untilMs } = readPeriod(given);
    const path = `/search?${new URLSearchParams({ text, user }).toString()}&sinceMs=${sinceMs}&untilMs=${untilMs}`;
    return ask(path, AbortSignal.any([superseded, AbortSignal.timeout(SEARCH_MS)]));
  };
  const askProxies: Ask = async (path, until) =>
    (await requestFromAllProxies<RecordingSearchResult>(proxies, `/api/recordings${path}`, until)).map(
      ({ answer }) => answer,
    );
  const askArchive: Ask = async (path, until) => [await requestArchive(proxies, path, until)];
  const queries = [useQuery([key], search(askArchive), ONCE), useQuery([key], search(askProxies), ONCE)];
  const answers = queries.flatMap(({ value }) => value.value ?? [undefined]);
  const matches = new Map(answers.flatMap((answer) => answer?.recordings ?? []).map(({ id, lines }) => [id, lines]));
  if (text !== '' && queries.some(({ value, error }) => (value.value ?? error.value) === undefined))
    return { matches, state: 'busy' };
  return { matches, state: text === '' || answers.every((answer) => answer?.isComplete) ? 'done' : 'partial' };
}
