/** Paths that identify the value in the policy document to which a warning refers. */
import type { Explanation } from '@xylem/base';
import type { Subject } from '../rules/types.ts';

/** A step of a YAML path. List items are found by content, because a parsed policy does not keep their positions. */
export type WarningStep =
  | string
  /** The rule with this name. */
  | { readonly name: string }
  /** The first item that is written in one of these ways, ignoring case. */
  | { readonly spellings: readonly string[] };

export type WarningPath = readonly WarningStep[];

export interface PolicyWarning {
  /** A single-line description of the likely mistake. */
  readonly message: string;
  /** `message` as fields, if a remedy has an action. */
  readonly explanation?: Explanation;
  /** Candidate locations; the first that exists in the document is used. Empty for a warning about the whole policy. */
  readonly paths: readonly WarningPath[];
}

const SUBJECT_LISTS = [['allow'], ['deny'], ['record'], ['requestable', 'approvers']] as const;

export function pathInRule(name: string, ...steps: WarningPath): WarningPath {
  return ['rules', { name }, ...steps];
}

/** Returns the paths at which a rule may name a subject, followed by the path of the rule's name. */
export function subjectPathsInRule(name: string, subject: WarningStep): readonly WarningPath[] {
  return [...SUBJECT_LISTS.map((list) => pathInRule(name, ...list, subject)), pathInRule(name, 'name')];
}

export function subjectStep(subject: Subject): WarningStep {
  if (subject.kind === 'everyone') return { spellings: ['everyone'] };
  const name = subject.kind === 'user' ? subject.user : subject.group;
  return { spellings: [name, `${subject.kind}:${name}`] };
}
