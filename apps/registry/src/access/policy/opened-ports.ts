/** Keeps a policy change from opening the port of an exclusive app by accident. */
import { formatTarget, listFirst, suggest, quoteShellWord } from '@xylem/base';
import type { Target } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import {
  foldPolicyText,
  evaluatePolicy,
  listClosedUpstreams,
  listExposedApps,
  readPolicy,
  findUpstream,
  listUpstreams,
} from '@xylem/policy';
import type { AppsChange } from '@xylem/policy';
import { YamlText } from '@xylem/service/yaml-text';
import type { StoreMirror } from '../../store/mirror.ts';
import { findAppKey } from './app-key.ts';
import type { ActivePolicy } from './active-policy.ts';
import { findReportedPorts, findSiteFacts } from './listed-nodes.ts';

const MAX_NAMED = 10;

/**
 * Reviews the apps that stay on a port which a change opens. Removing or moving the exclusive app does not say that the
 * others can do without their identity headers, so each of them must have `exclusive: false`.
 */
export function reviewOpenedPorts(change: AppsChange, yaml: string): Record<'problems' | 'warnings', string[]> {
  const review = { problems: [] as string[], warnings: [] as string[] };
  let text: YamlText | undefined;
  for (const { host, upstream, closedBy, isSideEffect } of listExposedApps(...change)) {
    text ??= new YamlText(foldPolicyText(yaml, (section) => section === 'apps').text);
    const isStated = text.get(['apps', findAppKey(text, host) ?? host, 'exclusive']) !== undefined;
    const effect = change[1]?.get(host)?.plainIdentityHeaders
      ? `anyone who reaches the port can forge Xylem-User for the app ${host}`
      : `the app ${host} no longer receives Xylem-User`;
    if (isSideEffect && !isStated)
      review.problems.push(
        `without the exclusive app ${closedBy}, ${upstream} opens and ${effect}; give ${host} "exclusive: true" to keep the port closed, or "exclusive: false" to open it`,
      );
    else review.warnings.push(`${upstream} opens, so ${effect}; to close it, make ${host} exclusive`);
  }
  return review;
}

/**
 * Throws a RegistryRequestError if removing or moving an exclusive app opens a port that is still offered to a user who
 * is no administrator. The server behind it may still trust `Xylem-User`.
 */
export function assertStaysClosed(activePolicy: ActivePolicy, mirror: StoreMirror, host: string, edited: string): void {
  const app = activePolicy.rules.policy.apps?.get(host);
  if (app?.options?.exclusive !== 'true') return;
  for (const upstream of listUpstreams(app)) assertPortStaysClosed(activePolicy, mirror, { ...upstream, host }, edited);
}

function assertPortStaysClosed(
  activePolicy: ActivePolicy,
  mirror: StoreMirror,
  app: Target & { readonly host: string },
  edited: string,
): void {
  const [before, { host }] = [activePolicy.rules.policy, app];
  if (findReportedPorts(mirror, app)?.ports.includes(app.port) === false) return;
  const read = readPolicy(edited);
  if (!read.ok) return;
  const [policy, upstream] = [{ ...read.policy, siteLabels: before.siteLabels }, formatTarget(app)];
  const after = policy.apps?.get(host);
  if (findUpstream(after, upstream) !== undefined || listClosedUpstreams(policy.apps).has(upstream)) return;
  const { leaf, node, port } = app;
  const own = { node, port, isListedNode: activePolicy.decisions.isNode(app) };
  const names = [own, ...findSiteFacts(mirror, app).hosts.listAliases(own, port)];
  const nowMs = Date.now();
  const users = activePolicy.users.flatMap(({ name: user, disabled }) => {
    if (disabled || activePolicy.isAdmin(user)) return [];
    const asked = { user, groups: activePolicy.getUserGroups(user), leaf, nowMs };
    return names.some((name) => evaluatePolicy(policy, { ...asked, ...name }).allowed) ? user : [];
  });
  if (users.length === 0) return;
  const first = 'first stop offering the port or add a rule that denies it';
  throw new RegistryRequestError(
    'invalid',
    `without the exclusive app ${host}, ${upstream} opens to ${listFirst(users.sort(), MAX_NAMED)}, who could forge Xylem-User there`,
    suggest(
      'edit-app',
      `${host} --unset exclusive`,
      `${first}, or, to open it,`,
      `${first}, or open it with: xylem apps set ${quoteShellWord(host)} --unset exclusive`,
    ),
  );
}
