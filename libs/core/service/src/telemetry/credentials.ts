import { EVENT, METRIC } from './names.ts';
import type { EventName } from './names.ts';
import type { LogLevel } from './log.ts';
import type { Telemetry } from './telemetry.ts';

/** A credential lifecycle event. It has the same shape as the events that @xylem/api emits. */
export interface CredentialReport {
  readonly kind: keyof typeof LINES;
  readonly detail?: string;
  readonly remainingMs?: number;
  readonly facts?: { readonly identity: string; readonly generation: number; readonly notAfterMs: number };
}

export interface ObservedCredentials {
  notAfterMs(): number;
  facts(): { readonly generation: number };
  /** Whether the renewal is overdue or was refused. */
  isAlarmed(): boolean;
}

const MS_PER_SECOND = 1_000;

/** Log level and event for each kind of report. Conditions that eventually stop the process are errors. */
const LINES = {
  joined: ['info', EVENT.identityJoined],
  'join-failed': ['warn', EVENT.identityJoinFailed],
  renewed: ['info', EVENT.identityRenewed],
  replaced: ['info', EVENT.identityReplaced],
  'renewal-failed': ['warn', EVENT.identityRenewalFailed],
  'approval-pending': ['warn', EVENT.identityApprovalPending],
  'renewal-refused': ['error', EVENT.identityRenewalRefused],
  'alarm-raised': ['error', EVENT.identityAlarmRaised],
  'alarm-cleared': ['info', EVENT.identityAlarmCleared],
  expired: ['error', EVENT.identityExpired],
  unsaved: ['error', EVENT.identityUnsaved],
  saved: ['info', EVENT.identitySaved],
  'folder-broken': ['error', EVENT.identityFolderBroken],
} as const satisfies Record<string, readonly [LogLevel, EventName]>;

const RENEWAL_RESULTS: Partial<Record<CredentialReport['kind'], string>> = {
  renewed: 'renewed',
  'renewal-failed': 'failed',
  'renewal-refused': 'refused',
};

/** Returns hooks that log credential events and, once `observe` is called, export credential metrics. */
export function credentialHooks({ log, metrics }: Pick<Telemetry, 'log' | 'metrics'>): {
  readonly onEvent: (report: CredentialReport) => void;
  readonly observe: (credentials: ObservedCredentials) => void;
} {
  const renewals = metrics.counterBy(METRIC.identityRenewals, Object.values(RENEWAL_RESULTS));
  return {
    onEvent(report) {
      const [level, event] = LINES[report.kind];
      const { facts, detail, remainingMs } = report;
      log[level](event, {
        detail,
        identity: facts?.identity,
        generation: facts?.generation,
        notAfter: facts && new Date(facts.notAfterMs).toISOString(),
        remainingMs,
      });
      const result = RENEWAL_RESULTS[report.kind];
      if (result !== undefined) renewals.add(result);
    },
    observe(credentials) {
      metrics.observe(METRIC.certificateExpirySeconds, () => (credentials.notAfterMs() - Date.now()) / MS_PER_SECOND);
      metrics.observe(METRIC.identityGeneration, () => credentials.facts().generation);
      metrics.observe(METRIC.identityAlarm, () => (credentials.isAlarmed() ? 1 : 0));
    },
  };
}

/** Returns hooks that log audit entries (unless `audit.file` is set), chain heads and audit write failures. */
export function auditHooks({ log, metrics }: Pick<Telemetry, 'log' | 'metrics'>): {
  readonly onEntry: (entry: object) => void;
  readonly onHead: (head: { readonly sequence: number; readonly chain: string }) => void;
  readonly onAlarm: (problem: Error | undefined) => void;
} {
  let writable = true;
  metrics.observe(METRIC.auditWritable, () => (writable ? 1 : 0));
  return {
    onHead: ({ sequence, chain }) => log.info(EVENT.auditHead, { sequence, chain }),
    onEntry: (entry) => log.info(EVENT.audit, { ...entry }),
    onAlarm: (problem) => {
      writable = problem === undefined;
      if (problem === undefined) log.info(EVENT.auditRecovered);
      else log.error(EVENT.auditFailed, { detail: problem.message });
    },
  };
}
