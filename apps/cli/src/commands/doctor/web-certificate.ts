import { escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import type { Finding } from '@xylem/client/terminal/finding';

const DAY_MS = 86_400_000;
/**
 * The thresholds of the XylemWebCertificateExpiring alert. A warning requires both thresholds to be reached, so that
 * healthy short-lived certificates do not trigger one.
 */
const WARNING_MS = 14 * DAY_MS;
const WARNING_FRACTION = 1 / 6;

/**
 * Returns findings for the certificate that browsers see: the time left and each failing ACME name.
 *
 * @param proxy The root proxy that has the certificate in `web.cert`, or undefined for the ACME certificate.
 */
export function checkWebCertificate(
  status: access.WebCertificateStatus | undefined,
  now: number,
  proxy?: string,
): readonly Finding[] {
  if (status === undefined) return [];
  const what = proxy === undefined ? 'web certificate' : `web certificate of ${escapeUnprintable(proxy)}`;
  const remedy =
    proxy === undefined ? "see page_certificate.failed in the registry's log" : 'replace web.cert and web.key';
  const failures = status.failures.map(({ name, detail, retryAtMs }): Finding => {
    const waitMs = Number(retryAtMs) - now;
    const retry = waitMs > 0 ? `next attempt in ${formatApproximateDuration(waitMs)}` : 'the next attempt is due';
    const text = escapeUnprintable(`${name === '' ? 'the ACME order' : name} failed: ${detail}; ${retry}`);
    return { state: 'warn', what, text };
  });
  return [{ what, ...checkExpiry(status, now, remedy) }, ...failures];
}

function checkExpiry(status: access.WebCertificateStatus, now: number, remedy: string): Omit<Finding, 'what'> {
  const [from, to] = [Number(status.notBeforeMs), Number(status.notAfterMs)];
  if (to === 0) return { state: 'warn', text: `not issued yet, so browsers show a warning; ${remedy}` };
  const leftMs = to - now;
  if (leftMs <= 0) return { state: 'fail', text: `expired ${formatApproximateDuration(-leftMs)} ago; ${remedy}` };
  const left = leftMs < 2 * DAY_MS ? formatApproximateDuration(leftMs) : `${Math.floor(leftMs / DAY_MS)} days`;
  const text = `${left} left, until ${new Date(to).toISOString()}`;
  const isExpiring = leftMs < Math.min(WARNING_MS, (to - from) * WARNING_FRACTION);
  return isExpiring ? { state: 'warn', text: `${text}; ${remedy}` } : { state: 'ok', text };
}
