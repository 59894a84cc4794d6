import { styleText } from 'node:util';
import { EVENT } from './names.ts';

export type LogFormat = 'text' | 'json';

/** Fields that have a place of their own, or say nothing to a person. */
const PLACED = new Set(['time', 'level', 'service', 'instance', 'event', 'detail', 'remedy', 'trace_id', 'span_id']);
const STYLE = { error: 'red', warn: 'yellow', info: 'reset', debug: 'gray' } as const;
/** Whatever acts on a terminal: controls, and marks of writing direction. */
const UNSAFE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Of what people see most; the service is the subject. Others are their names. */
const WORDS: Readonly<Record<string, string>> = {
  [EVENT.serviceStarted]: 'has started',
  [EVENT.serviceReady]: 'is ready',
  [EVENT.nodesOffered]: 'offers other nodes',
  [EVENT.configurationRefused]: 'goes on with the nodes that it had: the configuration has a mistake',
  [EVENT.serviceStopping]: 'finishes what is open, and stops',
  [EVENT.serviceStopped]: 'has stopped',
  [EVENT.identityRenewed]: 'has renewed its certificate',
  [EVENT.rootUnreachable]: 'reaches no root proxy',
  [EVENT.rootReached]: 'reaches a root proxy',
  [EVENT.dialStarted]: 'looks for a root proxy',
  [EVENT.dialSucceeded]: 'is connected to a root proxy',
  [EVENT.dialFailed]: 'has not reached a root proxy',
  [EVENT.proxyFound]: 'has heard of a root proxy',
  [EVENT.proxyGone]: 'forgets a root proxy that has gone',
  [EVENT.meshCompleted]: 'is connected to all root proxies',
  [EVENT.connectionOpened]: 'carries a new connection',
  [EVENT.connectionRefused]: 'has refused a connection',
  [EVENT.connectionClosed]: 'has closed a connection',
  [EVENT.registryLost]: 'has lost its registry',
  [EVENT.registryConnected]: 'is connected to a registry',
  [EVENT.storeUnreachable]: 'does not reach the store',
  [EVENT.storeRecovered]: 'reaches the store',
};

/**
 * A JSON line of the log for a person at a terminal:
 *
 *   15:04:05 berlin/a1 ERROR reaches no root proxy: cannot connect to 10.0.0.1:7200 (attempts 10)
 */
export function inWords(line: string): string {
  const parsed: unknown = JSON.parse(line);
  const entry: Readonly<Record<string, unknown>> = typeof parsed === 'object' && parsed !== null ? { ...parsed } : {};
  const { time, level, instance, event, detail, remedy } = entry;
  const fields = Object.entries(entry).filter(([name, value]) => !PLACED.has(name) && value !== '' && value !== null);
  const said = [WORDS[plain(event)] ?? plain(event).replaceAll(/[._]/g, ' '), plain(detail)]
    .filter((text) => text !== '')
    .join(': ');
  const more = fields.map(([name, value]) => named(name, plain(value))).join(', ');
  const style = level === 'error' || level === 'warn' || level === 'debug' ? level : 'info';
  const loud = style === 'error' || style === 'warn' ? `${style.toUpperCase()} ` : '';
  const clock = new Date(plain(time)).toLocaleTimeString('en-GB');
  const todo = remedy === undefined ? '' : `; ${plain(remedy)}`;
  const rest = more === '' ? '' : ` ${styleText('gray', `(${more})`)}`;
  return `${styleText('gray', `${clock} ${plain(instance)}`)} ${styleText(STYLE[style], `${loud}${said}${todo}`)}${rest}\n`;
}

function plain(value: unknown): string {
  if (value === undefined) return '';
  if (typeof value === 'number') return String(Math.round(value * 10) / 10);
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  const line = text.trim().replaceAll(/\s*\n\s*/g, '; ');
  return line.replaceAll(UNSAFE, (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`);
}

/** `tookMs` and 5: took 5 ms */
function named(name: string, value: string): string {
  const [, quantity] = /^(.+)Ms$/.exec(name) ?? [];
  const words = plain(quantity ?? name).replaceAll(/([a-z])([A-Z])/g, (_, before: string, letter: string) => {
    return `${before} ${letter.toLowerCase()}`;
  });
  return `${words} ${value}${quantity === undefined ? '' : ' ms'}`;
}
