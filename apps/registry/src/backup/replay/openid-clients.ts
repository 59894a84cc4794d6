/** Replays what happened to the OpenID clients of apps. */
import * as z from 'zod';
import {
  NO_SECRET,
  OPENID_CLIENTS_PREFIX,
  decodeOpenIdClient,
  fingerprintSecret,
} from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { ReplayEvent } from './events.ts';
import type { LoggedChange } from './logged-change.ts';
import { MISUSE_CAUSE } from './misuse-reversal.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type ClientEvent = ReplayEvent<'openid'>;

const redirectChange = z.object({ redirectUris: z.array(z.string()) });

/**
 * An event names only what it set, so a change on a rolled-back store cannot mask a lost withdrawal.
 *
 * @param events Includes the changes that were made on a rolled-back store.
 */
export function replayOpenIdClients(
  store: RestoredStore,
  events: readonly ClientEvent[],
  misused: ReadonlySet<LoggedChange>,
): void {
  for (const [host, all] of Map.groupBy(events, ({ subject }) => subject)) {
    const key = OPENID_CLIENTS_PREFIX + host;
    const client = store.get(key, decodeOpenIdClient);
    const rightful = all.filter((event) => !misused.has(event));
    const misuse = all.find((event) => misused.has(event) && event.kind === 'openid-client.put');
    const uris = rightful.flatMap(({ change }) => redirectChange.safeParse(change).data ?? []).at(-1)?.redirectUris;
    const ending = rightful.findLast(
      ({ kind, values }) =>
        kind === 'openid-client.removed' || values.isNew === true || values.fingerprint !== undefined,
    );
    const remove = (cause: string): void => {
      if (store.delete(key)) store.withdrawn.add(`OpenID client of ${host}: removed${cause}`);
    };
    const hasNoSecret =
      ending?.values.fingerprint === NO_SECRET || (ending === undefined && client?.secretHash === NO_SECRET);
    const reportLost = (what: string, wanted: readonly string[] = ['URL']): void => {
      const text = `the OpenID client of ${host} ${what}${hasNoSecret ? '' : '; give the app the secret that this command prints'}`;
      store.lost.push({ text, command: formatCommand('add', host, wanted) + (hasNoSecret ? ' --no-secret' : '') });
    };
    if (ending?.kind === 'openid-client.removed') remove('');
    else if (misuse !== undefined) {
      remove(`, ${MISUSE_CAUSE}`);
      if (rightful.length > 0 || misuse.values.isNew !== true) reportLost('can no longer be trusted', uris);
    } else if (client === undefined) {
      if (rightful.length > 0) reportLost('was added', uris);
    } else if (ending !== undefined && (ending.values.fingerprint ?? '') !== fingerprintSecret(client)) {
      // A client that a file has created has neither a secret nor a fingerprint.
      remove(', because its secret was replaced');
      reportLost(hasNoSecret ? 'gave up its secret' : 'got a new secret', uris ?? client.redirectUris);
    } else if (uris?.some((uri) => client.redirectUris.includes(uri)) === false) {
      remove(', because all its redirect addresses were replaced');
      reportLost('got new redirect addresses', uris);
    } else if (uris !== undefined) limitRedirects(store, client, uris);
  }
}

/** Keeps the addresses that the client has both in the backup and at the end of the logs. */
function limitRedirects(store: RestoredStore, client: OpenIdClientRecord, latest: readonly string[]): void {
  const { host } = client;
  const { kept = [], removed = [] } = Object.groupBy(client.redirectUris, (uri) =>
    latest.includes(uri) ? 'kept' : 'removed',
  );
  store.put(OPENID_CLIENTS_PREFIX + host, JSON.stringify({ ...client, redirectUris: kept }));
  for (const uri of removed) store.withdrawn.add(`OpenID client of ${host}: removed the redirect address ${uri}`);
  if (kept.length === latest.length) return;
  const text = `the OpenID client of ${host} got a new redirect address`;
  store.lost.push({ text, command: formatCommand('set', host, latest) });
}

function formatCommand(verb: 'add' | 'set', host: string, uris: readonly string[]): string {
  return xylem('apps', 'openid', verb, host, ...uris.flatMap((uri) => ['--redirect', uri]));
}
