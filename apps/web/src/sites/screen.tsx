import { computed, useSignal } from '@preact/signals';
import { ApprovedRequests } from '../access/approved-requests.tsx';
import { RequestableNodes } from '../access/requestable-nodes.tsx';
import { accessSummary } from '../access/summary.ts';
import { omittedMachines, sites } from '../live.ts';
import { mayAudit, session } from '../session.ts';
import { Icon } from '../ui/icon.tsx';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { favouriteSites, recentSites } from './bookmarks.ts';
import { SiteFilters } from './filters.tsx';
import { ConnectDialog } from './node.tsx';
import { buildSiteRows, filterSites, listFoldedNodes, sortSites } from './query.ts';
import { SiteRow } from './rows.tsx';
import { ListHeader } from './selection.tsx';
import { countNodes, formatCount } from './sites.ts';
import type { Site } from './sites.ts';
import { siteQuery, siteSearch, updateSiteQuery, useSiteQueryInUrl } from './url-state.ts';
import { WindowedList } from './windowed-list.tsx';
import './sites.css';

/** The mean width of a character in the name of a site. */
const NAME_CHARACTER_PX = 9.5;
const FOLD_BUTTON_PX = 24;

// These are separate signals so that a keystroke in the search does not sort the sites again.
const view = computed(() => siteQuery.value.view);
const sort = computed(() => siteQuery.value.sort);
const sitesInView = computed(() => {
  const all = sites.value ?? [];
  if (view.value === '') return sortSites(all, sort.value);
  const names = view.value === 'recent' ? recentSites.value : favouriteSites.value;
  const wanted = new Set(names);
  const listed = all.filter(({ name }) => wanted.has(name));
  if (view.value === 'recent' && sort.value === '')
    listed.sort((a, b) => names.indexOf(a.name) - names.indexOf(b.name));
  return sortSites(listed, sort.value);
});

export function SitesScreen() {
  useSiteQueryInUrl();
  const all = sites.value;
  const found = filterSites(sitesInView.value, siteQuery.value);
  return (
    <Screen
      title="Sites"
      note={<span role="status">{all?.length ? summarize(found, all) : ''}</span>}
      tools={
        all?.length !== 0 && (
          <>
            <Search label="Search sites, nodes, ports" text={siteSearch} />
            {session.value?.isAdmin && <AddButton what="machine" />}
            {session.value?.isAdmin && <AddButton />}
          </>
        )
      }
    >
      <ApprovedRequests />
      {all === undefined && <LoadingIndicator what="sites" />}
      {all !== undefined && (all.length === 0 ? <NoSites /> : <SiteList found={found} />)}
      <RequestableNodes search={siteSearch.value} />
      <ConnectDialog />
    </Screen>
  );
}

function AddButton({ what = 'site' }: { readonly what?: 'site' | 'machine' }) {
  const open = (): void => {
    // Reload the page if the import fails, because a root proxy upgrade changes the chunk's file name.
    import('../lazy-screens.ts').then((file) => file.openAddDialog(what)).catch(() => location.reload());
  };
  return (
    <button type="button" class={what === 'site' ? 'main' : undefined} onClick={open}>
      <Icon name="plus" />
      Add a {what}
    </button>
  );
}

function summarize(found: readonly Site[], all: readonly Site[]): string {
  const share = found.length === all.length ? '' : `${found.length.toLocaleString('en')} of `;
  return `${countNodes(found.flatMap(({ nodes }) => nodes))} at ${share}${formatCount(all.length, 'site')}`;
}

/**
 * The width of the name column. It fits the longest name among all sites, so that a search does not change the width.
 */
const nameWidth = computed(() => {
  let widest = 0;
  for (const { name, nodes } of sites.value ?? [])
    widest = Math.max(widest, name.length * NAME_CHARACTER_PX + (nodes.length > 1 ? FOLD_BUTTON_PX : 0));
  return `clamp(150px, ${widest}px, 20vw)`;
});

function SiteList({ found }: { readonly found: readonly Site[] }) {
  const query = siteQuery.value;
  const rows = buildSiteRows(found, query);
  const selection = { shown: found, selected: useSignal<ReadonlySet<string>>(new Set()), anchor: useSignal('') };
  const resetKey = [query.q, query.view, query.status, query.protocol, query.label, query.sort, query.fold].join('\n');
  return (
    <>
      <SiteFilters
        isAnyOpen={rows.length > found.length}
        canFold={found.some((site) => listFoldedNodes(site).length > 0)}
      />
      {omittedMachines.value > 0 && (
        <p class="remark bad">
          The list is too large to load in full and omits {formatCount(omittedMachines.value, 'machine')}.
        </p>
      )}
      {rows.length === 0 ? (
        <NoMatches />
      ) : (
        <WindowedList
          label="Sites and their nodes"
          rows={rows}
          resetKey={resetKey}
          style={{ '--name-width': nameWidth.value }}
          header={<ListHeader {...selection} />}
        >
          {(row) => <SiteRow row={row} selection={selection} />}
        </WindowedList>
      )}
    </>
  );
}

function NoSites() {
  if (session.value?.isAdmin === false && session.value.apps.length > 0)
    return (
      <Empty title="You have access to web apps">
        <a class="button" href="/apps">
          Show your apps
        </a>
      </Empty>
    );
  if (accessSummary.value.requestable.length > 0) return null;
  if (!mayAudit())
    return (
      <Empty title="You have no access yet">
        <p>Ask an administrator to give you access to a machine or an app. It then appears here.</p>
      </Empty>
    );
  return (
    <Empty title="No site is connected yet">
      <p>
        A site is a network whose servers you want to reach. Connect it by running one command on one of its machines.
      </p>
      {session.value?.isAdmin && <AddButton />}
    </Empty>
  );
}

function NoMatches() {
  if (sitesInView.value.length === 0) {
    return view.value === 'recent' ? (
      <Empty title="No recent sites">
        <p>Sites appear here after you open one of their nodes or machines.</p>
      </Empty>
    ) : (
      <Empty title="No favourites yet">
        <p>Select the star next to a site to list it here.</p>
      </Empty>
    );
  }
  return (
    <Empty title="No sites match">
      <p>Search for a site, machine, node, port, service or label, such as “berlin ssh”.</p>
      <button type="button" onClick={() => updateSiteQuery({ q: '', view: '', status: '', protocol: '', label: '' })}>
        Clear search and filters
      </button>
    </Empty>
  );
}
