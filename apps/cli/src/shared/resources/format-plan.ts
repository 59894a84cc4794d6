/** Formats what `xylem diff` and `xylem apply` print. */
import { escapeUnprintable } from '@xylem/base';
import type { resources } from '@xylem/wire/admin';
import { listAccessChanges } from '../admin/access-changes.ts';
import { formatAccountLockNotice } from '../output/unix-accounts.ts';

const SIGNS: Readonly<Record<string, string>> = { create: '+', remove: '-' };
const USER_KINDS: ReadonlySet<string> = new Set(['User', 'ServiceAccount']);
const OWNER_ACTIONS: ReadonlySet<string> = new Set(['adopt', 'release']);

/** Reports whether a plan changes anything other than the ownership of resources. */
export function hasDifferences({ changes }: resources.ResourcePlan): boolean {
  return changes.some(({ action }) => !OWNER_ACTIONS.has(action));
}

export function formatLines(lines: readonly string[]): string {
  return lines.map((line) => `${escapeUnprintable(line)}\n`).join('');
}

/** Returns the changed resources and who gains and loses access. It is empty if only owners change. */
export function formatPlan(plan: resources.ResourcePlan): string {
  if (!hasDifferences(plan)) return '';
  const changes = plan.changes
    .filter(({ action }) => !OWNER_ACTIONS.has(action))
    .flatMap(({ action, kind, name, lines }) => [
      `${SIGNS[action] ?? '~'} ${kind === 'Policy' ? kind : `${kind} ${name}`}`,
      ...lines.map((line) => `    ${line}`),
    ]);
  const access = { changes: plan.access, omitted: plan.accessOmitted, incomplete: plan.accessIncomplete };
  return formatLines([...changes, '', ...listAccessChanges(access), '']) + formatAccountLocks(plan);
}

/** Describes the plan's effect on Unix accounts. Returns an empty string if no user is removed or disabled. */
function formatAccountLocks({ changes }: resources.ResourcePlan): string {
  const users = changes
    .filter(({ kind }) => USER_KINDS.has(kind))
    .filter(({ action, lines }) => action === 'remove' || (action === 'update' && lines.includes('+disabled: true')))
    .map(({ name }) => escapeUnprintable(name));
  return users.length === 0 ? '' : `${formatAccountLockNotice(users)}\n`;
}

/** Counts the changes, such as `2 created, 1 removed` or `2 to create, 1 to remove`. */
export function formatCounts({ changes }: resources.ResourcePlan, isDone: boolean): string {
  return ['create', 'update', 'remove', ...OWNER_ACTIONS]
    .flatMap((action) => {
      const count = changes.filter((change) => change.action === action).length;
      return count === 0 ? [] : `${count} ${isDone ? action.replace(/e?$/, 'ed') : `to ${action}`}`;
    })
    .join(', ');
}

export function formatProblem({ path, line, message }: resources.ResourceProblem): string {
  return escapeUnprintable(path === '' ? message : `${path}:${line}: ${message}`);
}

/** Returns the plan for `--json`. */
export function describePlan(plan: resources.ResourcePlan): object {
  return {
    revision: plan.revision,
    differs: hasDifferences(plan),
    problems: plan.problems.map(({ path, line, message }) => ({ path, line, message })),
    changes: plan.changes.map(({ action, kind, name, lines }) => ({ action, kind, name, lines })),
    access: {
      changes: plan.access.map(({ subject, kind, access, conditions, users, userCount }) => ({
        subject,
        kind,
        access,
        conditions,
        users,
        userCount,
      })),
      omitted: plan.accessOmitted,
      incomplete: plan.accessIncomplete,
    },
    warnings: plan.warnings,
  };
}
