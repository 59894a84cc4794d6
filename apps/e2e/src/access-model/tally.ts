import {
  ACCESS_PATHS,
  ADMIN_METHODS,
  AUDIT_EVENTS,
  POLICY_KEYS,
  RECORDED_CHANNELS,
  RULE_KEYS,
  USER_METHODS,
} from './coverage.ts';
import type { Attempt, Fate, Step } from './oracle/steps.ts';
import { PATHS, channelOf, keysOf } from './oracle/world.ts';
import type { Path } from './oracle/world.ts';

/** Counts what runs have seen, so that a run that tries nothing or is refused everything does not pass. */
export class Tally {
  readonly #counts = new Map<string, number>();
  readonly #checks = new Set<string>();

  noteStep(step: Step, outcome: string): void {
    // The auditor's searches are compared by what they find, and are never refused.
    if ('check' in step && step.check !== 'hostReport' && step.check !== 'sessions') this.#checks.add(step.check);
    this.#note(`${'do' in step ? step.do : 'check' in step ? step.check : step.open} ${outcome}`);
    if (!('policy' in step)) return;
    const ofRules = step.policy.rules.flatMap((rule) => [rule.effect, ...Object.keys(rule)]);
    for (const key of [...Object.keys(step.policy), ...ofRules]) this.#note(`key ${key}`);
  }

  noteRecording(attempt: Attempt): void {
    this.#note(`${attempt.open} ${channelOf(attempt)} recorded`);
  }

  noteFate(path: Path, fate: Fate): void {
    this.#note(`${path} ${fate}`);
  }

  /** Lists what coverage.ts promises and no run has seen, such as `ssh refused` or `terminal closed`. */
  gaps(): readonly string[] {
    const paths = [...Object.values(ACCESS_PATHS).flat(), ...keysOf(PATHS)].flatMap((path) => {
      // The first of these is never allowed, and the second continues a terminal's connection.
      if (path === 'ssh-other-port') return [`${path} refused`];
      const fates = path === 'terminal-reattach' || path === 'ping' ? [] : ['open', 'closed'];
      return ['allowed', 'refused', ...fates].map((outcome) => `${path} ${outcome}`);
    });
    const steps = [
      ...Object.values(ADMIN_METHODS),
      ...Object.values(USER_METHODS),
      ...Object.values(AUDIT_EVENTS),
    ].flatMap((coverage) => ('unmodelled' in coverage ? [] : coverage.map((kind) => `${kind} allowed`)));
    const refusals = [...this.#checks].map((kind) => `${kind} refused`);
    const keys = [...Object.values(POLICY_KEYS), ...Object.values(RULE_KEYS)].map((key) => `key ${key}`);
    const recordings = Object.entries(RECORDED_CHANNELS).flatMap(([channel, recorders]) =>
      recorders.map((path) => `${path} ${channel} recorded`),
    );
    return [...new Set([...paths, ...steps, ...refusals, ...keys, ...recordings])].filter(
      (each) => !this.#counts.has(each),
    );
  }

  /** Formats a table of how often each path had each outcome. */
  format(): string {
    const outcomes = ['allowed', 'refused', 'open', 'closed'];
    const row = (name: string, cells: readonly (string | number)[]): string =>
      name.padEnd(22) + cells.map((cell) => String(cell).padStart(9)).join('');
    const rows = keysOf(PATHS).map((path) =>
      row(
        path,
        outcomes.map((each) => this.#counts.get(`${path} ${each}`) ?? 0),
      ),
    );
    return [row('path', ['allowed', 'refused', 'stayed', 'closed']), ...rows].join('\n');
  }

  #note(what: string): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + 1);
  }
}
