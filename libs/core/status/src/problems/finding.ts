import { explain, formatExplanation } from '@xylem/base';
import type { Explanation, Remedy } from '@xylem/base';
import { PROBLEMS } from './table.ts';
import type { Problem, ProblemId } from './table.ts';

/** One result of a check. Its texts may come from an agent, so escape them before they are shown. */
export interface Finding {
  readonly state: 'ok' | 'warn' | 'fail';
  readonly what: string;
  /** For a problem, the cause and the remedy. */
  readonly text: string;
  /** For a problem, `text` without the remedy, unless a service reported the cause and the remedy as one text. */
  readonly diagnosis?: string;
  /** For a problem, `text` as fields. */
  readonly explanation?: Explanation;
  readonly problem?: ProblemId;
  /** The names of the affected machines, users or other resources. They stay the same while the problem lasts. */
  readonly subjects: readonly string[];
  /** Why the check could not run. */
  readonly error?: unknown;
}

/** A problem, together with one resource that it affects. */
export interface Occurrence {
  readonly problem: ProblemId;
  readonly subject: string;
  readonly text: string;
}

interface Observation {
  readonly what: string;
  /** An Explanation if a service has reported the problem together with its remedy. */
  readonly cause: string | Explanation;
  /** Overrides the remedy in PROBLEMS. Pass an empty string if `cause` already includes a remedy. */
  readonly remedy?: string | readonly (Remedy | string)[] | undefined;
  /** What the problem means for users, if the cause does not say. */
  readonly effect?: string;
  /** The names of the affected resources. Defaults to `[what]`. */
  readonly subjects?: readonly string[];
}

export function passed(what: string, text: string): Finding {
  return { state: 'ok', what, text, subjects: [] };
}

export function found(problem: ProblemId, observation: Observation): Finding {
  const general = PROBLEMS[problem].remedies ?? PROBLEMS[problem].remedy;
  const { what, cause, remedy = general, effect = '', subjects = [what] } = observation;
  const state = PROBLEMS[problem].severity === 'fail' ? 'fail' : 'warn';
  const reported = typeof cause === 'string' ? explain(cause) : cause;
  const explanation = explain(reported.cause, ...reported.remedies, ...[remedy].flat(), effect);
  const diagnosis = formatExplanation(explain(reported.cause, ...reported.remedies, effect));
  return { state, what, text: formatExplanation(explanation), diagnosis, explanation, problem, subjects };
}

export function listOccurrences(findings: readonly Finding[]): Occurrence[] {
  return findings.flatMap(({ problem, subjects, text }) =>
    problem === undefined ? [] : subjects.map((subject) => ({ problem, subject, text })),
  );
}

export function formatTitle(title: Problem['title'], count: number): string {
  return typeof title === 'string' ? title : `${count.toLocaleString('en')} ${title[count === 1 ? 0 : 1]}`;
}

/** Lists the first few names, and counts the others. */
export function formatNames(names: readonly string[], limit = 5): string {
  const others = names.length > limit ? ` and ${(names.length - limit).toLocaleString('en')} more` : '';
  return names.slice(0, limit).join(', ') + others;
}
