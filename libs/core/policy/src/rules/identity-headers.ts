/** Decides which apps receive the user's identity in plain headers, which any direct connection to the app can forge. */
import { formatTarget } from '@xylem/base';
import { listClosedUpstreams } from './reservations.ts';
import type { Policy } from './types.ts';

/**
 * `signed`: only the assertion. `plain`: the plain headers too, because the upstream is closed. `forgeable`: the plain
 * headers too, because `plainIdentityHeaders` asks for them on an open port.
 */
export type IdentityHeaders = 'signed' | 'plain' | 'forgeable';

/** Returns the identity headers of each app, by host name. */
export function indexIdentityHeaders(apps: Policy['apps']): ReadonlyMap<string, IdentityHeaders> {
  const closed = listClosedUpstreams(apps);
  return new Map(
    [...(apps ?? [])].map(([host, app]) => {
      if (closed.has(formatTarget(app))) return [host, 'plain'];
      return [host, app.plainIdentityHeaders ? 'forgeable' : 'signed'];
    }),
  );
}
