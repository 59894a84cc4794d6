import { encodeLosslessUtf8 } from '@xylem/base';
import { EVENT_CODE } from './segment.ts';
import type { RecordedEvent } from './segment.ts';
import { LINE_END } from './statement-format.ts';
import { isDatabaseSession, listStatements } from './statements.ts';

/** Yields the output, commands and paths of a session, or its statements, as the bytes that were sent. */
export function* listRawBytes(events: readonly RecordedEvent[]): Generator<Uint8Array, void> {
  if (isDatabaseSession(events)) return yield* listRawStatements(events);
  for (const [index, [, code, data]] of events.entries()) {
    if (code === EVENT_CODE.bytes) yield Buffer.from(data, 'base64');
    else if (code === EVENT_CODE.output && events[index + 1]?.[1] !== EVENT_CODE.bytes) yield Buffer.from(data);
  }
}

function* listRawStatements(events: readonly RecordedEvent[]): Generator<Uint8Array, void> {
  for (const { text, sameTextAs, outcome, parameters, error } of listStatements(events, (piece) => piece)) {
    if (outcome === 'gap') continue;
    const lines = [sameTextAs === undefined ? text : `(same as statement ${sameTextAs})`, parameters, error];
    const joined = lines.filter((line) => line !== undefined).join(LINE_END);
    yield encodeLosslessUtf8(outcome === 'continues' ? joined : joined + LINE_END);
  }
}
