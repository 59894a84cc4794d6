import { escapeUnprintable } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import type { Finding } from './finding.ts';

const CONSEQUENCE = 'logins, joins, renewals and revocations fail until this is fixed';

/**
 * Returns findings for write failures that the registry and root proxies report for the store, audit log, bucket and
 * backups, and for a shortage of file descriptors.
 */
export function findWriteFailures({ control, proxies }: access.GetStatusResponse): readonly Finding[] {
  const registry = `registry ${escapeUnprintable(control?.registry ?? '')}`;
  const ofRegistry = (control?.problems ?? []).map(({ component, detail }): Finding => {
    const text = `${registry}: ${escapeUnprintable(detail)}`;
    if (component === 'backup' || component === 'descriptors') return { state: 'warn', what: component, text };
    if (component === 'storage') return { state: 'fail', what: 'storage', text };
    return { state: 'fail', what: escapeUnprintable(component), text: `${text}; ${CONSEQUENCE}` };
  });
  const ofProxies = proxies.flatMap(({ proxy, problems }) =>
    problems.map(({ component, detail }): Finding => {
      return {
        state: component === 'descriptors' ? 'warn' : 'fail',
        what: escapeUnprintable(component),
        text: escapeUnprintable(`root proxy ${proxy?.id}: ${detail}`),
      };
    }),
  );
  return [...ofRegistry, ...ofProxies];
}
