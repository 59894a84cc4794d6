/** Presents the root cluster's problems to the caller of `xylem doctor` or `xylem status`. */
import { escapeUnprintable } from '@xylem/base';
import type { Finding } from '@xylem/client/terminal/finding';
import { checkRegistryHealth, checkRootProxyHealth } from '@xylem/status/problems';
import type { Finding as CheckResult } from '@xylem/status/problems';
import type { access } from '@xylem/wire/access';

/** The problems whose remedies suit every user. A wrong clock may be that of the user's own machine. */
const REMEDIES_FOR_USERS: ReadonlySet<string> = new Set(['clock-wrong', 'clock-drift', 'no-sites']);

/** Reports whether the caller is an administrator or auditor. Only they receive the retention settings. */
export function mayAudit({ proxies }: access.GetStatusResponse): boolean {
  return proxies.some(({ retention }) => retention !== undefined);
}

/** Returns the problems that the services report about themselves. */
export function findWriteFailures(status: access.GetStatusResponse): readonly Finding[] {
  const { control, proxies } = status;
  return presentToCaller([...(control ? checkRegistryHealth(control) : []), ...checkRootProxyHealth(proxies)], status);
}

/** If the caller of `status` is an ordinary user, replaces the remedies that only an administrator can apply. */
export function presentToCaller(results: readonly CheckResult[], status: access.GetStatusResponse): readonly Finding[] {
  if (mayAudit(status)) return results.map(toPrintable);
  return results.map((result) =>
    result.problem === undefined || REMEDIES_FOR_USERS.has(result.problem)
      ? toPrintable(result)
      : toPrintable({ ...result, text: `${result.diagnosis}; ask an administrator` }),
  );
}

export function toPrintable({ state, what, text, problem }: CheckResult): Finding {
  return { state, what: escapeUnprintable(what), text: escapeUnprintable(text), ...(problem && { problem }) };
}
