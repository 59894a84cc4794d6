import { signal, useSignal } from '@preact/signals';
import { formatGroupList } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { Icon } from '../ui/icon.tsx';
import { fetchOwners, isAuditor } from '../ui/managed.tsx';
import { Empty } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { Query, QueryResult } from '../ui/query.tsx';
import { reword } from '../ui/reword.ts';
import { InviteDialog, IssuedLinkDialog } from './invite-dialog.tsx';
import { fetchUsers } from './lists.ts';
import { UserDialog } from './user-dialog.tsx';
import type { UserDraft } from './user-dialog.tsx';
import { UserTable } from './user-table.tsx';

/** Maps the name of each user that `xylem apply` manages to its owner name. */
export const owners = signal<ReadonlyMap<string, string>>(new Map());
export const users = new Query(async () => {
  const [all, found] = await Promise.all([fetchUsers(), fetchOwners('User')]);
  owners.value = found;
  return all;
});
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
      <UserWarnings standing={standing} />
      <QueryResult query={users} what="users">
        {(all) =>
          all.length === 0 ? (
            <Empty title="No users yet"> </Empty>
          ) : (
            <UserTable users={all} owners={owners.value} search={search.value} onEdit={editUser} />
          )
        }
      </QueryResult>
      <UserDialogs />
      {isInviting.value && <InviteDialog onClose={closeInvitation} />}
    </>
  );
}

/** Shows the warnings from the last change, followed by the persistent warnings in `standing`. */
export function UserWarnings({ standing }: { readonly standing: readonly string[] }) {
  const shown = [...new Set([...warnings.value, ...standing])];
  return (
    <>
      {shown.slice(0, MAX_WARNINGS).map((warning) => (
        <p key={warning} class="remark" role="alert">
          <State mood="partly">{reword(warning)}</State>
        </p>
      ))}
      {shown.length > MAX_WARNINGS && <p class="remark">And {shown.length - MAX_WARNINGS} more warnings.</p>}
    </>
  );
}

/** The dialogs that `editUser` opens. Their warnings are cleared on unmount, so that no other screen shows them. */
export function UserDialogs() {
  useEffect(() => () => void (warnings.value = []), []);
  return (
    <>
      {draft.value !== undefined && <UserDialog draft={draft} users={users} warnings={warnings} />}
      <IssuedLinkDialog />
    </>
  );
}

export function editUser({ name, groups, sshKeys, disabled, details }: admin.User): void {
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
