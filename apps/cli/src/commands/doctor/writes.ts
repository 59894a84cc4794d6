import { escapeUnprintable } from '@xylem/base';
import { listUnconfirmedRevocations } from '@xylem/status/revocations';
import type { access } from '@xylem/wire/access';
import type { Finding } from '@xylem/client/terminal/finding';

const CONSEQUENCE = 'logins, joins, renewals and revocations fail until this is fixed';

/**
 * Returns findings for write failures that the registry and root proxies report for the store, audit log, bucket and
 * backups, for a shortage of file descriptors, and for revocations that a database has not confirmed.
 */
export function findWriteFailures({ control, proxies }: access.GetStatusResponse): readonly Finding[] {
  const ofRegistry = control === undefined ? [] : describeRegistryProblems(control);
  const ofProxies = proxies.flatMap(({ proxy, problems, warnings }) =>
    [...problems, ...(warnings?.entries ?? [])].map(({ component, detail }): Finding => {
      return {
        state: ['descriptors', 'capacity', 'clock', 'membership'].includes(component) ? 'warn' : 'fail',
        what: escapeUnprintable(component),
        text: escapeUnprintable(`root proxy ${proxy?.id}: ${detail}`),
      };
    }),
  );
  const ofDatabases = listUnconfirmedRevocations(proxies).map(({ database, agent }): Finding => ({
    state: 'fail',
    what: escapeUnprintable(`database ${database}`),
    text: escapeUnprintable(
      `its server has not confirmed a revocation, so an account may still have access; for the cause, run xylem doctor on machine ${agent}`,
    ),
  }));
  return [...ofRegistry, ...ofProxies, ...ofDatabases];
}

export function describeRegistryProblems({
  registry,
  problems,
  warnings,
}: Pick<access.ControlPlane, 'registry' | 'problems' | 'warnings'>): readonly Finding[] {
  return [...problems, ...(warnings?.entries ?? [])].map(({ component, detail }): Finding => {
    const text = escapeUnprintable(`registry ${registry}: ${detail}`);
    if (['backup', 'descriptors', 'confirmation', 'membership'].includes(component))
      return { state: 'warn', what: component, text };
    if (['storage', 'rollback'].includes(component)) return { state: 'fail', what: component, text };
    return { state: 'fail', what: escapeUnprintable(component), text: `${text}; ${CONSEQUENCE}` };
  });
}
