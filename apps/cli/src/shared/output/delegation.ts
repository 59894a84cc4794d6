import { escapeUnprintable, formatTarget } from '@xylem/base';
import type { Delegation } from '@xylem/base';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { summarizeDelegatedTarget, formatExpiry } from '@xylem/policy';

/** Describes a delegated login, as `xylem whoami` does for its holder. */
export function formatDelegation(user: string, delegation: Delegation, json: boolean | undefined, more = {}): string {
  if (json === true) return formatJsonOutput({ user, ...toJson(delegation), ...more });
  const { id, name, untilMs, scope } = delegation;
  const targets = scope.map((target) => `  ${escapeUnprintable(summarizeDelegatedTarget(target))}\n`).join('');
  return `delegated login ${name} (${id}) of ${user}, until ${formatTime(untilMs)}:\n${targets}`;
}

export function formatTime(ms: number): string {
  return formatExpiry(ms - (ms % 1_000));
}

export function toJson({ id, name, untilMs, scope }: Delegation): object {
  const targets = scope.map(({ privileges, databases = null, ...target }) => ({
    target: formatTarget(target),
    privileges,
    databases,
  }));
  return { id, name, expiresAt: new Date(untilMs).toISOString(), targets };
}
