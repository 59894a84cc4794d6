import { useSignal } from '@preact/signals';
import { AccessService } from '@xylem/wire/access';
import { call } from '../calls.ts';
import { session } from '../session.ts';
import { openModal } from '../ui/modal.ts';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { AddAppDialog, EditAppDialog } from './edit-dialog.tsx';
import { fetchApps, listRows } from './list.ts';
import { Row } from './row.tsx';
import './apps.css';

/** Lists all apps for administrators and auditors. Administrators can change and share them. */
export function AppsScreen() {
  const query = useQuery([], fetchApps);
  const traffic = useQuery([], () => call(AccessService.getAppTraffic, { app: '' }));
  const omission = traffic.value.value?.omission;
  const [search, untested] = [useSignal(''), useSignal<string | undefined>(undefined)];
  const text = search.value.trim().toLowerCase();
  const isAdmin = session.value?.isAdmin === true;
  const edit = async (host?: string): Promise<void> => {
    const saved = await openModal<string>((done) =>
      host === undefined ? <AddAppDialog done={done} /> : <EditAppDialog host={host} done={done} />,
    );
    // A test belongs to the settings in the row, so these come first.
    await query.refresh();
    untested.value = saved;
  };
  const tools = (
    <>
      <Search label="Search apps" text={search} />
      {isAdmin && (
        <button type="button" class="main" onClick={() => void edit()}>
          Add an app
        </button>
      )}
    </>
  );
  return (
    <Screen title="Web apps" tools={tools}>
      {omission !== undefined && <p class="remark">The figures are incomplete: {omission}.</p>}
      <QueryResult query={query} what="apps">
        {(apps) => {
          const all = listRows(apps);
          const found = all.filter(({ host, upstream, title = '', details }) =>
            [title.toLowerCase(), host, upstream, ...(details?.routes.map((route) => route.upstream) ?? [])]
              .join(' ')
              .includes(text),
          );
          return found.length === 0 ? (
            <Empty title={all.length === 0 ? 'No apps yet' : 'No apps match'}>
              <p>
                An app is a website at one of your sites, which opens after a sign-in.
                {isAdmin ? '' : ' An administrator can add one.'}
              </p>
            </Empty>
          ) : (
            <PagedTable
              key={text}
              label="Apps"
              kind="paged apps"
              headings={['App', 'Who may open it', 'Status', 'Last 15 minutes', { unseen: 'Actions' }]}
              items={found}
            >
              {(row) => (
                <Row
                  key={row.host}
                  row={row}
                  traffic={traffic}
                  untested={untested}
                  onEdit={() => void edit(row.host)}
                />
              )}
            </PagedTable>
          );
        }}
      </QueryResult>
    </Screen>
  );
}
