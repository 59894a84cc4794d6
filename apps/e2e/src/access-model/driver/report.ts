/** Reads the access report and the audit log, as an auditor would. */
import type { GrpcChannel } from '@xylem/grpc';
import { AdminService, admin } from '@xylem/wire/admin';
import * as z from 'zod';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { comparedTargets, comparedUsers, formatReport, formatSessions, listHostUsers } from '../oracle/report.ts';
import type { ReportedAccess } from '../oracle/report.ts';
import { labelsOf } from '../oracle/rules.ts';
import type { State } from '../oracle/state.ts';
import type { Checks } from '../oracle/steps.ts';
import { isCluster, isSsh, serviceOf, keysOf } from '../oracle/world.ts';
import type { Target } from '../oracle/world.ts';
import type { ModelDeployment } from './deployment.ts';
import type { Nodes } from './nodes.ts';
import { KEEPER, APP_HOSTS } from './policy-text.ts';

const sessionList = z.array(z.object({ user: z.string(), node: z.string() }));

async function readRows(
  channel: GrpcChannel,
  filter: Partial<admin.GetAccessReportRequest> = {},
): Promise<readonly admin.AccessReportRow[]> {
  const rows: admin.AccessReportRow[] = [];
  let pageToken = '';
  do {
    const request = admin.GetAccessReportRequest.fromPartial({ ...filter, pageToken });
    const page = await channel.unary(AdminService.getAccessReport, request, WAIT_MS);
    rows.push(...page.rows);
    pageToken = page.nextPageToken;
  } while (pageToken !== '');
  return rows;
}

/** Returns those of the users who can reach `web` that a report of the host lists. */
export async function findHostUsers(
  { registry, nodes }: ModelDeployment,
  by: Checks['hostReport']['by'],
  state: State,
): Promise<string> {
  const labels = Object.entries(labelsOf(state, 'web')).map((label) => label.join('='));
  const filter = by === 'name' ? { target: nodes.locate('web:ssh').name } : { labels };
  const rows = await registry.asAdministrator((channel) => readRows(channel, filter));
  const listed = rows.flatMap(({ kind, users }) => (kind === 'standing' || kind === 'temporary' ? users : []));
  return listHostUsers(state)
    .filter((user) => listed.some(({ name }) => name === user))
    .join();
}

/** Returns those of the oracle's sessions that `xylem audit --label` finds. */
export async function findSessions(deployment: ModelDeployment, { sessions }: State): Promise<string> {
  const { programs, people, nodes, sessionsSince } = deployment;
  const found: string[] = [];
  for (const label of new Set(sessions.map((each) => each.label))) {
    const args = ['audit', '--label', label, '--since', sessionsSince.toISOString(), '--json'];
    const { stdout } = await programs.run(...args, ...people.session(KEEPER).flags);
    found.push(...sessionList.parse(JSON.parse(stdout)).map(({ user, node }) => `${user} ${node} ${label}`));
  }
  const listed = sessions.filter(({ user, target, label }) => {
    const index = found.indexOf(`${user} ${nodes.locate(target).text} ${label}`);
    return index !== -1 && found.splice(index, 1).length > 0;
  });
  if (listed.length === sessions.length) deployment.sessionsSince = new Date();
  return formatSessions(listed);
}

/** Spells the whole report out for each user and service of the model. */
export async function readReport(channel: GrpcChannel, nodes: Nodes, state: State): Promise<string> {
  const rows = await readRows(channel);
  const users = new Set(comparedUsers(state).map(({ name }) => name));
  // The report must not list a node that its agent has withdrawn.
  const targets = comparedTargets({ ...state, withdrawn: new Set() });
  const entries = targets.flatMap((target) => rows.flatMap((row) => spellOut(row, target, nodes)));
  return formatReport(entries.filter(({ user, kind }) => users.has(user) && kind !== 'published'));
}

function spellOut(row: admin.AccessReportRow, target: Target, nodes: Nodes): readonly ReportedAccess[] {
  const { name, port } = nodes.locate(target);
  const service = serviceOf(target);
  const listsPort = (entry: string): boolean => {
    const [from = 0, to = from] = entry.replace('/udp', '').split('-').map(Number);
    return entry.endsWith('/udp') === (service === 'udp') && from <= port && port <= to;
  };
  const covers = (ports: readonly string[]): boolean => ports.length === 0 || ports.some(listsPort);
  const has = (kind: string): boolean => row.conditions.some((each) => each.kind === kind && covers(each.ports));
  const isListed = row.targets.some(({ node, site }) => `${node}.${site}` === name);
  if (!isListed || !covers(row.ports) || row.deniedPorts.some(listsPort)) return [];
  return row.users.map(({ name: user, ownAccounts }) => {
    const accounts = row.accounts.flatMap((account) => (account === '{user}' ? ownAccounts : account));
    const roles = [...row.databaseRoles, ...row.databases];
    const entitlements = isCluster(target) ? row.kubernetesGroups : isSsh(service) ? accounts : roles;
    return {
      user,
      target,
      app: keysOf(APP_HOSTS).find((app) => APP_HOSTS[app] === row.app),
      kind: row.kind,
      rule: row.rule,
      entitlements,
      isRecorded: has('recorded'),
      isSealed: has('sealed'),
      needsFactor: has('mfa'),
    };
  });
}
