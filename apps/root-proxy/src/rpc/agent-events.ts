import { status } from '@grpc/grpc-js';
import { acceptAgentEvent, MAX_AGENT_EVENTS_PER_CALL } from '@xylem/audit';
import type { AuditEntry, AuditLog } from '@xylem/audit';
import { RateQuota } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { Target } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { TunnelService } from '@xylem/wire';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { now } from '@xylem/proxy/clock';
import { describeLabels } from '@xylem/proxy/routing/dial-details';
import { operation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

export interface AgentEventServices {
  readonly audit: Pick<AuditLog, 'commit'>;
  readonly authorizer: Pick<DialAuthorizer, 'labels'>;
  readonly agentEvents: AgentEventQuota;
}

/** Rate limit on a site's audit events, so that one site cannot quickly rotate other events out of the audit files. */
const EVENTS_OF_A_SITE = { perSecond: 20, burst: 2_000 } as const;
/** An event is charged one rate limit permit for each block of this many characters. */
const EVENT_CHARACTERS = 1_024;
const MAX_SITES = 20_000;
/**
 * Extra audit events that a site may report per user connection: a database connection reports its login, recording and
 * end. An agent cannot inflate this allowance, because only users open connections.
 */
const EARNED_EVENTS = { perConnection: 3, max: 10_000 } as const;

/** Limits each site's audit events to a fixed rate, plus an allowance for each user connection to the site. */
class AgentEventQuota {
  readonly #rate = new RateQuota(EVENTS_OF_A_SITE, MAX_SITES);
  readonly #earned = new BoundedMap<string, number>(MAX_SITES);

  noteConnection(leaf: string): void {
    this.#earned.set(leaf, Math.min(EARNED_EVENTS.max, (this.#earned.get(leaf) ?? 0) + EARNED_EVENTS.perConnection));
  }

  take(leaf: string, maxWaitMs = 0): ReturnType<RateQuota['take']> {
    const earned = this.#earned.get(leaf) ?? 0;
    if (earned === 0) return this.#rate.take(leaf, now(), maxWaitMs);
    this.#earned.set(leaf, earned - 1);
    return { kind: 'granted', waitMs: 0 };
  }
}

export function createAgentEventQuota(): AgentEventQuota {
  return new AgentEventQuota();
}

/** Adds events of the agent's own site to this root proxy's audit log. */
export const STORE_AUDIT_EVENTS: Operation<AgentEventServices> = operation(TunnelService.storeAuditEvents, {
  caller: 'agent',
  handle: async ({ events }, { audit, authorizer, agentEvents: quota, caller }) => {
    const describeNode = (node: Target, hostNodes: string): Readonly<Record<string, string>> =>
      describeLabels(authorizer.labels, node, hostNodes);
    const entries: AuditEntry[] = [];
    let retryAfterMs = 0;
    for (const event of events.slice(0, MAX_AGENT_EVENTS_PER_CALL)) {
      const permit = quota.take(caller.leaf);
      if (permit.kind === 'refused') {
        ({ retryAfterMs } = permit);
        break;
      }
      const entry = acceptAgentEvent(event, caller, describeNode);
      // Charge extra permits for a large event. The event is accepted regardless, but the debt delays the site's next
      // events.
      for (let left = measure(entry); left > EVENT_CHARACTERS; left -= EVENT_CHARACTERS)
        quota.take(caller.leaf, Infinity);
      entries.push(entry);
    }
    await Promise.all(entries.map((entry) => audit.commit(entry))).catch(() => {
      throw new StatusError(status.UNAVAILABLE, 'the root proxy cannot write its audit file');
    });
    return { accepted: entries.length, retryAfterMs };
  },
});

/** Returns an upper bound of the entry's length in the audit file, which escapes everything but ASCII. */
function measure(entry: AuditEntry): number {
  return JSON.stringify(entry).replace(/[^\x20-\x7e]/g, '\\u0000').length;
}
