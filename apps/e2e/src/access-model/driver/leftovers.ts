/** Looks at the other systems themselves, as their owners would. */
import { errorMessage } from '@xylem/base';
import * as z from 'zod';
import { countDatabaseDelegates, mayKeepDatabaseAccount } from '../oracle/leftovers.ts';
import type { State } from '../oracle/state.ts';
import { DATABASES } from '../oracle/world.ts';
import type { Nodes } from './nodes.ts';

const LIVE_ACCOUNTS = `SELECT description FROM pg_roles r JOIN pg_shdescription ON objoid = oid
  WHERE rolcanlogin OR description LIKE '%"delegate":%' OR oid IN (SELECT member FROM pg_auth_members UNION SELECT usesysid FROM pg_stat_activity)`;
const markSchema = z.object({
  user: z.string(),
  roles: z.array(z.string()),
  delegate: z.object({ id: z.string() }).optional(),
});

/** Returns the accounts that have outlived their access, and the errors of the application's own writes. */
export async function findDatabaseLeftovers(nodes: Nodes, state: State): Promise<readonly string[]> {
  const marks = (await nodes.sql(LIVE_ACCOUNTS, 'shop')).split('\n').filter((line) => line !== '');
  const accounts = marks.map((line) => markSchema.parse(JSON.parse(line)));
  const found = accounts
    .filter(({ user, roles }) => !mayKeepDatabaseAccount(state, user, roles))
    .map(({ user, roles }) => `the database account of ${user} with ${roles.join()}`);
  for (const [user, own] of Map.groupBy(accounts, (account) => account.user)) {
    const { size } = new Set(own.flatMap(({ delegate }) => delegate?.id ?? []));
    if (size > countDatabaseDelegates(state, user)) found.push(`accounts of ${size} delegated logins of ${user}`);
  }
  for (const database of DATABASES)
    await nodes
      .sql('INSERT INTO sales.customers VALUES (1); DELETE FROM sales.customers', database)
      .catch((error: unknown) => found.push(errorMessage(error)));
  return found;
}

/** Returns the created Unix accounts that have outlived their user, or that were closed although they are in use. */
export function findUnixLeftovers({ machine }: Nodes, { unixAccounts }: State): readonly string[] {
  const accounts = machine.listCreatedAccounts();
  return [...unixAccounts].flatMap(([name, { fate }]) => {
    const { isLocked, processes = [] } = accounts.find(({ login }) => login === name) ?? {};
    const isAsExpected = isLocked === (fate === 'locked') && isLocked === (processes.length === 0);
    const seen =
      isLocked === undefined ? 'missing' : `${isLocked ? 'locked' : 'open'} with ${processes.length} processes`;
    return fate === 'unknown' || isAsExpected ? [] : `the Unix account ${name} is ${seen}, and should be ${fate}`;
  });
}
