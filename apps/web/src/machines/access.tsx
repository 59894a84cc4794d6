import { formatPort, isNetworkPattern } from '@xylem/base';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { GrantButton } from '../access-forms/grant-button.tsx';
import { loadReport } from '../access-report/question.ts';
import { call } from '../calls.ts';
import { PolicyUses } from '../people/policy-uses.tsx';
import { policyOutline } from '../people/state.ts';
import { linkToAccessReport, linkToRequest, linkToUser } from '../route.ts';
import { formatCount } from '../sites/sites.ts';
import { Problem } from '../ui/problem.tsx';
import { ONCE, QueryResult, useQuery, useWatched } from '../ui/query.tsx';
import { Table } from '../ui/table.tsx';
import { formatDateTime } from '../ui/time.ts';
import { ShortList } from './short-list.tsx';

/** Maximum number of users that CheckMachineAccess accepts in one call. */
const USERS_PER_CALL = 200;
const NAMED_NODES = 4;

interface AllowedUser extends access.MachineUser {
  readonly groups: readonly string[];
  /** The user's standing and temporary access to the machine. Undefined if the access report is not available. */
  readonly rows: readonly admin.AccessReportRow[] | undefined;
}

/**
 * Returns the rows of the site's access report that currently grant access to the machine. Returns undefined if the
 * report is unavailable.
 */
async function fetchRows({ leaf, nodes, networks }: access.Machine): Promise<AllowedUser['rows']> {
  const isOffered = ({ node }: admin.AccessReportTarget): boolean =>
    isNetworkPattern(node) ? networks !== undefined : node.includes('*') || nodes.some(({ name }) => name === node);
  const report = await loadReport({ target: leaf }, 0).catch(() => undefined);
  return report?.rows.filter(
    ({ kind, targets }) => ['standing', 'temporary'].includes(kind) && targets.some(isOffered),
  );
}

async function fetchAllowedUsers(machine: access.Machine): Promise<readonly AllowedUser[]> {
  const { leaf, agent } = machine;
  const rows = fetchRows(machine);
  const pages = await fetchAllPages((page) => call(AdminService.listUsers, { ...page, name: '' }));
  const enabled = pages.flatMap(({ users }) => users).filter(({ disabled }) => !disabled);
  const groups = new Map(enabled.map((user) => [user.name, [...new Set([...user.groups, ...user.externalGroups])]]));
  const allowed: access.MachineUser[] = [];
  for (let first = 0; first < enabled.length; first += USERS_PER_CALL) {
    const users = enabled.slice(first, first + USERS_PER_CALL).map(({ name }) => name);
    allowed.push(...(await call(AccessService.checkMachineAccess, { leaf, agent, users })).users);
  }
  const all = await rows;
  const entries = all?.flatMap((row) => [...new Set(row.users.map(({ name }) => name))].map((name) => ({ name, row })));
  const byUser = entries && Map.groupBy(entries, ({ name }) => name);
  return allowed.map((entry) => ({
    ...entry,
    groups: groups.get(entry.user) ?? [],
    rows: byUser && (byUser.get(entry.user) ?? []).map(({ row }) => row),
  }));
}

/** Lists the users whom the policy allows to reach a node of the machine. For administrators and auditors only. */
export function MachineAccess({ machine }: { readonly machine: access.Machine }) {
  const outline = useWatched(policyOutline);
  const inputs = JSON.stringify([machine.nodes, machine.networks, machine.labels, outline?.uses]);
  // The outline's arrival starts another query, so an earlier one would only double the work.
  const isDue = outline !== undefined || policyOutline.error.value !== undefined;
  const query = useQuery(
    [inputs, isDue],
    () => (isDue ? fetchAllowedUsers(machine) : new Promise<never>(() => {})),
    ONCE,
  );
  const rules = new Set(query.value.value?.flatMap(({ rows = [] }) => rows.map(({ rule }) => rule)));
  const uses = outline?.uses.filter(({ role, rule }) => role === 'allow' && rules.has(rule?.name ?? '')) ?? [];
  const [only, ...others] = machine.nodes;
  return (
    <>
      <QueryResult query={query} what="users">
        {(users) =>
          users.length === 0 ? (
            <p class="dim">The policy allows no user to reach this machine.</p>
          ) : (
            <ShortList items={users} noun="user">
              {(shown) => (
                <Table
                  label="Users who can reach this machine"
                  headings={['User', { extra: 'Groups' }, 'Ends', 'Nodes']}
                >
                  {shown.map(({ user, groups, rows, nodes, networks }) => (
                    <tr key={user}>
                      <th scope="row">
                        <a href={linkToUser(user)}>{user}</a>
                      </th>
                      <td class="dim extra">{groups.join(', ')}</td>
                      <td>
                        <Ends rows={rows} />
                      </td>
                      <td>{[...describeNodes(nodes, machine), ...describeNetworks(networks)].join(' · ')}</td>
                    </tr>
                  ))}
                </Table>
              )}
            </ShortList>
          )
        }
      </QueryResult>
      <PolicyUses uses={uses} showsSubject />
      <Problem of={policyOutline.error.value} />
      <div class="tools">
        <GrantButton preset={{ place: machine.leaf, node: others.length === 0 ? (only?.name ?? '') : '' }} />
        <a class="button" href={linkToAccessReport({ target: machine.leaf })}>
          Report with requestable and past access
        </a>
      </div>
    </>
  );
}

/** Shows the expiry of each rule or request that gives the user access. */
function Ends({ rows }: Pick<AllowedUser, 'rows'>) {
  if (rows === undefined || rows.length === 0) return <span class="dim">Unknown</span>;
  const byRule = new Map(rows.map((row) => [`${row.rule} ${row.request}`, row]));
  return (
    <>
      {[...byRule].map(([key, { rule, request, expiresAt }]) => (
        <p key={key}>
          <span>{expiresAt === '' ? 'Never' : formatDateTime(expiresAt)}</span>{' '}
          <span class="dim">
            {request === '' ? `rule ${rule}` : <a href={linkToRequest(request)}>request {request}</a>}
          </span>
        </p>
      ))}
    </>
  );
}

function describeNodes(nodes: access.Machine['nodes'], machine: access.Machine): readonly string[] {
  if (nodes.length === 0) return [];
  if (countPorts(nodes) === countPorts(machine.nodes)) return ['All nodes and ports'];
  const named = nodes.slice(0, NAMED_NODES).map(({ name, ports }) => `${name}:${ports.map(formatPort).join()}`);
  const others = nodes.length - named.length;
  return [named.join(' · ') + (others > 0 ? ` and ${formatCount(others, 'more node')}` : '')];
}

function describeNetworks(networks: access.Machine['networks']): readonly string[] {
  return (networks?.entries ?? []).map(({ pattern, ports }) => `${pattern}:${ports.join()}`);
}

function countPorts(nodes: access.Machine['nodes']): number {
  return nodes.reduce((total, { ports }) => total + ports.length, 0);
}
