import { setTimeout as sleep } from 'node:timers/promises';
import type { Registry } from '@xylem/client/admin/admin-client';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { checkDns } from './checks.ts';

const CERTIFICATE_WAIT_MS = 45_000;
const POLL_MS = 1_000;

/**
 * Fetches an app. If its ACME order has failed and its DNS record is correct now, repeats the order and waits for it.
 *
 * @param mayWait Whether to also wait for an order that this function has not started.
 */
export async function awaitCertificate(
  { channel, deadlineMs }: Registry,
  host: string,
  mayWait: boolean,
): Promise<admin.GetAppResponse> {
  const fetchApp = (): Promise<admin.GetAppResponse> => channel.unary(AdminService.getApp, { host }, deadlineMs);
  let response = await fetchApp();
  const isPending = (): boolean => response.app?.certificateState === 'pending';
  // Only a few attempts are allowed, so none is spent while DNS is wrong.
  const mayRetry = response.app?.certificateState === 'failed' && (await checkDns(host, response.root)).state === 'ok';
  // An auditor may not retry. The app then shows the time of the next attempt.
  const retry = mayRetry
    ? await channel.unary(AdminService.retryAppCertificate, { host }, deadlineMs).catch(() => undefined)
    : undefined;
  if (retry?.isRetrying !== true && !(mayWait && isPending())) return response;
  const deadline = performance.now() + CERTIFICATE_WAIT_MS;
  do {
    await sleep(POLL_MS);
    response = await fetchApp();
  } while (isPending() && performance.now() < deadline);
  return response;
}
