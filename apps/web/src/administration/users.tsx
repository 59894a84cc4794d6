import { signal, useSignal } from '@preact/signals';
import { formatGroupList } from '@xylem/base';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { Icon } from '../ui/icon.tsx';
import { fetchOwners, isAuditor } from '../ui/managed.tsx';
import { Empty } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { Query, QueryResult } from '../ui/query.tsx';
import { InviteDialog, IssuedLinkDialog } from './invite-dialog.tsx';
import { UserDialog } from './user-dialog.tsx';
import type { UserDraft } from './user-dialog.tsx';
import { UserTable } from './user-table.tsx';

/** The owners of the users whom `xylem apply` manages. */
const owners = signal<ReadonlyMap<string, string>>(new Map());
const users = new Query(async () => {
  const [pages, found] = await Promise.all([
    fetchAllPages((page) => call(AdminService.listUsers, { ...page, name: '' })),
    fetchOwners('User'),
  ]);
  owners.value = found;
  return pages.flatMap((page) => page.users);
});
/** The draft is stored outside the component, so that it is preserved if the user has to sign in again. */
const draft = signal<UserDraft | undefined>(undefined);
/** The registry's warnings about the last change. */
const warnings = signal<readonly string[]>([]);

const MAX_WARNINGS = 5;
const NEW_USER: UserDraft = { isNew: true, name: '', groups: '', logins: '', sshKeys: '', isDisabled: false };

export function UsersTab() {
  const search = useSignal('');
  const isInviting = useSignal(false);
  const closeInvitation = (): void => {
    isInviting.value = false;
    void users.refresh();
  };
  const standing = users.value.value?.flatMap(({ details }) => details?.warnings ?? []) ?? [];
  const shown = [...new Set([...warnings.value, ...standing])];
  return (
    <>
      <div class="users-toolbar">
        <Search label="Search users" text={search} />
        {!isAuditor() && (
          <>
            <button type="button" class="end" onClick={() => (draft.value = NEW_USER)}>
              Add a user
            </button>
            <button type="button" class="main" onClick={() => (isInviting.value = true)}>
              <Icon name="plus" />
              Invite a user
            </button>
          </>
        )}
      </div>
      {shown.slice(0, MAX_WARNINGS).map((warning) => (
        <p key={warning} class="remark" role="alert">
          <State mood="partly">{warning}</State>
        </p>
      ))}
      {shown.length > MAX_WARNINGS && <p class="remark">and {shown.length - MAX_WARNINGS} more warnings</p>}
      <QueryResult query={users} what="users">
        {(all) =>
          all.length === 0 ? (
            <Empty title="No users yet"> </Empty>
          ) : (
            <UserTable users={all} owners={owners.value} search={search.value} onEdit={editUser} />
          )
        }
      </QueryResult>
      {draft.value !== undefined && <UserDialog draft={draft} users={users} warnings={warnings} />}
      {isInviting.value && <InviteDialog onClose={closeInvitation} />}
      <IssuedLinkDialog />
    </>
  );
}

function editUser({ name, groups, sshKeys, disabled, details }: admin.User): void {
  draft.value = {
    isNew: false,
    name,
    groups: formatGroupList(groups),
    logins: details?.logins.join(', ') ?? '',
    sshKeys: sshKeys.join('\n'),
    isDisabled: disabled,
    owner: owners.value.get(name),
  };
}
