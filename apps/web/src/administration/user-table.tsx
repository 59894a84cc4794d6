import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status/format';
import { useMemo } from 'preact/hooks';
import { UserLink } from '../people/links.tsx';
import { isAuditor } from '../ui/managed.tsx';
import { formatCount } from '../sites/sites.ts';
import { Empty } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { formatDateTime } from '../ui/time.ts';
import { editUser } from './user-dialog.tsx';
import { buildUserRow, filterUserRows, sortUserRows, STATUS_SEVERITY } from './user-list.ts';
import type { ListedUser, UserOrder, UserRow } from './user-list.ts';
import './users.css';

/** Shows one page of the users who match the search. */
export function UserTable({ users, search }: { readonly users: readonly ListedUser[]; readonly search: string }) {
  const order = useSignal<UserOrder>({ column: 'name', isDescending: false });
  const all = useMemo(() => users.map((user) => buildUserRow(user, Date.now())), [users]);
  const sorted = useMemo(() => sortUserRows(all, order.value), [all, order.value]);
  const rows = filterUserRows(sorted, search);
  if (rows.length === 0) return <Empty title="No users match the search"> </Empty>;
  const headings = [
    sortHeading(order, 'User', 'name'),
    sortHeading(order, 'Role', 'role', true),
    { extra: 'Signs in with' },
    sortHeading(order, 'Second factor', 'factors', true),
    sortHeading(order, 'Last login', 'lastLoginMs'),
    sortHeading(order, 'Status', 'status', true),
    { unseen: 'Change' },
  ];
  return (
    <>
      <p class="remark" role="status">
        {formatCount(rows.length, 'user')}
      </p>
      <PagedTable key={search} order={order.value} label="Users" kind="users" headings={headings} items={rows}>
        {(row) => <Row key={row.name} row={row} />}
      </PagedTable>
    </>
  );
}

function sortHeading(order: Signal<UserOrder>, label: string, column: UserOrder['column'], isExtra = false) {
  const { isDescending } = order.value;
  const isActive = order.value.column === column;
  const sort = (): void => {
    order.value = { column, isDescending: isActive ? !isDescending : column === 'lastLoginMs' };
  };
  const direction = isDescending ? 'descending' : 'ascending';
  return {
    cell: (
      <th scope="col" class={isExtra ? 'extra' : undefined} aria-sort={isActive ? direction : undefined}>
        <button type="button" class="quiet" onClick={sort}>
          {label}
          <span aria-hidden="true">{isActive && (isDescending ? '↓' : '↑')}</span>
        </button>
      </th>
    ),
  };
}

function Row({ row }: { readonly row: UserRow }) {
  const { name, role, groups, methods, factors, lastLoginMs, status, user, owner } = row;
  const action = owner === '' && !isAuditor() ? 'Change' : 'View';
  const summary = [role !== 'user' && role, factors !== 'none' && factors, status !== 'active' && status];
  return (
    <tr>
      <th scope="row">
        <UserLink name={name} /> <small>{groups}</small>{' '}
        <small class="narrow-only">{summary.filter(Boolean).join(' · ')}</small>
        {owner !== '' && <small>Managed in files (owner: {owner})</small>}
      </th>
      <td class="extra">
        <span class={role === 'administrator' || role === 'auditor' ? 'role-badge' : 'dim'}>{role}</span>
      </td>
      <td class="dim extra" title={user.issuer}>
        {methods}
      </td>
      <td class={factors === 'none' ? 'dim extra' : 'extra'}>{factors}</td>
      <td class="dim" title={lastLoginMs === 0 ? undefined : formatDateTime(lastLoginMs)}>
        {lastLoginMs === 0
          ? user.details && 'never'
          : `${formatApproximateDuration(Math.max(0, Date.now() - lastLoginMs))} ago`}
      </td>
      <td class="extra">
        <State mood={STATUS_SEVERITY[status]}>{status}</State>
      </td>
      <td>
        <button type="button" onClick={() => editUser(user)} aria-label={`${action} ${name}`}>
          {action}
        </button>
      </td>
    </tr>
  );
}
