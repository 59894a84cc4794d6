import { printable } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import type { Finding } from './doctor-finding.ts';

const CONSEQUENCE = 'until then logins, joins, renewals and revocations fail';

/** What the registry and the root proxies report that they cannot write: the store, audit files, scheduled backups. */
export function writeFindings({ control, proxies }: access.GetStatusResponse): readonly Finding[] {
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
