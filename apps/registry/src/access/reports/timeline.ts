/** Turns facts and their changes into versions of the policy, users, sites and requests. */
import { escapeUserName } from '@xylem/base';
import { HostIndex, decodeShares, readPolicy } from '@xylem/policy';
import type { Policy, Share } from '@xylem/policy';
import { splitPeriod } from '@xylem/policy/report';
import type { Period, ReportSite } from '@xylem/policy/report';
import { decodeAccessRequest } from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import { decodeLabelRecord } from '../../store/records/label-record.ts';
import { decodeShareRecord } from '../../store/records/share-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { createUserFactDecoder, decodeAgentFact, decodePolicyFact } from './facts.ts';
import type { FactChange } from './history-records.ts';

export interface UserVersion {
  /** Periods are split at the expiry of the user's single sign-on, so the expiry never falls inside a period. */
  readonly period: Period;
  readonly record: UserRecord & { readonly kind: string };
}

export interface Timeline {
  readonly policies: readonly { readonly period: Period; readonly version: number; readonly yaml: string }[];
  readonly users: readonly UserVersion[];
  readonly sites: readonly ReportSite[];
  readonly requests: readonly { readonly period: Period; readonly record: AccessRequestRecord }[];
  readonly openIdClients: readonly { readonly period: Period; readonly host: string }[];
  readonly shares: readonly { readonly period: Period; readonly share: Share }[];
}

interface Version {
  readonly period: Period;
  readonly parts: ReadonlyMap<string, string>;
}

/** As in `ActivePolicy`, a policy that cannot be read allows nothing. */
export function parsePolicyVersion(yaml: string): Policy {
  const read = readPolicy(yaml);
  return read.ok ? read.policy : { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
}

/**
 * Builds the history of policies, users, sites and requests during `period`. Yields often, so that the caller can
 * pause the work. `changes` must be in log order.
 *
 * @param user If given, the other users are left out.
 */
export function* buildTimeline(
  changes: readonly FactChange[],
  period: Period,
  user?: string,
): Generator<void, Timeline> {
  const bySubject = new Map<string, FactChange[]>();
  for (const [atMs, key, value] of changes) {
    const subject = key.slice(0, key.lastIndexOf(' '));
    if (user !== undefined && subject.startsWith('user/') && subject !== `user/${escapeUserName(user)}`) continue;
    bySubject.getOrInsert(subject, []).push([atMs, key.slice(subject.length + 1), value]);
    yield;
  }
  const timeline: { [Key in keyof Timeline]: Timeline[Key][number][] } = {
    policies: [],
    users: [],
    sites: [],
    requests: [],
    openIdClients: [],
    shares: [],
  };
  for (const subject of [...bySubject.keys()].sort()) {
    const [kind, name = ''] = subject.split('/');
    const decodeUser = createUserFactDecoder();
    for (const version of listVersions(bySubject.get(subject) ?? [], period)) {
      const policy = kind === 'policy' ? decodePolicyFact(version.parts.get('text') ?? '') : undefined;
      const request = kind === 'request' ? decodeAccessRequest(version.parts.get('record') ?? '') : undefined;
      if (policy !== undefined) timeline.policies.push({ ...policy, period: version.period });
      if (request !== undefined) timeline.requests.push({ record: request, period: version.period });
      const record = kind === 'share' ? decodeShareRecord(version.parts.get('record') ?? '') : undefined;
      for (const share of record ? decodeShares([record]).values() : [])
        timeline.shares.push({ share, period: version.period });
      if (kind === 'user') timeline.users.push(...toUserVersions(version.period, decodeUser(version.parts)));
      if (kind === 'site') timeline.sites.push(toSite(name, version));
      if (kind === 'openid') timeline.openIdClients.push({ host: name, period: version.period });
      yield;
    }
  }
  return timeline;
}

/** Returns the versions of one subject within a period, leaving out the times at which it had no facts. */
function listVersions(changes: readonly FactChange[], whole: Period): readonly Version[] {
  // The clocks of replicas differ, so clamp the timestamps to match the order of the log.
  const times = changes.map(([atMs]) => atMs);
  for (let index = times.length - 2; index >= 0; index -= 1)
    times[index] = Math.min(times[index] ?? 0, times[index + 1] ?? 0);
  const versions: Version[] = [];
  const parts = new Map<string, string>();
  for (const [index, [, part, value]] of changes.entries()) {
    if (value === null) parts.delete(part);
    else parts.set(part, value);
    const fromMs = Math.max(whole.fromMs, times[index] ?? 0);
    const untilMs = Math.min(whole.untilMs, times[index + 1] ?? Infinity);
    if (fromMs < untilMs && parts.size > 0) versions.push({ period: { fromMs, untilMs }, parts: new Map(parts) });
  }
  return versions;
}

function toUserVersions(whole: Period, record: UserVersion['record'] | undefined): readonly UserVersion[] {
  if (record === undefined) return [];
  const signOn = { fromMs: 0, untilMs: record.external?.untilMs ?? 0 };
  return splitPeriod(whole, [signOn]).map((period) => ({ period, record }));
}

function toSite(leaf: string, { period, parts }: Version): ReportSite {
  const agents = [...parts].flatMap(([part, text]) => (part === 'labels' ? [] : (decodeAgentFact(text) ?? [])));
  const text = parts.get('labels');
  const labels = text === undefined ? undefined : decodeLabelRecord(text);
  const clusters = new Set(agents.flatMap((agent) => agent.clusters));
  const hasAllNodes = agents.length > 0 && agents.every((agent) => agent.hasAllNodes);
  const labelled = hasAllNodes ? [] : (labels?.nodes.keys() ?? []);
  const reported = new Set([...agents.flatMap((agent) => agent.nodes), ...clusters]);
  // List a name both as an ordinary node and as a database if its agents disagree, or if only its labels are known.
  const unknown = [...labelled].filter((name) => !reported.has(name));
  const ordinary = agents.flatMap((agent) => agent.nodes.filter((name) => !agent.databases.includes(name)));
  const names = new Set([...ordinary, ...clusters, ...unknown]);
  const databases = new Set([...agents.flatMap((agent) => agent.databases), ...unknown]);
  const reports = agents.flatMap(({ addresses }) => addresses ?? []);
  return {
    period,
    leaf,
    labels,
    hasAllNodes,
    hosts: reports.length === 0 ? undefined : new HostIndex(reports),
    gateways: agents.filter(({ addresses }) => addresses?.offersNetworks !== false).map(({ nodes }) => nodes),
    nodes: [
      ...[...names].map((name) => ({ name, isCluster: clusters.has(name) })),
      ...[...databases].map((name) => ({ name, isCluster: false, isDatabase: true })),
    ],
  };
}
