import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { session } from '../session.ts';
import { PagedTable } from '../ui/paged-table.tsx';
import { Query, QueryResult } from '../ui/query.tsx';
import { reword } from '../ui/reword.ts';
import { Empty, Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { EditAppDialog } from './edit-dialog.tsx';
import { fetchApps } from './list.ts';
import { Row } from './row.tsx';
import './apps.css';

/** Lists all apps for administrators and auditors. Administrators can change and share them. */
export function AppsScreen() {
  const query = useMemo(() => new Query(fetchApps), []);
  const [search, isAdding] = [useSignal(''), useSignal(false)];
  const text = search.value.trim().toLowerCase();
  const isAdmin = session.value?.isAdmin === true;
  const warnings = useSignal<readonly string[]>([]);
  const onSaved = (found: readonly string[]): void => {
    warnings.value = found;
    void query.refresh();
  };
  const tools = (
    <>
      <Search label="Search apps" text={search} />
      {isAdmin && (
        <button type="button" class="main" onClick={() => (isAdding.value = true)}>
          Add an app
        </button>
      )}
    </>
  );
  return (
    <Screen title="Web apps" tools={tools}>
      {warnings.value.map((warning) => (
        <p key={warning} class="remark app-warning" role="status">
          <State mood="partly">Saved with a warning. {reword(warning)}</State>
        </p>
      ))}
      <QueryResult query={query} what="apps">
        {(all) => {
          const found = all.filter(({ host, upstream, title = '' }) =>
            `${title.toLowerCase()} ${host} ${upstream}`.includes(text),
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
              headings={['App', 'Who may open it', 'Status', { unseen: 'Actions' }]}
              items={found}
            >
              {(row) => <Row key={row.host} row={row} query={query} onSaved={onSaved} />}
            </PagedTable>
          );
        }}
      </QueryResult>
      {isAdding.value && <EditAppDialog onSaved={onSaved} onClose={() => (isAdding.value = false)} />}
    </Screen>
  );
}
