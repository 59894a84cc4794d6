/** Encodes the audit events that an agent reports to a root proxy, and validates them at the root proxy. */
import { isUserName, parseJson, parseTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { tunnel } from '@xylem/wire';
import * as z from 'zod';
import { MAX_DETAILS, truncateDetails, truncateText } from './line.ts';
import type { AuditEntry, AuditKind } from './types.ts';

/**
 * The event kinds that agents report. A user can cause any number of `frequent` events, so they are not allowed to fill
 * an agent's queue. The subject must be a node of the agent's site: `node.site`, `node.site:port` or
 * `account@node.site`.
 */
export const AGENT_EVENT_KINDS: Readonly<Partial<Record<AuditKind, 'frequent' | 'rare'>>> = {
  'account.created': 'rare',
  'account.locked': 'rare',
  'account.unlocked': 'rare',
  'account.kept': 'rare',
  'database.account-created': 'rare',
  'database.account-disabled': 'rare',
  'database.login': 'frequent',
  'database.session-ended': 'frequent',
  'kubernetes.request': 'frequent',
  'recording.started': 'frequent',
  'user.ssh-forward': 'frequent',
  'user.ssh-refused': 'frequent',
};

export const MAX_AGENT_EVENTS_PER_CALL = 100;

/** The agent that made a call, according to its certificate. */
export interface ReportingAgent {
  readonly leaf: string;
  readonly agent: string;
}

/** Details that only the root proxy sets. */
const STAMPED_DETAILS: ReadonlySet<string> = new Set(['reportedBy', 'eventId', 'occurredAt', 'labels']);
const MAX_DETAILS_CHARACTERS = 65_536;
const EVENT_ID = /^[\w-]{1,64}$/;
const SUBJECT = /^(?:[\x21-\x7e]+@)?([^@]+)$/;
/** The end of the year 9999, after which a time cannot be written as RFC 3339. */
const LATEST_MS = 253_402_300_799_000n;

const outcomeSchema = z.enum(['done', 'allowed', 'denied', 'failed']);
const detailsSchema = z.record(z.string().regex(/^[a-z]\w{0,31}$/), z.union([z.string(), z.number(), z.boolean()]));

/** Encodes an entry, with the same limits as a line of an audit file. */
export function encodeAgentEvent(id: string, atMs: number, entry: AuditEntry): tunnel.AgentAuditEvent {
  const { kind, actor, subject, outcome, details = {} } = entry;
  return {
    id,
    atMs: BigInt(atMs),
    kind,
    actor: truncateText(actor),
    subject: truncateText(subject),
    outcome,
    details: JSON.stringify(truncateDetails(details)),
  };
}

/**
 * Returns the entry that a root proxy writes for an agent's event. An invalid or forbidden event is logged as
 * `agent.events-lost`, so that it neither vanishes nor blocks the agent's queue.
 *
 * @param describeNode Returns the root proxy's own audit details for a node.
 */
export function acceptAgentEvent(
  event: tunnel.AgentAuditEvent,
  { leaf, agent }: ReportingAgent,
  describeNode: (node: Target, hostNodes: string) => Readonly<Record<string, string>>,
): AuditEntry {
  const identity = `leaf/${leaf}/agent/${agent}`;
  const stamp = {
    reportedBy: `${leaf}/${agent}`,
    eventId: EVENT_ID.test(event.id) ? event.id : '',
    occurredAt: new Date(Number(event.atMs > LATEST_MS ? LATEST_MS : event.atMs)).toISOString(),
  };
  const gap = (details: AuditEntry['details']): AuditEntry => ({
    kind: 'agent.events-lost',
    actor: identity,
    subject: leaf,
    outcome: 'failed',
    details: { ...stamp, ...details },
  });
  const refuse = (cause: string): AuditEntry => gap({ events: 1, cause, refusedKind: event.kind });
  const details = readDetails(event.details);
  const outcome = outcomeSchema.safeParse(event.outcome).data;
  if (details === undefined || outcome === undefined || stamp.eventId === '') return refuse('the event is malformed');
  const { kind, actor, subject } = event;
  if (kind === 'agent.events-lost') return gap(details);
  if (!isAgentEventKind(kind)) return refuse('this root proxy does not accept that kind of event from an agent');
  const node = parseTarget(SUBJECT.exec(subject)?.[1] ?? '');
  if (!node.ok || node.target.leaf !== leaf || subject !== truncateText(subject))
    return refuse(`the event is not about a node of site ${leaf}`);
  const isUser = actor.startsWith('user/') && isUserName(actor.slice('user/'.length));
  return {
    kind,
    actor: isUser ? actor : identity,
    subject,
    outcome,
    details: { ...stamp, ...describeNode(node.target, String(details['hostNodes'] ?? '')), ...details },
  };
}

function isAgentEventKind(kind: string): kind is AuditKind {
  return Object.hasOwn(AGENT_EVENT_KINDS, kind);
}

function readDetails(text: string): AuditEntry['details'] {
  const details = text.length > MAX_DETAILS_CHARACTERS ? undefined : detailsSchema.safeParse(parseJson(text)).data;
  const own = Object.entries(details ?? {}).filter(([key]) => !STAMPED_DETAILS.has(key));
  return details && Object.fromEntries(own.slice(0, MAX_DETAILS));
}
