import { styleText } from 'node:util';
import { EVENT } from './names.ts';

export type LogFormat = 'text' | 'json';

/** Fields left out of the trailing field list, because they are printed elsewhere or are only useful to machines. */
const PLACED = new Set(['time', 'level', 'service', 'instance', 'event', 'detail', 'remedy', 'trace_id', 'span_id']);
const STYLE = { error: 'red', warn: 'yellow', info: 'reset', debug: 'gray' } as const;
/** Characters that can affect a terminal: control characters and bidirectional formatting marks. */
const UNSAFE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Messages for the most common events. Other events are printed by name. */
const MESSAGES: Readonly<Record<string, string>> = {
  [EVENT.serviceStarted]: 'started',
  [EVENT.serviceReady]: 'ready',
  [EVENT.nodesOffered]: 'node list updated',
  [EVENT.siteChanged]: 'site was opened, closed, locked or unlocked',
  [EVENT.siteProblem]: 'cannot use the site settings or the site log',
  [EVENT.configurationRefused]: 'invalid configuration, keeping the previous node list',
  [EVENT.serviceStopping]: 'shutting down',
  [EVENT.serviceStopped]: 'stopped',
  [EVENT.identityRenewed]: 'certificate renewed',
  [EVENT.rootUnreachable]: 'cannot reach any root proxy',
  [EVENT.rootReached]: 'root cluster is reachable',
  [EVENT.dialStarted]: 'connecting to a root proxy',
  [EVENT.dialSucceeded]: 'connected to a root proxy',
  [EVENT.dialFailed]: 'failed to connect to a root proxy',
  [EVENT.siteProxyConnected]: 'connected to a site proxy',
  [EVENT.siteProxyUnreachable]: 'cannot reach a site proxy',
  [EVENT.proxyFound]: 'discovered a root proxy',
  [EVENT.proxyGone]: 'root proxy left the cluster',
  [EVENT.meshCompleted]: 'connected to all required root proxies',
  [EVENT.connectionOpened]: 'connection opened',
  [EVENT.connectionRefused]: 'connection refused',
  [EVENT.connectionClosed]: 'connection closed',
  [EVENT.registryLost]: 'lost connection to the registry',
  [EVENT.registryConnected]: 'connected to a registry',
  [EVENT.storeUnreachable]: 'cannot reach the store',
  [EVENT.storeRecovered]: 'store is reachable',
};

/**
 * Formats a JSON log line as text for a terminal:
 *
 *   15:04:05 berlin/a1 ERROR cannot reach any root proxy: cannot connect to 10.0.0.1:7200 (attempts 10)
 */
export function formatLogLine(line: string): string {
  const parsed: unknown = JSON.parse(line);
  const entry: Readonly<Record<string, unknown>> = typeof parsed === 'object' && parsed !== null ? { ...parsed } : {};
  const { time, level, instance, event, detail, remedy } = entry;
  const fields = Object.entries(entry).filter(([name, value]) => !PLACED.has(name) && value !== '' && value !== null);
  const message = [MESSAGES[plain(event)] ?? plain(event).replaceAll(/[._]/g, ' '), plain(detail)]
    .filter((text) => text !== '')
    .join(': ');
  const more = fields.map(([name, value]) => named(name, plain(value))).join(', ');
  const style = level === 'error' || level === 'warn' || level === 'debug' ? level : 'info';
  const severity = style === 'error' || style === 'warn' ? `${style.toUpperCase()} ` : '';
  const clock = new Date(plain(time)).toLocaleTimeString('en-GB');
  const todo = remedy === undefined ? '' : `; ${plain(remedy)}`;
  const rest = more === '' ? '' : ` ${styleText('gray', `(${more})`)}`;
  return `${styleText('gray', `${clock} ${plain(instance)}`)} ${styleText(STYLE[style], `${severity}${message}${todo}`)}${rest}\n`;
}

function plain(value: unknown): string {
  if (value === undefined) return '';
  if (typeof value === 'number') return String(Math.round(value * 10) / 10);
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  const line = text.trim().replaceAll(/\s*\n\s*/g, '; ');
  return line.replaceAll(UNSAFE, (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`);
}

/** Formats one field. For example, `tookMs` with the value 5 becomes "took 5 ms". */
function named(name: string, value: string): string {
  const [, quantity] = /^(.+)Ms$/.exec(name) ?? [];
  const words = plain(quantity ?? name).replaceAll(/([a-z])([A-Z])/g, (_, before: string, letter: string) => {
    return `${before} ${letter.toLowerCase()}`;
  });
  return `${words} ${value}${quantity === undefined ? '' : ' ms'}`;
}
