/** Finds the facts for a report, and says how much of the requested period they cover. */
import { X509Certificate } from 'node:crypto';
import { RegistryRequestError } from '@xylem/operations/errors';
import { BACKDATE_MS, decodeTrust, TRUST_KEY } from '@xylem/pki';
import { formatExpiry } from '@xylem/policy';
import { overlaps } from '@xylem/policy/report';
import type { Period } from '@xylem/policy/report';
import { StoreDownError } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ReportNotice } from './compute-report.ts';
import { readHistory } from './history-log.ts';
import type { HistoryRecorder } from './history-recorder.ts';
import type { FactChange } from './history-records.ts';

/** How long after creating the CA a new registry may take to start the history. */
const SETUP_MS = 60_000;

export interface ReportSource {
  readonly changes: readonly FactChange[];
  /** The part of the requested period for which there are facts. */
  readonly period: Period;
  readonly historySinceMs: number | undefined;
  readonly isComplete: boolean;
  readonly notices: readonly ReportNotice[];
}

/** Reads the current facts from memory, so it also works while the store is down. */
export function readPresent({ facts, sinceMs }: HistoryRecorder, nowMs: number): ReportSource {
  if (facts.values === undefined) throw new StoreDownError('the registry has not loaded the policy yet; try again');
  const changes = [...facts.values].map(([key, value]): FactChange => [0, key, value]);
  return {
    changes,
    period: { fromMs: nowMs, untilMs: nowMs + 1 },
    historySinceMs: sinceMs,
    isComplete: true,
    notices: [],
  };
}

/** Rejects with a RegistryRequestError if the history covers no part of the period. */
export async function readPast(store: RegistryStore, recorder: HistoryRecorder, asked: Period): Promise<ReportSource> {
  const isUpToDate = await recorder.save();
  const { head, entries } = await readHistory(store);
  if (head === undefined) throw new StoreDownError('no access history has been stored yet');
  const start = `the access history starts at ${formatExpiry(head.sinceMs)}`;
  if (asked.untilMs <= head.sinceMs) {
    const options = { reason: 'before-history' };
    throw new RegistryRequestError(
      'invalid',
      `${start}, so earlier access is not known`,
      'choose a later time',
      options,
    );
  }
  const period = { ...asked, fromMs: Math.max(asked.fromMs, head.sinceMs) };
  const gaps = [...head.gaps, ...(isUpToDate ? [] : [{ fromMs: head.checkedAtMs, untilMs: asked.untilMs }])];
  const notices = gaps.filter((gap) => overlaps(gap, period)).map(describeGap);
  if (asked.fromMs < head.sinceMs)
    notices.unshift({ code: 'before-history', message: `${start}, so the report leaves out the time before that` });
  if (entries.some(({ changes }) => changes === undefined))
    notices.push({ code: 'history-unreadable', message: 'a part of the access history is damaged and was left out' });
  const isComplete = notices.every(({ code }) => code === 'before-history' && isTimeOfSetup(store, head.sinceMs));
  const changes = entries.flatMap((entry) => entry.changes ?? []);
  return { changes, period, historySinceMs: head.sinceMs, isComplete, notices };
}

/** Whether the deployment's first CA was created at that time, so that nobody had access earlier. */
export function isTimeOfSetup({ mirror }: RegistryStore, atMs: number): boolean {
  const trust = decodeTrust(mirror.get(TRUST_KEY) ?? '');
  const root = trust?.generation === 1 ? trust.roots[0] : undefined;
  return root !== undefined && atMs - Date.parse(new X509Certificate(root.pem).validFrom) <= BACKDATE_MS + SETUP_MS;
}

function describeGap({ fromMs, untilMs }: Period): ReportNotice {
  const when = `from ${formatExpiry(fromMs)} to ${formatExpiry(untilMs)}`;
  return {
    code: 'history-gap',
    message: `changes ${when} were not recorded; the report assumes that nothing changed in that time`,
  };
}
