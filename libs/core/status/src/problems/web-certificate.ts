import { listFirst } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { formatApproximateDuration } from '../format.ts';
import { found, passed } from './finding.ts';
import type { Finding } from './finding.ts';

const DAY_MS = 86_400_000;
/**
 * The thresholds of the XylemWebCertificateExpiring alert. A warning requires both thresholds to be reached, so that
 * healthy short-lived certificates do not trigger one.
 */
export const EXPIRY_WARNING_MS = 14 * DAY_MS;
const WARNING_FRACTION = 1 / 6;
const MAX_NAMED = 10;

/** Returns how long before its expiry a certificate is reported. */
export function findWarningMs(lifetimeMs: number): number {
  return Math.min(EXPIRY_WARNING_MS, lifetimeMs * WARNING_FRACTION);
}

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
  const what = proxy === undefined ? 'web certificate' : `web certificate of ${proxy}`;
  const remedy = proxy === undefined ? undefined : 'replace web.cert and web.key';
  const failures = status.failures.map(({ name, detail, retryAtMs }) => {
    const waitMs = Number(retryAtMs) - now;
    const retry = waitMs > 0 ? `next attempt in ${formatApproximateDuration(waitMs)}` : 'the next attempt is due';
    const subject = name || 'the ACME order';
    return found('acme-failed', { what, cause: `${subject} failed: ${detail}; ${retry}`, subjects: [subject] });
  });
  return [checkExpiry(status, now, what, remedy), ...failures];
}

function checkExpiry(status: access.WebCertificateStatus, now: number, what: string, remedy?: string): Finding {
  const scope = status.coveredNames === undefined ? '' : `; it serves only ${describeNames(status.coveredNames)}`;
  const [from, to] = [Number(status.notBeforeMs), Number(status.notAfterMs)];
  if (to === 0) return found('web-certificate-due', { what, cause: 'not issued yet, so browsers show a warning' });
  const leftMs = to - now;
  if (leftMs <= 0)
    return found('web-certificate-expired', {
      what,
      cause: `expired ${formatApproximateDuration(-leftMs)} ago${scope}`,
      remedy,
    });
  const left = leftMs < 2 * DAY_MS ? formatApproximateDuration(leftMs) : `${Math.floor(leftMs / DAY_MS)} days`;
  const text = `${left} left, until ${new Date(to).toISOString()}${scope}`;
  const isExpiring = leftMs < findWarningMs(to - from);
  return isExpiring ? found('web-certificate-due', { what, cause: text, remedy }) : passed(what, text);
}

function describeNames(names: string): string {
  return names === '' ? 'its DNS names, and has none' : listFirst(names.split(' '), MAX_NAMED);
}
