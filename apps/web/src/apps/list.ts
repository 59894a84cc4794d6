import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { session } from '../session.ts';

export interface AppRow {
  readonly host: string;
  readonly upstream: string;
  readonly title?: string | undefined;
  readonly mayOpen: boolean;
  /** Undefined for a published host. */
  readonly details?: admin.App;
}

export async function fetchApps(): Promise<readonly admin.App[]> {
  return (await fetchAllPages((page) => call(AdminService.listApps, page))).flatMap(({ apps }) => apps);
}

/** Lists the apps together with the published hosts that the user may open. */
export function listRows(apps: readonly admin.App[]): readonly AppRow[] {
  const own = session.value?.apps ?? [];
  const rows = new Map<string, AppRow>(
    own.map(({ host, address }) => [host, { host, upstream: address, mayOpen: true }]),
  );
  for (const details of apps) {
    const { host, upstream, options } = details;
    const title = options.find(({ name }) => name === 'title')?.values[0];
    rows.set(host, { host, upstream, title, mayOpen: rows.has(host), details });
  }
  return [...rows.values()].sort((a, b) => a.host.localeCompare(b.host));
}
