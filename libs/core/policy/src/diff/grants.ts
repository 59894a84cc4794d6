/** Computes what a set of rules grants on one port of one node, and under which conditions. */
import { formatPublishLocation } from '../file/grammar.ts';
import { chooseSessionRole, EVERY_DATABASE, isDatabaseRule } from '../rules/databases.ts';
import { formatAccessDuration, formatExpiry } from '../rules/expiry.ts';
import { listAdmittedChannels } from '../rules/recording.ts';
import { subjectKey } from '../rules/rule-index.ts';
import { RECORDED_CHANNELS } from '../rules/types.ts';
import type { Rule } from '../rules/types.ts';

export interface AccessGrant {
  /** 0 if a temporary deny rule suspends the grant, 1 if the grant needs an approved request, and 2 otherwise. */
  readonly level: number;
  /** Each condition in words, or an empty string if it does not apply. */
  readonly conditions: Readonly<Record<(typeof CONDITIONS)[number]['key'], string>>;
}

/** The kinds of condition, in display order. `ended` is the text shown when a change removes the condition. */
export const CONDITIONS = [
  { key: 'recording', isProtection: true, ended: 'no longer recorded' },
  { key: 'mfa', isProtection: true, ended: 'no longer requires a second factor' },
  { key: 'sealing', isProtection: true, ended: 'no longer requires end-to-end encryption' },
  { key: 'denial', isProtection: true, ended: 'no longer denied' },
  { key: 'terms', isProtection: true, ended: 'now permanent, without a request' },
  { key: 'delegation', isProtection: true, ended: 'can now be delegated' },
  { key: 'acting', isProtection: false, ended: 'sessions now act as the personal account' },
  { key: 'publishing', isProtection: false, ended: 'can no longer be published' },
] as const;

/** The key of the grant for the connection itself. Every other key is an SSH login, a group or a role. */
export const CONNECTION_GRANT = '';
/** Prefix of the grant key for a Kubernetes group. No SSH login can start with it. */
export const KUBERNETES_GRANT_PREFIX = 'Kubernetes group ';
export const DATABASE_GRANT_PREFIX = 'database role "';
export const DEFAULT_LOGINS: readonly string[] = ['{user}'];

/**
 * Returns the grants by SSH login, with the same precedence as `evaluatePolicy`.
 *
 * @param rules The unexpired rules that match the subject, the node and the port.
 */
export function resolveGrants(rules: readonly Rule[]): ReadonlyMap<string, AccessGrant> {
  const deniedUntilMs = findLastExpiry(rules.filter(({ effect }) => effect === 'deny'));
  const allows = rules.filter(({ effect, untilMs = Infinity }) => effect === 'allow' && untilMs > deniedUntilMs);
  const recordedUntilMs = findLastExpiry(rules.filter(({ effect }) => effect === 'record'));
  const sealedUntilMs = findLastExpiry(rules.filter(({ effect }) => effect === 'seal'));
  // The strictest second factor requirement applies, even if another rule allows the dial without one.
  const [mfa] = allows
    .filter(({ mfaMs, requestable }) => mfaMs !== undefined && requestable === undefined)
    .sort((a, b) => (a.mfaMs ?? 0) - (b.mfaMs ?? 0));
  const shared = {
    denial: deniedUntilMs > 0 ? `denied${formatUntil(deniedUntilMs)}` : '',
    mfa: mfa?.mfaMs === undefined ? '' : `requires ${describeMfa(mfa.mfaMs)}`,
    recording: recordedUntilMs > 0 ? `${describeRecording(rules)}${formatUntil(recordedUntilMs)}` : '',
    sealing: sealedUntilMs > 0 ? `requires end-to-end encryption${formatUntil(sealedUntilMs)}` : '',
  };
  const byLogin = new Map<string, Rule[]>();
  for (const rule of allows) {
    for (const login of listGrantKeys(rule)) {
      const granting = byLogin.get(login) ?? [];
      granting.push(rule);
      byLogin.set(login, granting);
    }
  }
  const mayPublish = Math.max(recordedUntilMs, sealedUntilMs) < Infinity && mfa === undefined;
  const publishing = mayPublish ? describePublishing(allows) : '';
  return new Map(
    [...byLogin].map(([login, granting]) => {
      const level = deniedUntilMs > 0 ? 0 : granting.every(({ requestable }) => requestable !== undefined) ? 1 : 2;
      const sessionRole = chooseSessionRole(granting);
      const acting = sessionRole === undefined ? '' : `sessions act as "${sessionRole}"`;
      const delegation = granting.every(({ forbidsDelegation }) => forbidsDelegation) ? 'cannot be delegated' : '';
      return [
        login,
        { level, conditions: { ...shared, delegation, terms: describeAlternatives(granting), acting, publishing } },
      ];
    }),
  );
}

function listGrantKeys({
  databaseRoles,
  databases = [EVERY_DATABASE],
  kubernetesGroups,
  logins,
}: Rule): readonly string[] {
  if (databaseRoles !== undefined) {
    const places = databases.includes(EVERY_DATABASE) ? ['all databases'] : databases;
    return databaseRoles.flatMap((role) => places.map((place) => `${DATABASE_GRANT_PREFIX}${role}" in ${place}`));
  }
  const groups = kubernetesGroups?.map((group) => KUBERNETES_GRANT_PREFIX + group);
  return [CONNECTION_GRANT, ...(groups ?? logins ?? DEFAULT_LOGINS)];
}

/** Returns when the last of the rules expires: Infinity if one is permanent, and 0 if there are none. */
function findLastExpiry(rules: readonly Rule[]): number {
  return rules.reduce((last, { untilMs = Infinity }) => Math.max(last, untilMs), 0);
}

function describeRecording(rules: readonly Rule[]): string {
  if (rules.some(isDatabaseRule))
    return `statements recorded${rules.some(({ parameters }) => parameters) ? ' with parameters' : ''}`;
  const recording = rules.filter(({ effect }) => effect === 'record').map(listAdmittedChannels);
  const admitted = RECORDED_CHANNELS.filter((channel) => recording.every((list) => list.includes(channel))).join(', ');
  return `recorded (allowed channels: ${admitted || 'none'})`;
}

function formatUntil(untilMs: number): string {
  return untilMs === Infinity ? '' : ` until ${formatExpiry(untilMs)}`;
}

/** Describes the conditions of several allow rules, any one of which grants access. Redundant rules are omitted. */
function describeAlternatives(rules: readonly Rule[]): string {
  const unconditionalUntilMs = findLastExpiry(rules.filter((rule) => describeRequirements(rule) === ''));
  const expiries = new Map<string, number>(unconditionalUntilMs > 0 ? [['', unconditionalUntilMs]] : []);
  for (const rule of rules) {
    const [text, untilMs] = [describeRequirements(rule), rule.untilMs ?? Infinity];
    if (untilMs > unconditionalUntilMs) expiries.set(text, Math.max(untilMs, expiries.get(text) ?? 0));
  }
  return [...expiries]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([text, untilMs]) => `${text}${formatUntil(untilMs)}`.trim())
    .join(', or ');
}

function describeRequirements({ requestable, mfaMs }: Rule): string {
  if (requestable === undefined) return '';
  const approvers = requestable.approvers.map(subjectKey).sort().join(' or ');
  const terms = `on request for up to ${formatAccessDuration(requestable.maxDurationMs)}, approved by ${approvers}`;
  return mfaMs === undefined ? terms : `${terms}, with ${describeMfa(mfaMs)}`;
}

function describeMfa(maxAgeMs: number): string {
  return `a second factor within the last ${formatAccessDuration(maxAgeMs)}`;
}

function describePublishing(allows: readonly Rule[]): string {
  const locations = new Set(allows.flatMap(({ publish = [] }) => publish.map(formatPublishLocation)));
  return locations.size === 0 ? '' : `can be published at ${[...locations].sort().join(', ')}`;
}
