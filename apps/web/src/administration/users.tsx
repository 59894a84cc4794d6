import { signal } from '@preact/signals';
import { formatGroupList } from '@xylem/base';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { Icon } from '../ui/icon.tsx';
import { Empty } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import { Query, QueryResult } from './answer.tsx';
import { UserDialog } from './user-dialog.tsx';
import type { UserDraft } from './user-dialog.tsx';
import { Table } from '../ui/table.tsx';

const users = new Query(async () => {
  const pages = await fetchAllPages((page) => call(AdminService.listUsers, { ...page, name: '' }));
  return pages.flatMap((page) => page.users);
});
/** Kept outside the component so that it survives signing in again. */
const draft = signal<UserDraft | undefined>(undefined);
/** The registry's warnings about the last change. */
const warnings = signal<readonly string[]>([]);

const NOBODY: UserDraft = { isNew: true, name: '', groups: '', sshKeys: '', isDisabled: false };

export function UsersTab() {
  return (
    <>
      <p class="remark">
        The policy controls what users and groups can access.
        <button type="button" class="main end" onClick={() => (draft.value = NOBODY)}>
          <Icon name="plus" />
          Add a user
        </button>
      </p>
      {warnings.value.map((warning) => (
        <p key={warning} class="remark" role="alert">
          <State mood="partly">{warning}</State>
        </p>
      ))}
      <QueryResult answer={users} what="users">
        {(all) => (all.length === 0 ? <Empty title="There are no users yet"> </Empty> : <List all={all} />)}
      </QueryResult>
      {draft.value !== undefined && <UserDialog draft={draft} users={users} warnings={warnings} />}
    </>
  );
}

function List({ all }: { readonly all: readonly admin.User[] }) {
  return (
    <Table label="Users" headings={['User', 'Groups', { extra: 'Signs in by' }, 'State', { unseen: 'Change' }]}>
      {all.map((user) => (
        <Row key={user.name} user={user} />
      ))}
    </Table>
  );
}

function Row({ user }: { readonly user: admin.User }) {
  const { name, groups, externalGroups, hasPassword, issuer, sshKeys, disabled } = user;
  const ways = [hasPassword ? 'password' : '', issuer, sshKeys.length > 0 ? 'SSH key' : ''].filter((way) => way !== '');
  const edit = (): void => {
    draft.value = {
      isNew: false,
      name,
      groups: formatGroupList(groups),
      sshKeys: sshKeys.join('\n'),
      isDisabled: disabled,
    };
  };
  return (
    <tr>
      <th scope="row">{name}</th>
      <td>{formatGroupList([...groups, ...externalGroups])}</td>
      <td class="dim extra">{ways.join(', ') || 'single sign-on'}</td>
      <td>{disabled ? <State mood="bad">locked out</State> : <span class="dim">active</span>}</td>
      <td>
        <button type="button" class="quiet" onClick={edit} aria-label={`Change ${name}`}>
          Change
        </button>
      </td>
    </tr>
  );
}
