import { setTimeout as delay } from 'node:timers/promises';
import { withDeadline } from '@xylem/net';
import { EVENT, ATTRIBUTE, SPAN } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { waitForSocketDelivery } from '@xylem/connection';
import type { ProxyConfig } from './config.ts';
import type { RegistryUpdateHandler } from './registry-updates.ts';
import { isAgent } from '@xylem/proxy/operations/callers';
import { ActivityWatch } from './routing/activity-watch.ts';
import type { ProxyServices } from './components/services.ts';
import type { TunnelCore } from './components/tunnel-core.ts';
import type { Listeners } from './components/listeners.ts';

/** Time allowed for the registry to remove this proxy's records and for final messages to be sent. */
const LEAVE_MS = 2_000;
const PEER_POLL_MS = 200;
/** Time allowed for clients that have just connected to send their request. A load balancer would not repeat it. */
const FIRST_REQUEST = { waitMs: 1_000, pollMs: 20 } as const;
/**
 * Time allowed for relays to finish. Agents replace relayed tunnels within a second, and relayed connections resume on
 * other lanes.
 */
const RELAY_DRAIN_MS = 3_000;
/** With no other root proxy ready, the time allowed for traffic. Earlier transfers and requests get longer. */
const REQUESTS_MS = 10_000;
/** The part of that time in which the last root proxy no longer accepts requests. */
const CLOSED_MS = 1_000;

/**
 * Shuts down gracefully:
 *
 * 1. Stop accepting users and agents.
 * 2. Redirect resumable connections to other root proxies.
 * 3. Announce the drain to the registry and to agents, which then move to other root proxies.
 * 4. Wait, until the deadline, for connections that terminate here.
 * 5. Send GOODBYE and remove this proxy's records from the registry.
 *
 * The last root proxy has nobody to hand over to. It does its waiting before step 1, while it still serves, and it does
 * not wait for idle connections.
 */
export async function drainAndStop(
  components: TunnelCore &
    Listeners &
    Pick<ProxyServices, 'watches'> & { readonly registryUpdates: RegistryUpdateHandler },
  { id, domain, drain }: Pick<ProxyConfig, 'id' | 'domain' | 'drain'>,
  telemetry: Telemetry,
): Promise<void> {
  const { link, registryUpdates, tunnelServer, dials, lanes, relays, ports, published, frontDoor, servers } =
    components;
  const openConnections = dials.openConnections;
  const span = telemetry.tracing.startSpan(SPAN.drain, {
    attributes: { [ATTRIBUTE.openConnections]: openConnections },
  });
  telemetry.log.info(EVENT.drainStarted, { ...drain, tunnels: tunnelServer.size, openConnections });
  const deadline = performance.now() + drain.deadlineMs;
  const stopped = new AbortController();
  const activity = new ActivityWatch(() => dials.listActivity());
  const isLast = !isPeerReady(id, link);
  const answered = frontDoor.answered();
  if (isLast) {
    const openMs = Math.max(0, drain.deadlineMs - CLOSED_MS);
    await Promise.all([
      withDeadline(answered, openMs),
      activity.quiet(REQUESTS_MS - CLOSED_MS, AbortSignal.timeout(openMs)),
    ]);
  }
  ports.public.close();
  published.close();
  const firstRequestsBy = Math.min(deadline, performance.now() + FIRST_REQUEST.waitMs);
  while (frontDoor.isAwaitingRequest && performance.now() < firstRequestsBy) await delay(FIRST_REQUEST.pollMs);
  frontDoor.close();
  servers.public.retire((peer) => !isAgent(peer, domain), 'the root proxy is draining; connect to another one');
  lanes.leave();
  components.watches.drain();
  const leftMs = (): number => Math.max(0, Math.round(deadline - performance.now()));
  const alone = waitUntilNoPeerIsReady(id, link, stopped.signal);
  // Agents that have nowhere to move need not be waited for.
  const left = Promise.race([tunnelServer.drain(drain.spreadMs, leftMs()), alone]);
  const relayed = withDeadline(relays.idle(), Math.min(RELAY_DRAIN_MS, leftMs())).then(() => relays.abortAll());
  const quiet = Promise.all([alone, answered]).then(() =>
    activity.quiet(isLast ? CLOSED_MS : REQUESTS_MS, stopped.signal),
  );
  // A client or a peer that was already connected can start a dial for as long as the agents are leaving.
  const delivered = Promise.all([left, relayed])
    .then(() => Promise.race([dials.idle(), quiet]))
    .then(() => waitForSocketDelivery(leftMs()));
  await withDeadline(delivered, leftMs());
  stopped.abort();
  const cut = dials.openConnections;
  dials.abortAll('drain-deadline', 'the root proxy is shutting down and has stopped waiting for open connections');
  tunnelServer.stop();
  await withDeadline(Promise.all([dials.idle(), registryUpdates.leave(LEAVE_MS)]), LEAVE_MS);
  telemetry.log.info(EVENT.drainFinished, { cutConnections: cut });
  span.end();
}

/** Without a view of the members, assumes that another root proxy is ready. */
function isPeerReady(self: string, link: TunnelCore['link']): boolean {
  const members = link.view()?.members();
  return members?.some(({ record }) => record.id !== self && record.state === 'ready') !== false;
}

async function waitUntilNoPeerIsReady(self: string, link: TunnelCore['link'], signal: AbortSignal): Promise<void> {
  while (!signal.aborted && isPeerReady(self, link))
    await delay(PEER_POLL_MS, undefined, { signal }).catch(() => undefined);
}
