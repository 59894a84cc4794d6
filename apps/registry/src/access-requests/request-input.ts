/** Validates a new access request against the policy. Every function throws a RegistryRequestError. */
import { randomBytes } from 'node:crypto';
import { parseDuration, parseTarget } from '@xylem/base';
import {
  buildApprovedRule,
  evaluatePolicy,
  evaluatePolicyForAnyPort,
  findRequestableRules,
  formatAccessDuration,
  inferHostKind,
} from '@xylem/policy';
import type { Policy, PolicyQuery, RequestableRule } from '@xylem/policy';
import type { AccessCommand } from '@xylem/api';
import type { AccessRequestRecord } from './access-request-record.ts';
import { RegistryRequestError } from '../errors.ts';
import { formatRequestTarget } from './request-view.ts';
import type { RequestContext } from '../policy/temporary-rules.ts';

export type NewRequestInput = Extract<AccessCommand, { action: 'request' }>;

/** How long a request waits for a decision. */
const PENDING_MS = 24 * 3_600_000;
const MAX_TEXT_LENGTH = 500;
/**
 * Matches control and bidirectional override characters, which could be used to disguise how a request is displayed.
 */
const UNSAFE_CHARACTERS = /[\p{Cc}\p{Cs}\u202a-\u202e\u2066-\u2069]/u;

/** Validates a reason or comment and returns it as a single line. */
export function readRequestText(text: string, what: 'reason' | 'comment'): string {
  const line = text.replaceAll(/\s+/g, ' ').trim();
  if (line.length > MAX_TEXT_LENGTH)
    throw new RegistryRequestError('invalid', `the ${what} is longer than ${MAX_TEXT_LENGTH} characters; shorten it`);
  if (UNSAFE_CHARACTERS.test(line))
    throw new RegistryRequestError('invalid', `the ${what} contains control characters; remove them`);
  return line;
}

export function buildRequestRecord(input: NewRequestInput, user: string, context: RequestContext): AccessRequestRecord {
  const { policy, groups, nowMs } = context;
  const parsed = parseTarget(input.target, 'optional');
  if (!parsed.ok) throw new RegistryRequestError('invalid', 'invalid target; write <node>.<site>[:port]');
  const durationMs = parseDuration(input.duration) ?? 0;
  if (durationMs < 1_000) throw new RegistryRequestError('invalid', 'invalid duration; write for example 30m or 2h');
  const reason = readRequestText(input.reason, 'reason');
  if (reason === '') throw new RegistryRequestError('invalid', 'the reason is empty; say why you need access');
  const { leaf, node, port } = parsed.target;
  const query = inferHostKind(policy, { user, groups: groups.get(user) ?? [], leaf, node, port, nowMs });
  const rule = selectRule(policy, query, durationMs, input.rule);
  const id = randomBytes(5).toString('hex');
  const times = { durationMs, requestedAtMs: nowMs, untilMs: nowMs + PENDING_MS };
  const record = { id, status: 'pending', user, leaf, node, port, rule: rule.name, reason, ...times } as const;
  const denies = policy.rules.filter(({ effect }) => effect === 'deny');
  const ifApproved = { ...policy, rules: [...denies, buildApprovedRule(rule, record)] };
  const decision = port === 0 ? evaluatePolicyForAnyPort(ifApproved, query) : evaluatePolicy(ifApproved, query);
  if (decision.allowed) return record;
  const denier = decision.rule === undefined ? 'a deny rule' : `rule ${decision.rule}`;
  throw new RegistryRequestError('denied', `${denier} denies ${formatRequestTarget(query)}, even with an approval`);
}

function selectRule(policy: Policy, query: PolicyQuery, durationMs: number, name: string | undefined): RequestableRule {
  const target = formatRequestTarget(query);
  const rules = findRequestableRules(policy, query).filter((rule) => name === undefined || rule.name === name);
  if (rules.length === 0) {
    const which = name === undefined ? 'no rule of the policy' : 'no rule of that name';
    throw new RegistryRequestError('denied', `${which} lets you request ${target}; ask an administrator`);
  }
  const fitting = rules.find(({ requestable }) => durationMs <= requestable.maxDurationMs);
  if (fitting !== undefined) return fitting;
  const longest = formatAccessDuration(Math.max(...rules.map(({ requestable }) => requestable.maxDurationMs)));
  const asked = formatAccessDuration(durationMs);
  throw new RegistryRequestError(
    'denied',
    `cannot request ${target} for ${asked}: the policy allows at most ${longest}`,
  );
}
