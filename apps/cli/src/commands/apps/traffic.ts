import { errorMessage } from '@xylem/base';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { describeAppTraffic } from '@xylem/status/app-traffic';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';

export interface RecentTraffic {
  /** Absent if the app had no requests, or if they are unknown. */
  readonly counts?: access.AppTraffic | undefined;
  /** Why requests may be missing. */
  readonly omission?: string | undefined;
  readonly isUnknown?: true;
}

/** Never rejects, because the rest of an app's description does not depend on a root proxy. */
export async function fetchTraffic(app: string, login: ClientConfig | undefined): Promise<RecentTraffic> {
  if (login === undefined)
    return { isUnknown: true, omission: 'the local administrator cannot ask root proxies; see Apps in the web UI' };
  return withRootProxy(login, (root) => root.unary(AccessService.getAppTraffic, { app }, login.timeoutMs)).then(
    ({ apps: [counts], omission }) => ({ counts, omission }),
    (error: unknown) => ({ isUnknown: true, omission: explainFailure(error) }),
  );
}

export function explainFailure(error: unknown): string {
  const isOutdated = error instanceof Error && isUnimplemented(error.cause);
  return isOutdated ? 'the root proxy counts no requests until it is upgraded' : errorMessage(error);
}

export function describeTraffic({ counts, omission, isUnknown }: RecentTraffic): string {
  const figures = isUnknown ? 'unknown' : describeAppTraffic(counts).join('; ');
  return `last 15 minutes: ${figures}${omission === undefined ? '' : ` (${omission})`}`;
}
