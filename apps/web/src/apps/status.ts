/** Decides what the list of apps says about each app's health. */
import type { admin } from '@xylem/wire/admin';
import type { Severity } from '../ui/state.tsx';

/** The root proxy's request for the app's front page. `outcome` is empty if the app itself has answered. */
export interface Probe {
  readonly status: number;
  readonly outcome: string;
  readonly text: string;
}

export interface Finding {
  readonly mood: Severity;
  readonly summary: string;
  /** The cause and the remedy. */
  readonly detail: string;
}

type Problems = Pick<admin.App, 'upstreamProblem' | 'certificateState' | 'certificateProblem' | 'rulesProblem'>;

/** @param probe Undefined if the user has not tested the app. */
export function listFindings(app: Problems, probe: Probe | 'pending' | undefined): readonly Finding[] {
  const findings = [judgeUpstream(app.upstreamProblem, probe)];
  if (app.certificateState === 'failed')
    findings.push({ mood: 'bad', summary: 'No certificate, so browsers warn', detail: app.certificateProblem });
  if (app.certificateState === 'pending')
    findings.push({ mood: 'partly', summary: 'Waiting for its certificate', detail: '' });
  if (app.rulesProblem !== '') findings.push({ mood: 'partly', summary: 'Agents too old', detail: app.rulesProblem });
  return findings;
}

function judgeUpstream(knownProblem: string, probe: Probe | 'pending' | undefined): Finding {
  if (probe === 'pending') return { mood: 'none', summary: 'Checking…', detail: '' };
  if (probe?.outcome === '')
    return probe.status < 400
      ? { mood: 'good', summary: 'Answers', detail: '' }
      : { mood: probe.status < 500 ? 'partly' : 'bad', summary: `Answers with status ${probe.status}`, detail: '' };
  if (knownProblem !== '') return { mood: 'bad', summary: 'Does not answer', detail: knownProblem };
  if (probe === undefined) return { mood: 'good', summary: 'No known problem', detail: '' };
  if (probe.outcome === 'denied') return { mood: 'none', summary: 'Not checked', detail: probe.text };
  const summary = probe.outcome.startsWith('certificate-') ? "The app's own certificate is refused" : 'Does not answer';
  return { mood: 'bad', summary, detail: probe.text };
}
