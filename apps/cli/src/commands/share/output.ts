/** What `xylem share` prints. Visitors and the server choose most of the text, so all of it is escaped. */
import { SHARE_LINK_PATH } from '@xylem/api';
import { escapeUnprintable } from '@xylem/base';
import type { tunnel } from '@xylem/wire';
import type { user } from '@xylem/wire/admin';
import { escapeJsonControls } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';

export function describeVisitors({ audience, hasKey, isPublic }: user.Share, owner: string): string {
  if (isPublic) return 'anyone';
  const others = [...audience, ...(hasKey ? ['clients with the key'] : [])];
  return others.length === 0 ? `${owner} only` : [owner, ...others].join(', ');
}

export function describeNoListener(port: number): string {
  return `nothing is listening on port ${port}`;
}

export function formatAddress(share: user.Share, key: string | undefined, { json }: JsonFlag): string {
  const link = key && `${share.url}${SHARE_LINK_PATH}#${key}`;
  const { url, host, port, audience, isPublic } = share;
  if (json === true) return toJsonLine({ event: 'started', url, host, port, audience, isPublic, key, link });
  const lines = [url, `  forwards to localhost:${port}, for ${describeVisitors(share, 'you')}; Ctrl-C ends the share`];
  if (isPublic) lines.push('  your server sees this host name; a development server may need it in its allowed hosts');
  if (key !== undefined) lines.push(`  key, for the Xylem-Key header or as a bearer token: ${key}`, `  link: ${link}`);
  return toLines(lines);
}

export function formatRequests(
  { requests, dropped }: tunnel.RequestLog,
  port: number,
  { json }: JsonFlag,
  time = new Date(),
): string {
  if (json === true) {
    const events = requests.map(({ user, admittedBy, method, path, status, durationMs, cause }) => ({
      ...{ event: 'request', time, user, admittedBy, method, path, status, durationMs, cause },
    }));
    return [...events, ...(dropped > 0 ? [{ event: 'dropped', time, count: dropped }] : [])].map(toJsonLine).join('');
  }
  const rows = requests.map(({ user, admittedBy, method, path, status, durationMs, cause }) => [
    // No user name has parentheses.
    admittedBy === 'key' ? '(key)' : user || '(anonymous)',
    `${method} ${path}`,
    status === 0 ? 'cancelled' : String(status),
    `${durationMs} ms`,
    ...(cause === '' ? [] : [cause === 'refused' ? describeNoListener(port) : cause]),
  ]);
  if (dropped > 0) rows.push([`${dropped} more not shown, because they came too fast`]);
  return toLines(rows.map((row) => [time.toTimeString().slice(0, 8), ...row].join('  ')));
}

function toLines(lines: readonly string[]): string {
  return lines.map((line) => `${escapeUnprintable(line)}\n`).join('');
}

function toJsonLine(value: object): string {
  return `${escapeJsonControls(JSON.stringify(value))}\n`;
}
