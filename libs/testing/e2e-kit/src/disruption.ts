import type { LogRecorder, RecordedLine } from '@xylem/harness';

/**
 * The reasons for which a healthy agent closes a tunnel at a time that a test cannot control: a discovery probe reached
 * a root proxy that already has a tunnel, or a relayed tunnel was replaced in search of a direct one.
 */
const ROUTINE_REASONS: ReadonlySet<unknown> = new Set(['duplicate', 'replaced']);

/** Like `recorder.events`, but leaves out the lines that report the routine closing of a tunnel. */
export function findDisruptions(
  recorder: LogRecorder,
  event: string,
  service: string | undefined,
  since: number,
): readonly RecordedLine[] {
  // An agent logs its reason as `reason`, and a root proxy as `detail`.
  return recorder
    .events(event, service, since)
    .filter(({ fields }) => !ROUTINE_REASONS.has(fields['reason'] ?? fields['detail']));
}
