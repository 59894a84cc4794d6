import { signal } from '@preact/signals';
import { path, screen } from '../route.ts';

/** The host name of the app that this page is opening, or an empty string. A link could put any text there. */
const host = screen.value === 'open' ? (/^\/open\/([a-z0-9.-]+)$/.exec(path.value)?.[1] ?? '') : '';

/** The app's title, or its host name if no administrator has set a title. */
export const appName = signal(host);
/** Whether the page's own host name belongs neither to the web UI nor to an app. */
export const isStrayHost = signal(false);

/** Never rejects, because the host name serves as well. */
export async function loadAppName(): Promise<void> {
  const { title = appName.value, isStray = false } = (await fetch(`/api/app-name?host=${host}`)
    .then((response) => response.json())
    .catch(() => ({}))) as { readonly title?: string; readonly isStray?: boolean };
  [appName.value, isStrayHost.value] = [title, isStray];
}
