import { useSignal } from '@preact/signals';
import type { admin } from '@xylem/wire/admin';
import { Icon } from '../ui/icon.tsx';
import { fetchOwners, isAuditor } from '../ui/managed.tsx';
import { Explanation } from '../ui/problem.tsx';
import { Empty } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { Query, QueryResult } from '../ui/query.tsx';
import { fetchUsers } from './lists.ts';
import { createUser } from './user-creation.tsx';
import type { ListedUser } from './user-list.ts';
import { UserTable } from './user-table.tsx';

export const users = new Query(async (): Promise<readonly ListedUser[]> => {
  const [all, owners] = await Promise.all([fetchUsers(), fetchOwners('User')]);
  return all.map((user) => ({ ...user, owner: owners.get(user.name) }));
});

const MAX_WARNINGS = 5;

export function UsersTab() {
  const search = useSignal('');
  return (
    <>
      <div class="users-toolbar">
        <Search label="Search users" text={search} />
        {!isAuditor() && (
          <>
            <button type="button" class="end" onClick={() => createUser(false)}>
              Add a user
            </button>
            <button type="button" class="main" onClick={() => createUser(true)}>
              <Icon name="plus" />
              Invite a user
            </button>
          </>
        )}
      </div>
      <UserWarnings of={users.value.value ?? []} />
      <QueryResult query={users} what="users">
        {(all) =>
          all.length === 0 ? <Empty title="No users yet"> </Empty> : <UserTable users={all} search={search.value} />
        }
      </QueryResult>
    </>
  );
}

export function UserWarnings({ of }: { readonly of: readonly Pick<admin.User, 'details'>[] }) {
  const shown = of.flatMap<unknown>(
    ({ details }) => details?.explainedWarnings?.explanations ?? details?.warnings ?? [],
  );
  return (
    <>
      {shown.slice(0, MAX_WARNINGS).map((warning, index) => (
        <p key={index} class="remark" role="alert">
          <State mood="partly">
            <Explanation of={warning} />
          </State>
        </p>
      ))}
      {shown.length > MAX_WARNINGS && <p class="remark">And {shown.length - MAX_WARNINGS} more warnings.</p>}
    </>
  );
}
