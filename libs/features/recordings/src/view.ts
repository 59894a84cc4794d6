/** The parts of this library that also run in browsers. */
export { listActivities } from './activities.ts';
export type { ActivityRow } from './activities.ts';
export { RECORDING_NOTICE } from './events.ts';
export { RECORDING_ID } from './id.ts';
export {
  explainLoss,
  formatPlaybackTime,
  groupRecordingFiles,
  LOSS_NOTES,
  mergeMatchingLines,
  periodOfFirstFile,
  recordingIdOf,
} from './listing.ts';
export type { ListedRecording, MatchingLine, RecordingFile } from './listing.ts';
export { UNSIGNED_VERDICT } from './problems.ts';
export type { RecordingStatus, RecordingVerdict } from './problems.ts';
export { collapseBlanks } from './statement-format.ts';
export { formatStatementDuration, formatStatementText, isDatabaseSession, listStatements } from './statements.ts';
export type { StatementRow } from './statements.ts';
export { transcribe } from './visible-lines.ts';
