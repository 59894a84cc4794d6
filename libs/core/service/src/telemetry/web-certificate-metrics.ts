import type { Metrics } from './metrics.ts';
import { METRIC } from './names.ts';

/**
 * Registers the expiry metrics of the TLS certificate that is served to browsers. The metrics have no series while
 * `read` returns undefined.
 */
export function observeWebCertificate(
  metrics: Metrics,
  read: () => { readonly notBeforeMs: number; readonly notAfterMs: number } | undefined,
): void {
  metrics.observe(METRIC.webCertificateExpirySeconds, () => {
    const validity = read();
    return validity === undefined ? [] : (validity.notAfterMs - Date.now()) / 1_000;
  });
  metrics.observe(METRIC.webCertificateLifetimeSeconds, () => {
    const validity = read();
    return validity === undefined ? [] : (validity.notAfterMs - validity.notBeforeMs) / 1_000;
  });
}
