import { formatApproximateDuration } from '@xylem/status/format';

/** Formats a time as `in 3 h` or `5 min ago`. */
export function formatRelativeTime(timeMs: bigint | number, nowMs = Date.now()): string {
  const aheadMs = Number(timeMs) - nowMs;
  return aheadMs > 0 ? `in ${formatApproximateDuration(aheadMs)}` : `${formatApproximateDuration(-aheadMs)} ago`;
}

/** Formats Unix milliseconds or an RFC 3339 time in the browser's locale and time zone. */
export function formatDateTime(time: number | string): string {
  return new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' });
}

/** Shows the UTC times in a server's message, which is written for logs too, in the browser's time zone. */
export function localizeTimes(text: string): string {
  return text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => formatDateTime(time));
}
