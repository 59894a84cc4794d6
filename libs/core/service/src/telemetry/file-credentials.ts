import { EVENT, METRIC } from './names.ts';
import type { Telemetry } from './telemetry.ts';

/** The shape of @xylem/api's FileCredentialEvent. */
type FileCredentialReport =
  | { readonly kind: 'reloaded'; readonly notAfterMs: number }
  | { readonly kind: 'reload-failed' | 'untrusted'; readonly detail: string };

const MS_PER_SECOND = 1_000;

/** Opens certificates from files (`tls.*`) with `open`, logs their events and exports their metrics. */
export function observeFileCredentials<Credentials extends { notAfterMs(): number }>(
  { log, metrics }: Pick<Telemetry, 'log' | 'metrics'>,
  open: (onEvent: (event: FileCredentialReport) => void) => Credentials,
): Credentials {
  const reloads = metrics.counterBy(METRIC.tlsReloads, ['reloaded', 'failed']);
  const credentials = open((event) => {
    if (event.kind !== 'untrusted') reloads.add(event.kind === 'reloaded' ? 'reloaded' : 'failed');
    if (event.kind === 'reloaded') log.info(EVENT.tlsReloaded, { notAfter: new Date(event.notAfterMs).toISOString() });
    else if (event.kind === 'untrusted') log.warn(EVENT.tlsUntrusted, { detail: event.detail });
    else log.error(EVENT.tlsReloadFailed, { detail: event.detail });
  });
  metrics.observe(METRIC.certificateExpirySeconds, () => (credentials.notAfterMs() - Date.now()) / MS_PER_SECOND);
  return credentials;
}
