import type { AuditEntry, AuditLog } from './types.ts';

type Recorder = Pick<AuditLog, 'record' | 'healthy'>;

/** Returns a view of a log that adds details to each entry. */
export function withDetails(log: Recorder, details: AuditEntry['details']): Recorder {
  return {
    get healthy() {
      return log.healthy;
    },
    record: (entry) => log.record({ ...entry, details: { ...entry.details, ...details } }),
  };
}
