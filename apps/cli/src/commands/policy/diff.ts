import { escapeUnprintable } from '@xylem/base';
import { lineDiff } from '@xylem/base/line-diff';
import { formatPolicyProblem } from '@xylem/policy';
import { reviewPolicyText } from '@xylem/policy/review';
import type { PolicyReview } from '@xylem/policy/review';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { listAccessChanges } from '../../shared/admin/access-changes.ts';
import { fetchSiteLabels } from '../../shared/admin/site-labels.ts';

export interface PolicyDiffOutput {
  /** Text for standard output. Without `--json`, the text is empty if the file matches the active policy. */
  readonly text: string;
  /** Errors and warnings, for standard error. */
  readonly notes: readonly string[];
  readonly differs: boolean;
}

/**
 * Compares a policy file with the active policy.
 *
 * @param header The first line of the file, if `xylem policy get` wrote it, and otherwise an empty string.
 */
export async function diffPolicy(
  { channel, deadlineMs }: Registry,
  file: { readonly text: string; readonly header: string },
  json: boolean,
): Promise<PolicyDiffOutput> {
  const [{ version, yaml }, userPages, identityPages, labels, appPages] = await Promise.all([
    channel.unary(AdminService.getPolicy, { version: 0n }, deadlineMs),
    fetchAllPages((page) => channel.unary(AdminService.listUsers, { ...page, name: '' }, deadlineMs)),
    fetchAllPages((page) => channel.unary(AdminService.listIdentities, page, deadlineMs)),
    // The labels and apps are used only for warnings.
    fetchSiteLabels({ channel, deadlineMs }).catch(() => undefined),
    fetchAllPages((page) => channel.unary(AdminService.listApps, page, deadlineMs)).catch(() => []),
  ]);
  const users = userPages.flatMap((page) => page.users);
  const identities = identityPages.flatMap((page) => page.identities);
  const openIdClients = appPages.flatMap(({ apps }) => apps.flatMap((app) => (app.openidClient ? app.host : [])));
  // The header is a YAML comment. Keep it in the text so that reported line numbers match the file.
  const review = reviewPolicyText(file.text, { users, identities, labels, openIdClients }, yaml);
  const lines = lineDiff(yaml, file.text.slice(file.header.length));
  const differs = lines.length > 0;
  if (json) {
    const { errors, warnings, access = null } = review;
    const output = { version: Number(version), differs, lines, errors, warnings, access };
    return { text: formatJsonOutput(output), notes: [], differs };
  }
  if (!differs) return { text: '', notes: [], differs };
  const summary = review.access === undefined ? [] : ['', ...listAccessChanges(review.access)];
  const output = [`--- version ${version} (active)`, '+++ file', ...lines, ...summary];
  const text = output.map((line) => `${escapeUnprintable(line)}\n`).join('');
  return { text, notes: listNotes(review).map(escapeUnprintable), differs };
}

function listNotes(review: PolicyReview): readonly string[] {
  return [
    ...review.errors.map((error) => `error: ${formatPolicyProblem(error)}`),
    ...review.warnings.map(({ line, message }) => `warning: ${line > 0 ? `line ${line}: ` : ''}${message}`),
  ];
}
