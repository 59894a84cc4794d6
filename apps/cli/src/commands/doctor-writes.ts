import { printable } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import type { Finding } from './doctor-finding.ts';

const CONSEQUENCE = 'until then logins, joins, renewals and revocations fail';

/** Returns findings for the write failures that the registry and root proxies report: store, audit log and backups. */
export function findWriteFailures({ control, proxies }: access.GetStatusResponse): readonly Finding[] {
  const registry = `registry ${printable(control?.registry ?? '')}`;
  const ofRegistry = (control?.problems ?? []).map(({ component, detail }): Finding => {
    const text = `${registry}: ${printable(detail)}`;
    if (component === 'backup') return { state: 'warn', what: 'backup', text };
    return { state: 'fail', what: printable(component), text: `${text}; ${CONSEQUENCE}` };
  });
  const ofProxies = proxies.flatMap(({ proxy, problems }) =>
    problems.map(({ component, detail }): Finding => {
      return { state: 'fail', what: printable(component), text: printable(`root proxy ${proxy?.id}: ${detail}`) };
    }),
  );
  return [...ofRegistry, ...ofProxies];
}
