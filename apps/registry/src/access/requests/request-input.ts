/** Validates a new access request against the policy. Every function throws a RegistryRequestError. */
import { randomBytes } from 'node:crypto';
import { MAX_REQUEST_TARGETS } from '@xylem/api';
import type { AccessCommand } from '@xylem/api';
import { escapeUnprintable, parseDuration, parseTargetOrApp, suggest } from '@xylem/base';
import type { Target } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import {
  findRequestableRules,
  formatAccessDuration,
  formatSubject,
  listRequestableRules,
  resolveAppKey,
  toAppHost,
} from '@xylem/policy';
import type { PolicyQuery, RequestableRule } from '@xylem/policy';
import {
  LabelError,
  formatLabelSelector,
  getNodeLabels,
  matchesLabelSelector,
  parseLabelSelector,
} from '@xylem/policy/labels';
import type { LabelSelector } from '@xylem/policy/labels';
import { listApprovals } from '../policy/temporary-rules.ts';
import type { RequestContext } from '../policy/temporary-rules.ts';
import { getOriginalId, listRequestParts } from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord, StoredRequestPart } from '../../store/records/access-request-record.ts';
import {
  decideIfApproved,
  describeCoverage,
  findRulesForNamedNode,
  listDistinct,
  listNamedQueries,
  listOfferedNodes,
} from './request-coverage.ts';
import type { ListAgents } from './request-coverage.ts';
import { formatRequestScope, formatRequestTarget } from './request-view.ts';

export type NewRequestInput = Extract<AccessCommand, { action: 'request' }>;
export type ExtensionInput = Extract<AccessCommand, { action: 'extend' }>;

type Requester = Pick<PolicyQuery, 'user' | 'groups' | 'nowMs'>;

/** A node, and the rules under which it can be requested for the desired duration. */
interface Candidate {
  readonly target: Target;
  readonly rules: readonly RequestableRule[];
}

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

/**
 * Returns one request for each set of approvers that the input needs, so that nobody decides on access that is not
 * theirs to grant.
 */
export function buildRequestRecords(
  input: NewRequestInput,
  user: string,
  context: RequestContext,
  listAgents: ListAgents,
): readonly AccessRequestRecord[] {
  const { policy, groups, nowMs } = context;
  const terms = readTerms(input, user, nowMs);
  const requester = { user, groups: groups.get(user) ?? [], nowMs };
  const rules = listRequestableRules(policy, requester);
  const approversOf = ({ rule }: StoredRequestPart): string =>
    listDistinct(rules.find(({ name }) => name === rule)?.requestable.approvers.map(formatSubject) ?? []).join('\n');
  const parts = readParts(input, terms.durationMs, requester, context, listAgents);
  const records = [...Map.groupBy(parts, approversOf).values()].map((own): AccessRequestRecord => ({
    ...terms,
    id: createRequestId(),
    parts: own,
  }));
  for (const record of records) checkNotDenied(record, requester, context);
  if (input.labels === undefined) return records;
  const covering = records.filter((record) => {
    const approved = listApprovals(record, context).flatMap((approval) => approval.rules);
    return describeCoverage(record, approved, context, listAgents).nodeCount > 0;
  });
  if (covering.length > 0) return covering;
  const labels = formatLabelSelector(readLabels(input.labels));
  // Root proxies report their agents with a delay, so a new node may not be known yet.
  const remedy = 'if the machine has just joined, try again shortly; otherwise, run: xylem ls --requestable';
  throw new RegistryRequestError('denied', `you cannot request any node with ${labels}; ${remedy}`);
}

/**
 * Returns a request that extends approved access. It has the same scope as the original, and needs its own approval.
 */
export function buildExtensionRecord(
  input: ExtensionInput,
  extended: AccessRequestRecord,
  context: RequestContext,
): AccessRequestRecord {
  const { duration = `${Math.floor(extended.durationMs / 1_000)}s`, reason = extended.reason } = input;
  const terms = readTerms({ duration, reason }, extended.user, context.nowMs);
  const rules = listApprovals(extended, context).map(({ source }) => source);
  const scope = formatRequestScope(extended);
  if (rules.length === 0) throw new RegistryRequestError('denied', `the policy no longer lets you request ${scope}`);
  for (const rule of rules) selectFitting([rule], terms.durationMs, scope);
  return { ...terms, id: createRequestId(), parts: [...listRequestParts(extended)], extends: getOriginalId(extended) };
}

function createRequestId(): string {
  return randomBytes(5).toString('hex');
}

function readTerms(
  input: Pick<NewRequestInput, 'duration' | 'reason'>,
  user: string,
  nowMs: number,
): Pick<AccessRequestRecord, 'status' | 'user' | 'reason' | 'durationMs' | 'requestedAtMs' | 'untilMs'> {
  const durationMs = parseDuration(input.duration) ?? 0;
  if (durationMs < 1_000) throw new RegistryRequestError('invalid', 'invalid duration; use a value such as 30m or 2h');
  const reason = readRequestText(input.reason, 'reason');
  if (reason === '') throw new RegistryRequestError('invalid', 'the reason is empty; say why you need access');
  return { status: 'pending', user, reason, durationMs, requestedAtMs: nowMs, untilMs: nowMs + PENDING_MS };
}

function readParts(
  input: NewRequestInput,
  durationMs: number,
  requester: Requester,
  { policy }: RequestContext,
  listAgents: ListAgents,
): readonly StoredRequestPart[] {
  const texts = [input.target ?? [], input.targets ?? []].flat();
  if ([texts.length > 0, input.labels !== undefined, input.wholeRule === true].filter(Boolean).length !== 1)
    throw new RegistryRequestError('invalid', 'specify exactly one of: nodes, labels, or a whole rule');
  const isChosen = ({ name }: RequestableRule): boolean => input.rule === undefined || name === input.rule;
  const noRule = (what: string): RegistryRequestError => {
    const which = input.rule === undefined ? 'no rule of the policy' : 'no rule of that name';
    return new RegistryRequestError(
      'denied',
      `${which} lets you request ${what}`,
      suggest(
        'see-nodes',
        '',
        'ask an administrator, or, to check the spelling,',
        'check the spelling with xylem ls, or ask an administrator',
      ),
    );
  };
  if (input.wholeRule === true) {
    if (input.rule === undefined) throw new RegistryRequestError('invalid', 'specify the name of the rule to request');
    const rules = listRequestableRules(policy, requester).filter(isChosen);
    if (rules.length === 0) throw noRule('access');
    return selectFitting(rules, durationMs, `rule ${input.rule}`).map(({ name }) => ({ rule: name }));
  }
  if (input.labels === undefined) {
    const targets = readTargets(texts);
    const sites = new Set(targets.flatMap((target) => [target.leaf, policy.apps?.get(toAppHost(target) ?? '')?.leaf]));
    const offered = listOfferedNodes(listAgents, (leaf) => sites.has(leaf));
    const candidates = targets.map((target) => {
      const rules = findRulesForNamedNode(policy, { ...requester, ...target }, offered).filter(isChosen);
      const upstream = rules.length === 0 ? policy.apps?.get(toAppHost(target) ?? '') : undefined;
      if (
        upstream !== undefined &&
        findRulesForNamedNode(policy, { ...requester, ...upstream }, offered).some(isChosen)
      )
        throw new RegistryRequestError(
          'denied',
          `you can request only this app's whole port, ${formatRequestTarget(upstream)}`,
        );
      const key = rules.length === 0 ? resolveAppKey(policy.apps, toAppHost(target) ?? '') : undefined;
      const [whole] = key === undefined ? [] : readTargets([key]);
      if (whole && findRulesForNamedNode(policy, { ...requester, ...whole }, offered).some(isChosen))
        throw new RegistryRequestError('denied', `you can request only the whole wildcard app, '${key}'`);
      if (rules.length === 0) throw noRule(formatRequestTarget(target));
      return { target, rules: selectFitting(rules, durationMs, formatRequestTarget(target)) };
    });
    return [...assignRules(candidates)].map(([rule, own]) => ({ rule, targets: own.map(({ target }) => target) }));
  }
  const labels = readLabels(input.labels);
  const matches = (leaf: string, node: string): boolean =>
    matchesLabelSelector(labels, getNodeLabels(policy.siteLabels?.get(leaf), node));
  const mayMatch = (leaf: string): boolean =>
    ['', ...(policy.siteLabels?.get(leaf)?.nodes.keys() ?? [])].some((node) => matches(leaf, node));
  const candidates = listOfferedNodes(listAgents, mayMatch)
    .filter(({ leaf, node }) => matches(leaf, node))
    .flatMap((target) => {
      const rules = findRequestableRules(policy, { ...requester, ...target, isListedNode: true }).filter(isChosen);
      return rules.length === 0 ? [] : { target, rules: selectFitting(rules, durationMs, formatRequestTarget(target)) };
    });
  return [...assignRules(candidates).keys()].map((rule) => ({ rule, labels }));
}

/** Returns the targets sorted and without duplicates, so that a repeated request is recognized. */
function readTargets(texts: readonly string[]): readonly Target[] {
  const targets = new Map<string, Target>();
  for (const text of texts) {
    const parsed = parseTargetOrApp(text);
    if (!parsed.ok) {
      const quoted = escapeUnprintable(JSON.stringify(text));
      throw new RegistryRequestError('invalid', `invalid target ${quoted}; write <node>.<site>[:port]`);
    }
    const { leaf, node, port } = parsed.target;
    targets.set(formatRequestTarget(parsed.target), { leaf, node, port });
  }
  if (targets.size > MAX_REQUEST_TARGETS) {
    const problem = `a request can name at most ${MAX_REQUEST_TARGETS} nodes`;
    throw new RegistryRequestError('invalid', `${problem}; request labels or a rule instead`);
  }
  return [...targets].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, target]) => target);
}

function readLabels(texts: readonly string[]): LabelSelector {
  try {
    const labels = parseLabelSelector(texts.length === 0 ? [''] : texts);
    if (labels.some(({ isNegated }) => isNegated === true))
      throw new LabelError('a request cannot exclude labels with !=; list the values that you need, as in env=a|b');
    if (formatLabelSelector(labels).length > MAX_TEXT_LENGTH)
      throw new LabelError(`the labels are longer than ${MAX_TEXT_LENGTH} characters; use fewer`);
    return labels;
  } catch (error) {
    throw error instanceof LabelError ? new RegistryRequestError('invalid', error.message) : error;
  }
}

/** Returns the rules that allow the duration, and throws if there are none. */
function selectFitting(
  rules: readonly RequestableRule[],
  durationMs: number,
  what: string,
): readonly RequestableRule[] {
  const fitting = rules.filter(({ requestable }) => durationMs <= requestable.maxDurationMs);
  if (fitting.length > 0) return fitting;
  const longest = formatAccessDuration(Math.max(...rules.map(({ requestable }) => requestable.maxDurationMs)));
  const asked = formatAccessDuration(durationMs);
  throw new RegistryRequestError('denied', `cannot request ${what} for ${asked}: the policy allows at most ${longest}`);
}

/**
 * Groups nodes by rule name. Uses the first rule that covers all nodes if there is one, and otherwise each node's first
 * rule.
 */
function assignRules(candidates: readonly Candidate[]): ReadonlyMap<string, readonly Candidate[]> {
  const shared = candidates[0]?.rules.find(({ name }) =>
    candidates.every(({ rules }) => rules.some((rule) => rule.name === name)),
  );
  return Map.groupBy(candidates, ({ rules }) => (shared ?? rules[0])?.name ?? '');
}

/** Throws if an approval would not let the requester reach a node that the request names. */
function checkNotDenied(record: AccessRequestRecord, requester: Requester, context: RequestContext): void {
  const approved = listApprovals(record, context).flatMap(({ rules }) => rules);
  const decide = decideIfApproved(context, approved);
  for (const target of listNamedQueries(context.policy, record, requester)) {
    const { allowed, rule } = decide(target);
    if (allowed) continue;
    const denier = rule === undefined ? 'a deny rule' : `rule ${rule}`;
    throw new RegistryRequestError(
      'denied',
      `${denier} denies ${target.app ?? formatRequestTarget(target)}, even with an approval`,
    );
  }
}
