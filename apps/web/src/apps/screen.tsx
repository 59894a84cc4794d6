import { useSignal } from '@preact/signals';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useMemo } from 'preact/hooks';
import { call } from '../calls.ts';
import { CommandButton } from '../commands/command-button.tsx';
import { createListQuery } from '../commands/list-query.ts';
import { shareApp } from '../commands/recipes.ts';
import { loadSession, mayAudit, session } from '../session.ts';
import { addressOf } from '../sites/node.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { QueryResult } from '../ui/query.tsx';
import type { Query } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { AddAppDialog, assertStored } from './add-dialog.tsx';

interface AppRow {
  readonly host: string;
  readonly upstream: string;
  readonly mayOpen: boolean;
  /** Set only if the user is an administrator or auditor and the app is defined in the policy. */
  readonly details?: admin.App;
}

async function fetchApps(): Promise<readonly AppRow[]> {
  await loadSession();
  const own = session.value?.apps ?? [];
  const rows = new Map<string, AppRow>(
    own.map(({ host, address }) => [host, { host, upstream: address, mayOpen: true }]),
  );
  const pages = mayAudit() ? await fetchAllPages((page) => call(AdminService.listApps, page)) : [];
  for (const details of pages.flatMap(({ apps }) => apps))
    rows.set(details.host, { ...details, mayOpen: rows.has(details.host), details });
  return [...rows.values()].sort((a, b) => a.host.localeCompare(b.host));
}

/** Lists the apps that the user may open. Administrators see all of them, and can add and remove them. */
export function AppsScreen() {
  const query = useMemo(() => createListQuery(fetchApps, 'xylem apps ls'), []);
  const [search, isAdding] = [useSignal(''), useSignal(false)];
  const text = search.value.trim().toLowerCase();
  const isAdmin = session.value?.isAdmin === true;
  const close = (): void => {
    isAdding.value = false;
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
      <QueryResult query={query} what="apps">
        {(all) => {
          const found = all.filter(({ host, upstream }) => `${host} ${upstream}`.includes(text));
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
              headings={['App', { extra: 'Upstream' }, { unseen: 'Actions' }]}
              items={found}
            >
              {(row) => <Row key={row.host} row={row} query={query} />}
            </PagedTable>
          );
        }}
      </QueryResult>
      {isAdding.value && <AddAppDialog onClose={close} />}
    </Screen>
  );
}

function Row({
  row: { host, upstream, mayOpen, details },
  query,
}: {
  readonly row: AppRow;
  readonly query: Query<readonly AppRow[]>;
}) {
  const keys = details?.keys
    .filter(({ isValid }) => isValid)
    .map(({ name }) => name)
    .join(', ');
  const problems = [details?.upstreamProblem, details?.certificateProblem, details?.rulesProblem].filter(Boolean);
  const confirmation = {
    title: `Remove ${host}?`,
    consequences: ['Nobody can open it under this name any more.', ...(keys ? [`Its keys are revoked: ${keys}.`] : [])],
    verb: 'Remove',
  };
  return (
    <tr>
      <th scope="row" class="wrap">
        {host}
        {details === undefined && mayAudit() && <small>Public; see Published ports</small>}
        {!mayOpen && <small>The policy does not let you open it</small>}
        {keys && <small>Shared with keys: {keys}</small>}
        {problems.map((problem) => (
          <small key={problem}>
            <State mood="partly">{problem}</State>
          </small>
        ))}
      </th>
      <td class="extra">{upstream}</td>
      <td class="row-actions">
        {details !== undefined && session.value?.isAdmin && (
          <>
            <CommandButton label="Share" name={host} recipe={shareApp(host)} onClose={() => void query.refresh()} />
            <ConfirmButton
              confirmation={confirmation}
              name={host}
              act={() => query.change(() => call(AdminService.removeApp, { host }).then(assertStored))}
            />
          </>
        )}
        {mayOpen && (
          <a class="button" href={addressOf(host)} target="_blank" rel="noreferrer" aria-label={`Open ${host}`}>
            Open
          </a>
        )}
      </td>
    </tr>
  );
}
