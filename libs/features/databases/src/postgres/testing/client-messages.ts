import { PROTOCOL_3_0, encodeMessage } from '../messages.ts';

export const SYNC = encodeMessage('S');
export const startup = (...more: string[]): Buffer => encodeMessage('', PROTOCOL_3_0, 'user', 'alice', ...more, '');
export const query = (text: string): Buffer => encodeMessage('Q', text);
export const parse = (name: string, text: string): Buffer => encodeMessage('P', name, text, Buffer.alloc(2));
export const execute = (portal = '', rows = 0): Buffer => encodeMessage('E', portal, rows);

export function bind(portal: string, statement: string, ...values: (string | null)[]): Buffer {
  const encoded = values.flatMap((value) => (value === null ? [-1] : [Buffer.byteLength(value), Buffer.from(value)]));
  return encodeMessage('B', portal, statement, values.length, ...encoded, Buffer.alloc(2));
}

/** Runs a statement with the extended protocol, without Sync. */
export function run(text: string, ...values: (string | null)[]): Buffer {
  return Buffer.concat([parse('', text), bind('', '', ...values), execute()]);
}
