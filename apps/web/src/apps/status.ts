/** Decides what the list of apps says about each app's health. */
import type { Explanation } from '@xylem/base';
import { isWildcard } from '@xylem/policy/wildcards';
import { HOST_REFUSALS, explainAnswer } from '@xylem/status/app-answers';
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
  readonly detail: string | Explanation;
}

const NO_KNOWN_PROBLEM: Finding = { mood: 'good', summary: 'No known problem', detail: '' };

/** @param probe Undefined if the user has not tested the app. */
export function listFindings(app: admin.App, probe: Probe | 'pending' | undefined): readonly Finding[] {
  const findings = [judgeUpstream(app, probe), ...app.routes.map(judgeRoute)];
  const certificateState = app.isAcmeDisplaced === true ? 'off' : app.certificateState;
  if (certificateState === 'failed' || (isWildcard(app.host) && app.certificateProblem !== ''))
    findings.push({ mood: 'bad', summary: 'No certificate, so browsers warn', detail: app.certificateProblem });
  if (certificateState === 'pending')
    findings.push({ mood: 'partly', summary: 'Waiting for its certificate', detail: '' });
  if (app.rulesProblem !== '') findings.push({ mood: 'partly', summary: 'Agents too old', detail: app.rulesProblem });
  const hasProblem = findings.some(({ mood }) => mood === 'bad');
  return findings.filter((finding) => !hasProblem || finding !== NO_KNOWN_PROBLEM);
}

function judgeRoute({ path, upstreamProblem: detail }: admin.AppRoute): Finding {
  return detail === ''
    ? { mood: 'good', summary: `${path}: no known problem`, detail }
    : { mood: 'bad', summary: `${path} does not answer`, detail };
}

function judgeUpstream(app: admin.App, probe: Probe | 'pending' | undefined): Finding {
  if (probe === 'pending') return { mood: 'none', summary: 'Checking…', detail: '' };
  if (probe?.outcome === '') {
    const { status, text } = probe;
    // The test of a wildcard asks for a made-up name, which the upstream need not know.
    if (status < (isWildcard(app.host) ? 500 : 400)) return { mood: 'good', summary: 'Answers', detail: '' };
    const detail = HOST_REFUSALS.has(status) ? explainAnswer(app, status, text).explanation : '';
    return { mood: status < 500 ? 'partly' : 'bad', summary: `Answers with status ${status}`, detail };
  }
  if (app.upstreamProblem !== '' && app.failingRoute === undefined)
    return { mood: 'bad', summary: 'Does not answer', detail: app.upstreamExplanation ?? app.upstreamProblem };
  if (probe === undefined) return NO_KNOWN_PROBLEM;
  if (probe.outcome === 'denied') return { mood: 'none', summary: 'Not checked', detail: probe.text };
  const summary = probe.outcome.startsWith('certificate-') ? "The app's own certificate is refused" : 'Does not answer';
  return { mood: 'bad', summary, detail: probe.text };
}
