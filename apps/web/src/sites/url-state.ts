import { signal } from '@preact/signals';
import { useLayoutEffect } from 'preact/hooks';
import { queryString, replaceQueryString } from '../route.ts';
import { formatSiteQuery, parseSiteQuery } from './query.ts';
import type { SiteQuery } from './query.ts';

/** The state of the list of sites, which mirrors the URL's query string. */
export const siteQuery = signal(parseSiteQuery(location.search));
export const siteSearch = signal(siteQuery.peek().q);

/**
 * Updates the list's state. The current history entry is replaced, so that the Back button leaves the screen instead of
 * undoing the update.
 */
export function updateSiteQuery(changes: Partial<SiteQuery>): void {
  siteQuery.value = { ...siteQuery.peek(), ...changes };
  siteSearch.value = siteQuery.peek().q;
  replaceQueryString(formatSiteQuery(siteQuery.peek()));
}

/** Keeps the list's state and the URL in sync while the calling screen is shown. */
export function useSiteQueryInUrl(): void {
  useLayoutEffect(() => {
    const read = (): void => {
      siteQuery.value = parseSiteQuery(location.search);
      siteSearch.value = siteQuery.peek().q;
    };
    const stopReading = queryString.subscribe(read);
    const stop = siteSearch.subscribe((q) => {
      if (q !== siteQuery.peek().q) updateSiteQuery({ q });
    });
    return () => {
      stopReading();
      stop();
    };
  }, []);
}
