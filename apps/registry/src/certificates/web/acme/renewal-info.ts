/** ACME Renewal Information (RFC 9773), with which a CA asks for an early renewal, for example before a revocation. */
import { backoffMs, errorMessage } from '@xylem/base';
import { ConnectError } from '@xylem/net';
import * as z from 'zod';
import { AcmeError, fetchAcmeDirectory, parseAcmeResponse, sendAcmeRequest } from './client.ts';
import type { AcmeCertificate, AcmeRenewalInfo } from './records.ts';

interface RenewalInfoOptions {
  readonly directory: string;
  readonly signal: AbortSignal;
  readonly onProblem: (detail: string) => void;
}

const MIN_CHECK_MS = 60_000;
const DEFAULT_CHECK_MS = 6 * 3_600_000;
const MAX_CHECK_MS = 24 * 3_600_000;

const timestamp = z.string().transform(Date.parse).pipe(z.number());
const responseSchema = z.object({
  suggestedWindow: z.object({ start: timestamp, end: timestamp }).refine(({ start, end }) => start < end),
  explanationURL: z.url().max(400).optional().catch(undefined),
});

/** Asks the CA when to renew. After a failure, the result keeps the previous hint and says when to ask again. */
export async function fetchRenewalInfo(
  certificate: AcmeCertificate,
  { directory, signal, onProblem }: RenewalInfoOptions,
): Promise<AcmeRenewalInfo> {
  const { hint: previous, failures = 0 } = certificate.renewalInfo ?? {};
  try {
    const { renewalInfo: url } = await fetchAcmeDirectory(directory, signal);
    if (url === undefined) return { checkAtMs: nextCheck(MAX_CHECK_MS), failures: 0 };
    const certificateId = previous?.certificateId ?? (await import('./x509.ts')).acmeCertificateId(certificate.cert);
    const response = await sendAcmeRequest(`${url.replace(/\/$/, '')}/${certificateId}`, { signal });
    const { suggestedWindow, explanationURL: explanationUrl } = parseAcmeResponse(responseSchema, response);
    const { start: startMs, end: endMs } = suggestedWindow;
    const isUnchanged = previous?.startMs === startMs && previous.endMs === endMs;
    const renewAtMs = isUnchanged ? previous.renewAtMs : startMs + Math.floor(Math.random() * (endMs - startMs));
    const hint = { certificateId, startMs, endMs, renewAtMs, explanationUrl };
    return { hint, checkAtMs: nextCheck(response.retryAfterMs || DEFAULT_CHECK_MS), failures: 0 };
  } catch (error) {
    signal.throwIfAborted();
    onProblem(errorMessage(error));
    const delayMs = isTemporary(error)
      ? backoffMs(failures, { minMs: MIN_CHECK_MS, maxMs: DEFAULT_CHECK_MS })
      : DEFAULT_CHECK_MS;
    const retryAfterMs = error instanceof AcmeError ? error.retryAfterMs : 0;
    return { hint: previous, checkAtMs: nextCheck(Math.max(delayMs, retryAfterMs)), failures: failures + 1 };
  }
}

function nextCheck(delayMs: number): number {
  return Date.now() + Math.min(Math.max(delayMs, MIN_CHECK_MS), MAX_CHECK_MS);
}

/** Timeouts and server errors are temporary (RFC 9773, section 4.3.3). */
function isTemporary(error: unknown): boolean {
  if (error instanceof AcmeError) return error.status >= 500;
  if (error instanceof ConnectError) return error.reason === 'timeout';
  return error instanceof Error && (error.name === 'TimeoutError' || isTemporary(error.cause));
}
