import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { fetchUsers } from '../administration/lists.ts';
import { call } from '../calls.ts';

/** Returns the users that the checks in group-names.ts need. Only a name that no user has needs all users. */
export async function fetchUsersToCheck(typed: readonly string[]): Promise<readonly admin.User[]> {
  const names = typed.filter((name) => !/^(?:everyone$|user:)/i.test(name));
  const pages = await Promise.all(
    names.map((name) => call(AdminService.listUsers, { name, pageSize: 1, pageToken: '' }).catch(() => undefined)),
  );
  return pages.every((page) => page?.users.length === 1) ? pages.flatMap((page) => page?.users ?? []) : fetchUsers();
}
