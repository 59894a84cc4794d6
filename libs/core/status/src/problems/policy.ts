import type { Policy } from '@xylem/policy';
import { decodeSiteLabels, getNodeLabels, matchesLabelSelector } from '@xylem/policy/labels';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import { formatNames, found, passed } from './finding.ts';
import type { Finding } from './finding.ts';
import { fetchUsers } from './sources.ts';
import type { Call } from './sources.ts';

export async function checkApprovers(call: Call): Promise<readonly Finding[]> {
  const { yaml } = await call(AdminService.getPolicy, { version: 0n });
  if (!yaml.includes('requestable')) return [];
  const { findUnapprovableRules, readPolicy } = await import('./policy-parser.ts');
  const read = readPolicy(yaml);
  if (!read.ok) throw new Error('this release cannot read the policy; use the same release of xylem as the registry');
  const people = (await fetchUsers(call)).map((user) => ({
    ...user,
    groups: [...user.groups, ...user.externalGroups],
  }));
  return findUnapprovableRules(read.policy, people, Date.now()).map(({ rule, users }) => {
    const cause = `nobody else can approve the requests of ${formatNames(users)}`;
    return found('approver-missing', { what: `rule ${rule}`, cause, subjects: [rule] });
  });
}

export async function checkRules(call: Call): Promise<readonly Finding[]> {
  const { yaml } = await call(AdminService.getPolicy, { version: 0n });
  const { readPolicy } = await import('./policy-parser.ts');
  const read = readPolicy(yaml || 'rules: []');
  if (!read.ok) return [found('policy-unreadable', { what: 'policy', cause: 'this release cannot read it' })];
  // Fetch labels only if the policy uses them. Any registry that accepted such a policy supports ListLabels.
  const usesLabels = read.policy.rules.some(({ labels }) => labels !== undefined);
  const pages = usesLabels ? await fetchAllPages((page) => call(AdminService.listLabels, page)) : [];
  const siteLabels = new Map(pages.flatMap(({ sites }) => sites).map((site) => [site.leaf, decodeSiteLabels(site)]));
  return [checkWildcards(read.policy), checkRecordRules({ ...read.policy, siteLabels })];
}

function checkWildcards({ rules }: Policy): Finding {
  const what = 'wildcards';
  const names = rules
    .filter(({ effect, requestable, untilMs = Infinity }) => effect === 'allow' && !requestable && untilMs > Date.now())
    .filter(
      ({ labels, leaves, targets }) => !labels && leaves.includes('*') && targets.some(({ node }) => node === '*'),
    )
    .map(({ name }) => name);
  if (names.length === 0) return passed(what, 'no rule grants standing access to all nodes');
  return found('wildcard-rule', { what, cause: `every node of every site is allowed by: ${names.join(', ')}` });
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
  if (names.length > 0) return passed(what, `sessions are recorded by: ${names.join(', ')}`);
  return found('nothing-recorded', { what, cause: 'no session is recorded' });
}
