import { batch, computed, signal } from '@preact/signals';

/** The current URL path, such as `/mesh`. */
export const path = signal(location.pathname);
/** The current query string, such as `?status=offline`. */
export const queryString = signal(location.search);
/** The decoded segments of the path, such as `['users', 'alice']`. */
export const segments = computed(() => path.value.split('/').slice(1).map(decodeAddressPart));
/** The first path segment, which selects the screen. */
export const screen = computed(() => path.value.split('/')[1] ?? '');
/** Identifies the page, whose dialogs, errors and drafts end with it. All terminals are tabs of one page. */
export const page = computed(() => (screen.value === 'terminals' ? '/terminals' : path.value));

/** Decodes a path segment or a fragment. A typed address may hold a bare `%`, which stands for itself. */
export function decodeAddressPart(text: string): string {
  return text.replace(/(%[\da-f]{2})+/gi, (escapes) => {
    try {
      return decodeURIComponent(escapes);
    } catch {
      return escapes;
    }
  });
}

function readLocation(): void {
  batch(() => {
    path.value = location.pathname;
    queryString.value = location.search;
  });
}

window.addEventListener('popstate', readLocation);

export function navigate(to: string): void {
  if (to !== location.pathname + location.search) history.pushState(undefined, '', to);
  readLocation();
  window.scrollTo(0, 0);
}

/** Returns the path of the list of recordings, narrowed to one user. */
export function linkToRecordingsOf(user: string): string {
  return `/recordings?user=${encodeURIComponent(user)}`;
}

/** Returns the path of a recording's page. Playback starts at `seconds`. */
export function linkToRecording(id: string, seconds = 0): string {
  return `/recordings/${encodeURIComponent(id)}${seconds < 1 ? '' : `/${Math.floor(seconds)}`}`;
}

/** Document click handler that follows internal links without reloading. */
export function followLink(event: MouseEvent): void {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  const isPlain = event.button === 0 && !event.metaKey && !event.ctrlKey && !event.shiftKey && !event.altKey;
  if (
    link === null ||
    !isPlain ||
    link.origin !== location.origin ||
    link.target !== '' ||
    link.hasAttribute('download')
  )
    return;
  event.preventDefault();
  navigate(link.pathname + link.search);
}

/** Returns the path of a user's page, which administrators and auditors can open. */
export function linkToUser(name: string): string {
  return `/users/${encodeURIComponent(name)}`;
}

/** Returns the path of a group's page, which administrators and auditors can open. */
export function linkToGroup(name: string): string {
  return `/groups/${encodeURIComponent(name)}`;
}

/** The filters of the audit screen. `label` is a selector such as `env=prod`, and `request` the ID of an access request. */
export type AuditLinkFilters = Partial<Record<'user' | 'label' | 'request' | 'session' | 'since' | 'until', string>>;

/** Returns the path of the audit screen's session view or event view. */
export function linkToAudit(view: 'sessions' | 'events', filters: AuditLinkFilters = {}): string {
  const query = new URLSearchParams(filters).toString();
  return `${view === 'sessions' ? '/audit/sessions' : '/audit'}${query === '' ? '' : `?${query}`}`;
}

/** The filters of the access report. `target` is a site or a node, and `at` a day or a moment. */
export type ReportLinkFilters = Partial<Record<'label' | 'target' | 'user' | 'at' | 'since' | 'until', string>>;

export function linkToAccessReport(filters: ReportLinkFilters): string {
  const query = new URLSearchParams(filters).toString();
  return `/access-report${query === '' ? '' : `?${query}`}`;
}

/** Returns the path of an access request's page. The path must not change, because chat messages link to it. */
export function linkToRequest(id: string): string {
  return `/access/requests/${encodeURIComponent(id)}`;
}

/** Replaces the query string without adding a history entry. */
export function replaceQueryString(query: string): void {
  replaceAddress(location.pathname + query);
}

export function replaceAddress(to: string): void {
  try {
    history.replaceState(undefined, '', to);
    readLocation();
  } catch {
    // Safari throws if the history is updated too often. Ignoring this is safe: the next update writes the full address.
  }
}
