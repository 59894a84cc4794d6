import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatExplanation } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { listFindings } from './status.ts';

const APP = { host: 'ha.test', upstream: 'ha.home:8123', options: [], routes: [] };
const toLine = (detail: string | Explanation): string =>
  typeof detail === 'string' ? detail : formatExplanation(detail);
const HEALTHY = { ...APP, upstreamProblem: '', certificateState: 'issued', certificateProblem: '', rulesProblem: '' };
const OK = { status: 302, outcome: '', text: '' };
const failed = (outcome) => ({ status: 502, outcome, text: 'why' });

test('each finding names what has failed', () => {
  for (const [app, probe, ...expected] of [
    [{}, undefined, 'good No known problem'],
    [{}, 'pending', 'none Checking…'],
    [{ upstreamProblem: 'dead' }, undefined, 'bad Does not answer dead'],
    [{}, OK, 'good Answers'],
    [{}, { ...OK, status: 401 }, 'partly Answers with status 401'],
    [{}, { ...OK, status: 500 }, 'bad Answers with status 500'],
    [{}, failed('refused'), 'bad Does not answer why'],
    [{}, failed('denied'), 'none Not checked why'],
    [{}, failed('certificate-pin'), "bad The app's own certificate is refused why"],
    [{ upstreamProblem: 'offline' }, failed('denied'), 'bad Does not answer offline'],
    [{ upstreamProblem: 'offline' }, OK, 'good Answers'],
    [{ certificateState: 'pending' }, OK, 'good Answers', 'partly Waiting for its certificate'],
    [
      { certificateState: 'failed', certificateProblem: 'DNS' },
      OK,
      'good Answers',
      'bad No certificate, so browsers warn DNS',
    ],
    [{ certificateState: 'failed', isAcmeDisplaced: true }, OK, 'good Answers'],
    [{ host: '*.a.test' }, { ...OK, status: 404 }, 'good Answers'],
    [{ host: '*.a.test' }, { ...OK, status: 502 }, 'bad Answers with status 502'],
    [
      { host: '*.a.test', certificateState: 'off', certificateProblem: 'none' },
      OK,
      'good Answers',
      'bad No certificate, so browsers warn none',
    ],
    [{ routes: [{ path: '/a', upstreamProblem: '' }] }, OK, 'good Answers', 'good /a: no known problem'],
    [
      { routes: [{ path: '/a', upstreamProblem: 'dead' }], upstreamProblem: 'route /a: dead', failingRoute: '/a' },
      undefined,
      'bad /a does not answer dead',
    ],
    [{ host: '*.a.test', certificateProblem: 'none' }, undefined, 'bad No certificate, so browsers warn none'],
    [{ rulesProblem: 'a1' }, OK, 'good Answers', 'partly Agents too old a1'],
  ]) {
    const findings = listFindings({ ...HEALTHY, ...app }, probe);
    assert.deepEqual(
      findings.map(({ mood, summary, detail }) => `${mood} ${summary} ${toLine(detail)}`.trim()),
      expected,
    );
  }
});

test("an app's refusal comes with its remedy", () => {
  const [{ summary, detail }] = listFindings(HEALTHY, { status: 400, outcome: '', text: '400: Bad Request' });
  assert.match(`${summary}: ${toLine(detail)}`, /^Answers with status 400: .*Home Assistant.*trusted_proxies/);
});
