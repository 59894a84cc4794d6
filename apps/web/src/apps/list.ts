/** Loads the list of apps and, for the rows that are shown, each app's users and health. */
import { signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { apiRequest, loadSession, session } from '../session.ts';
import { Query } from '../ui/query.tsx';
import type { Probe } from './status.ts';

export interface AppRow {
  readonly host: string;
  readonly upstream: string;
  readonly title?: string | undefined;
  readonly mayOpen: boolean;
  /** Undefined for a published host. */
  readonly details?: admin.App;
  readonly access: Query<admin.GetAppResponse>;
  readonly probe: Signal<Probe | 'pending' | undefined>;
  /** Fills `access`. Also tests the app if it is new or was changed since the list was first shown. */
  readonly load: () => void;
  /** Fills `probe` by requesting the app's front page. The request is the user's own, and is audited as a session. */
  readonly test: () => void;
}

/** The settings with which each app was last listed. */
let listed: ReadonlyMap<string, string> | undefined;

export async function fetchApps(): Promise<readonly AppRow[]> {
  await loadSession();
  const own = session.value?.apps ?? [];
  const rows = new Map(own.map(({ host, address }) => [host, createRow(host, address, true, false)]));
  const pages = await fetchAllPages((page) => call(AdminService.listApps, page));
  const all = pages.flatMap(({ apps }) => apps);
  const settings = new Map(all.map(({ host, upstream, options }) => [host, JSON.stringify([upstream, options])]));
  const before = listed ?? settings;
  listed = settings;
  for (const details of all)
    rows.set(details.host, {
      ...createRow(
        details.host,
        details.upstream,
        rows.has(details.host),
        before.get(details.host) !== settings.get(details.host),
      ),
      details,
      title: details.options.find(({ name }) => name === 'title')?.values[0],
    });
  return [...rows.values()].sort((a, b) => a.host.localeCompare(b.host));
}

function createRow(host: string, upstream: string, mayOpen: boolean, isChanged: boolean): AppRow {
  const access = new Query(() => call(AdminService.getApp, { host }));
  const probe: AppRow['probe'] = signal(undefined);
  const test = (): void => {
    probe.value = 'pending';
    void requestProbe(host)
      .catch((error: unknown) => ({ status: 0, outcome: 'denied', text: errorMessage(error) }))
      .then((result) => (probe.value = result));
  };
  const load = (): void => {
    if (access.value.value !== undefined) return;
    void access.refresh();
    if (mayOpen && isChanged) test();
  };
  return { host, upstream, mayOpen, access, probe, load, test };
}

async function requestProbe(host: string): Promise<Probe> {
  return (await (await apiRequest('POST', '/api/probe-app', JSON.stringify({ host }))).json()) as Probe;
}
