/** `xylem doctor --production`: what an auditor would ask of a deployment that works. */
import { parseAuditLine } from '@xylem/audit/view';
import { escapeUnprintable } from '@xylem/base';
import type { Policy } from '@xylem/policy';
import { getNodeLabels, matchesLabelSelector } from '@xylem/policy/labels';
import { formatApproximateDuration, formatSize } from '@xylem/status';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { WorkloadService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import type { Finding } from '@xylem/client/terminal/finding';
import { fetchUsers } from '../../admin/admin-lists.ts';
import { resolveAccess } from '../admin/agents.ts';
import { fetchAccessState } from '../admin/preview.ts';

/** A daily backup may be missed once. */
const MAX_BACKUP_AGE_MS = 48 * 3_600_000;
const SEARCH_TIMEOUT_MS = 20_000;
const MAX_SEARCH_PAGES = 100;
const UNREADABLE_POLICY: Finding = {
  state: 'fail',
  what: 'policy',
  text: "this release cannot read it; use the registry's release",
};

/** Needs an administrator or an auditor. Rejects with a CommandError. */
export async function diagnoseProduction(flags: AdminFlags): Promise<readonly Finding[]> {
  const { admin, root } = resolveAccess(flags);
  const [{ policy, isUnreadable }, users, accounts] = await withRegistry(admin, (registry) =>
    Promise.all([
      fetchAccessState(registry),
      fetchUsers(registry),
      fetchAllPages((page) => registry.channel.unary(WorkloadService.listServiceAccounts, page, registry.deadlineMs)),
    ]),
  );
  const programs = new Set(accounts.flatMap((page) => page.accounts.map(({ name }) => name)));
  const { proxies } = await withRootProxy(root, (channel) =>
    channel.unary(AccessService.getStatus, {}, root.timeoutMs),
  );
  const answered = proxies.filter((each) => each.answered);
  const findings = [
    checkAdministrators(users.filter(({ name }) => !programs.has(name))),
    ...(isUnreadable ? [UNREADABLE_POLICY] : [checkWildcards(policy), checkRecordRules(policy)]),
    ...answered.map(checkRetention),
    await checkBackup(root),
    checkRedundancy(answered.length),
  ];
  return findings.map(({ state, what, text }) => ({
    state,
    what: escapeUnprintable(what),
    text: escapeUnprintable(text),
  }));
}

function checkAdministrators(people: readonly admin.User[]): Finding {
  const what = 'administrators';
  const administrators = people.filter(({ details }) => details?.isAdmin === true);
  const list = (some: readonly admin.User[]): string => some.map(({ name }) => name).join(', ');
  const exempt = list(administrators.filter(({ details }) => details?.isMfaRequired !== true));
  if (exempt !== '')
    return {
      state: 'fail',
      what,
      text: `no second factor is required of ${exempt}; add requireMfa: [everyone] to the policy`,
    };
  // Whoever knows the password first can set up the factor. With single sign-on, the provider may supply it.
  const pending = list(
    administrators.filter(({ hasPassword, details }) => hasPassword && !details?.hasTotp && !details?.passkeys),
  );
  if (pending !== '')
    return {
      state: 'fail',
      what,
      text: `no second factor is set up for ${pending}; xylem login asks them to set one up`,
    };
  return { state: 'ok', what, text: 'each needs a second factor to log in' };
}

function checkWildcards({ rules }: Policy): Finding {
  const what = 'wildcards';
  const names = rules
    .filter(({ effect, requestable, untilMs = Infinity }) => effect === 'allow' && !requestable && untilMs > Date.now())
    .filter(
      ({ labels, leaves, targets }) => !labels && leaves.includes('*') && targets.some(({ node }) => node === '*'),
    )
    .map(({ name }) => name);
  if (names.length === 0) return { state: 'ok', what, text: 'no rule allows every node without a request' };
  const text = `every node of every site is allowed by: ${names.join(', ')}; add sites, labels or requestable`;
  return { state: 'fail', what, text };
}

function checkRecordRules({ rules, siteLabels }: Policy): Finding {
  const what = 'recording';
  const inUse = [...(siteLabels?.values() ?? [])].flatMap((site) =>
    ['', ...site.nodes.keys()].map((node) => getNodeLabels(site, node)),
  );
  const names = rules
    .filter(({ effect, untilMs = Infinity }) => effect === 'record' && untilMs > Date.now())
    .filter(({ labels }) => labels === undefined || inUse.some((own) => matchesLabelSelector(labels, own)))
    .map(({ name }) => name);
  if (names.length > 0) return { state: 'ok', what, text: `sessions are recorded by: ${names.join(', ')}` };
  return { state: 'warn', what, text: 'no session is recorded; add a record rule, or give a site the labels of one' };
}

function checkRetention({ proxy, retention, problems }: access.ProxyStatus): Finding {
  const what = `retention at ${proxy?.id}`;
  if (retention === undefined) return { state: 'warn', what, text: 'this release does not report it; upgrade it' };
  if (!retention.hasAuditFile) return { state: 'fail', what, text: 'it writes no audit log; set audit.file' };
  if (!retention.hasBucket) {
    const limit = `recordings beyond ${formatSize(Number(retention.recordingsMaxBytes))} are deleted`;
    return {
      state: 'fail',
      what,
      text: `its audit log and recordings are only on its disk, and ${limit}; set storage.bucket`,
    };
  }
  const problem = problems.find(({ component }) => ['audit', 'recordings', 'storage'].includes(component));
  if (problem !== undefined) return { state: 'fail', what, text: problem.detail };
  return { state: 'ok', what, text: 'its audit log and recordings are copied to a bucket' };
}

/** The audit log knows of both scheduled and manual backups, at every registry. */
async function checkBackup(root: ClientConfig): Promise<Finding> {
  const what = 'backup';
  const afterMs = BigInt(Date.now() - MAX_BACKUP_AGE_MS);
  const query = { words: ['backup.created'], user: '', enough: 1, afterMs, beforeMs: 0n };
  const gaps = new Set<string>();
  for (let page = 0; page < MAX_SEARCH_PAGES; page += 1) {
    const { lines, sinceMs, silent } = await withRootProxy(root, (channel) =>
      channel.unary(AccessService.searchAudit, query, SEARCH_TIMEOUT_MS),
    );
    const found = lines.map(parseAuditLine).find((line) => line.kind === 'backup.created' && line.outcome === 'done');
    if (found !== undefined) {
      const age = formatApproximateDuration(Math.max(0, Date.now() - Date.parse(found.time)));
      return { state: 'ok', what, text: `the latest was taken ${age} ago` };
    }
    for (const gap of silent) gaps.add(gap);
    if (sinceMs <= afterMs) break;
    query.beforeMs = sinceMs;
  }
  const text = ['the audit log shows none in the last 48 hours', ...gaps, 'set backup.dir at a registry'].join('; ');
  return { state: 'fail', what, text };
}

function checkRedundancy(count: number): Finding {
  const what = 'root proxies';
  if (count > 1) return { state: 'ok', what, text: `${count} are reachable` };
  return { state: 'warn', what, text: 'only one is reachable, so nobody can connect while it is down; add another' };
}
