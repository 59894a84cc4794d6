import type { AccessRequestView } from '@xylem/api';
import { escapeUnprintable } from '@xylem/base';
import { PROBLEMS, formatNames, formatTitle } from '@xylem/status/problems';
import type { Occurrence, ProblemId } from '@xylem/status/problems';
import type { AccessEventKind } from '../../access/requests/request-events.ts';
import type { Message, Quote } from './formats.ts';

const OVERVIEW = { path: '/overview', label: 'Open the overview' };
const MAX_LISTED_SUBJECTS = 100;
/**
 * With more kinds of problem than this, a message omits the details, so that it fits the chat services' length limits.
 */
const MAX_EXPLAINED = 3;

export const TEST_MESSAGE: Message = {
  event: 'test',
  text: () => 'This is a test. Xylem can send notifications here.',
  link: OVERVIEW,
};

/** Returns one message for all problems that have started or ended. */
export function describeProblems(started: readonly Occurrence[], resolved: readonly Occurrence[]): Message {
  const toFields = (all: readonly Occurrence[]): object[] =>
    groupByProblem(all).map(({ problem, subjects }) => ({
      problem,
      count: subjects.length,
      subjects: subjects.slice(0, MAX_LISTED_SUBJECTS),
    }));
  const text = (quote: Quote): string => {
    const show = (untrusted: string): string => quote(escapeUnprintable(untrusted));
    const [begun, ended] = [groupByProblem(started), groupByProblem(resolved)];
    const problems = begun.map(({ problem, subjects, detail }) => {
      const { title, remedy } = PROBLEMS[problem];
      const heading = `${formatTitle(title, subjects.length)}: ${show(formatNames(subjects))}`;
      return begun.length + ended.length > MAX_EXPLAINED
        ? heading
        : `${heading}\n${detail ? show(detail) : `Remedy: ${remedy}`}`;
    });
    const recoveries = ended.map(({ problem, subjects }) => {
      const { title, resolvedTitle } = PROBLEMS[problem];
      const heading = formatTitle(resolvedTitle ?? title, subjects.length);
      return `${resolvedTitle ? heading : `Resolved (was: ${heading})`}: ${show(formatNames(subjects))}`;
    });
    return [...problems, ...recoveries].join('\n');
  };
  const fields = { started: toFields(started), resolved: toFields(resolved) };
  return { event: 'problems.changed', text, link: OVERVIEW, fields };
}

/** `detail` is the cause and remedy, if all subjects of the problem share them. */
function groupByProblem(all: readonly Occurrence[]): { problem: ProblemId; subjects: string[]; detail: string }[] {
  return [...Map.groupBy(all, ({ problem }) => problem)].map(([problem, own]) => {
    const [detail = '', ...others] = new Set(own.map(({ text }) => text));
    return { problem, subjects: own.map(({ subject }) => subject), detail: others.length === 0 ? detail : '' };
  });
}

export function describeRequestEvent(event: AccessEventKind, request: AccessRequestView): Message {
  return {
    event,
    text: (quote) => formatEvent(event, request, quote),
    link: { path: `/access/requests/${request.id}`, label: 'Open the request' },
    fields: { request: { ...request, actions: undefined } },
  };
}

function formatEvent(kind: AccessEventKind, request: AccessRequestView, quote: Quote): string {
  const { id, target, duration, reason, expiresAt, decidedBy, revokedBy, comment, coverage } = request;
  const what = `request ${id} by ${quote(request.user)} for ${quote(target)}`;
  const note = comment === '' ? '' : ` Comment: ${quote(comment)}`;
  switch (kind) {
    case 'access.requested': {
      const size = coverage !== null && coverage.nodeCount > 1 ? ` (${coverage.nodeCount} nodes)` : '';
      const length = request.extends === null ? duration : `another ${duration}, to extend request ${request.extends}`;
      const privileges = request.privileges.length === 0 ? '' : ` as ${quote(request.privileges.join(', '))}`;
      const warning = request.warning ? `\nWarning: ${quote(request.warning)}` : '';
      return `${quote(request.user)} requests ${quote(target)}${size}${privileges} for ${length}. Reason: ${quote(reason)}${warning}\nTo approve: xylem access approve ${id}`;
    }
    case 'access.approved':
      return `${quote(decidedBy ?? '')} approved ${what}, until ${expiresAt}.${note}`;
    case 'access.denied':
      return `${quote(decidedBy ?? '')} denied ${what}.${note}`;
    case 'access.revoked':
      return `${quote(revokedBy ?? '')} revoked ${what}.${note}`;
    case 'access.expired':
      return `The ${what} expired${decidedBy === null ? ' without a decision' : ''}.`;
  }
}
