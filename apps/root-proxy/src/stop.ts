import { setTimeout as delay } from 'node:timers/promises';
import { socketsDelivered } from '@xylem/connection';
import { ATTRIBUTE, EVENT, SPAN } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { ProxyConfig } from './config.ts';
import { isAgent } from './handlers/roles.ts';
import type { Parts } from './parts.ts';

/** How long the registry may take to remove our records, and the last messages to leave. */
const LEAVE_MS = 2_000;
const LOOK_MS = 200;
/** Agents whose tunnels are relayed here open others within a second. What the relayed lanes carry goes on over other lanes. */
const RELAYS_MS = 3_000;

/**
 * Leaves in order: announced first, closed last.
 *
 * 1. No new users, no new agents. 2. Connections that can go on elsewhere do. 3. The registry marks us
 * draining, agents are told and claim their replacements. 4. Connections of users whose end is here finish, until the
 * deadline. 5. GOODBYE, and our records are removed.
 */
export async function drainAndStop(
  parts: Parts,
  { id, domain, drain }: Pick<ProxyConfig, 'id' | 'domain' | 'drain'>,
  telemetry: Telemetry,
): Promise<void> {
  const { link, news, plane, dials, lanes, relays, ports, published, frontDoor, servers } = parts;
  const openConnections = dials.openConnections;
  const span = telemetry.tracing.startSpan(SPAN.drain, {
    attributes: { [ATTRIBUTE.openConnections]: openConnections },
  });
  telemetry.log.info(EVENT.drainStarted, { ...drain, tunnels: plane.size, openConnections });
  ports.public.close();
  published.close();
  frontDoor.close();
  servers.public.retire((peer) => !isAgent(peer, domain), 'the root proxy is leaving; dial another one');
  lanes.leave();
  const deadline = performance.now() + drain.deadlineMs;
  const stopped = new AbortController();
  const left = Promise.race([plane.drain(drain.spreadMs, drain.deadlineMs), noneIsLeft(id, link, stopped.signal)]);
  const relayed = withDeadline(relays.idle(), Math.min(RELAYS_MS, drain.deadlineMs)).then(() => relays.abortAll());
  const delivered = dials.idle().then(() => socketsDelivered(deadline - performance.now()));
  await withDeadline(Promise.all([left, delivered, relayed]), drain.deadlineMs);
  stopped.abort();
  const cut = dials.openConnections;
  dials.abortAll('drain-deadline', 'the root proxy stops and the time to finish is over');
  plane.stop();
  await withDeadline(Promise.all([dials.idle(), news.leave(LEAVE_MS)]), LEAVE_MS);
  telemetry.log.info(EVENT.drainFinished, { cutConnections: cut });
  span.end();
}

/** Resolves when every root proxy stops, so that agents have none to go to and are not waited for. */
async function noneIsLeft(self: string, link: Parts['link'], signal: AbortSignal): Promise<void> {
  const others = (): boolean =>
    link
      .view()
      ?.members()
      .some(({ record }) => record.id !== self && record.state === 'ready') !== false;
  while (!signal.aborted && others()) await delay(LOOK_MS, undefined, { signal }).catch(() => undefined);
}

async function withDeadline(work: Promise<unknown>, deadlineMs: number): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(resolve, deadlineMs);
  await Promise.race([work, promise]);
  clearTimeout(timer);
}
