import { isWildcard } from '@xylem/policy/wildcards';
import type { ComponentChildren } from 'preact';
import { apiRequest, session } from '../session.ts';
import { addressOf } from '../sites/node.tsx';
import { useQuery } from '../ui/query.tsx';
import { Empty, LoadingIndicator, Screen } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import './tiles.css';

interface Tile {
  readonly host: string;
  readonly title: string;
  /** Undefined if the root proxy has not said. */
  readonly isOnline?: boolean;
}

async function fetchTiles(): Promise<readonly Tile[]> {
  try {
    return ((await (await apiRequest('GET', '/api/apps')).json()) as { readonly tiles: readonly Tile[] }).tiles;
  } catch {
    // The links still work if the request fails.
    return session.value?.apps.map(({ host }) => ({ host, title: host })) ?? [];
  }
}

/** The apps of a user who administers nothing. */
export function AppTilesScreen() {
  return (
    <Screen title={session.value?.hasOnlyApps === true ? 'Your apps' : 'Web apps'}>
      <AppTiles />
    </Screen>
  );
}

export function AppTiles() {
  const tiles = useQuery([session.value?.user], fetchTiles).value;
  if (tiles.value === undefined) return <LoadingIndicator what="apps" />;
  if (tiles.value.length === 0)
    return (
      <Empty title="No apps yet">
        <p>An app appears here when an administrator gives you access to it.</p>
      </Empty>
    );
  return (
    <ul class="app-tiles" aria-label="Apps">
      {tiles.value
        .toSorted((a, b) => a.title.localeCompare(b.title))
        .map(({ host, title, isOnline }) => (
          <li key={host}>
            <TileLink host={host}>
              <i aria-hidden="true">{/[\p{L}\p{N}]/u.exec(title)?.[0].toUpperCase()}</i>
              <b>{title}</b>
              <small>{isWildcard(host) ? `Any name under ${host.slice('*.'.length)}` : host}</small>
              {isOnline !== undefined && (
                <State mood={isOnline ? 'good' : 'bad'}>{isOnline ? 'Online' : 'Offline'}</State>
              )}
            </TileLink>
          </li>
        ))}
    </ul>
  );
}

/** A wildcard has no address of its own. */
function TileLink({ host, children }: { readonly host: string; readonly children: ComponentChildren }) {
  if (isWildcard(host)) return <div>{children}</div>;
  return (
    <a href={addressOf(host)} rel="noreferrer">
      {children}
    </a>
  );
}
