import { setImmediate as nextTurn } from 'node:timers/promises';
import { stripVTControlCharacters } from 'node:util';

/** Output that does not end with a newline yet. */
export interface PartialLine {
  readonly seconds: number;
  readonly text: string;
}

export const NO_PARTIAL_LINE: PartialLine = { seconds: 0, text: '' };

/** Matches cursor movements such as `ESC [ 5 ; 1 H`, with which full-screen programs position their lines. */
const MOVES = /\u001b\[[\d;]*[ABHfd]/g;
const COLOURS = /\u001b\[[\d;]*[mK]/g;
const CONTROLS = /[\u0000-\u001f\u007f-\u009f\u202a-\u202e\u2066-\u2069]+/g;
const MAX_LINE = 16_384;
/** The pieces of a longer line overlap by the length of the longest search text, so that no match is cut in two. */
const OVERLAP = 200;
/** Input processed between turns of the event loop. It takes a few milliseconds. */
const CHARACTERS_PER_TURN = 65_536;

/**
 * Converts asciicast events to the text that a user saw. The result is the lines in UTF-8, each ending with a newline,
 * then a zero byte, then the start time of each line in seconds, separated by commas.
 *
 * @param previous The partial line that the preceding events left.
 * @param isLast Whether to include the final partial line instead of returning it.
 */
export async function extractVisibleText(
  events: Buffer,
  previous: PartialLine,
  isLast: boolean,
): Promise<{ readonly text: Buffer; readonly partial: PartialLine }> {
  const lines: string[] = [];
  const times: number[] = [];
  let { text: rest, seconds } = previous;
  const add = (raw: string): void => {
    const line = visibleLine(raw);
    if (line === '') return;
    lines.push(`${line}\n`);
    times.push(seconds);
  };
  let processed = 0;
  for (const event of events.toString().split('\n')) {
    processed += event.length;
    if (processed > CHARACTERS_PER_TURN) processed = await nextTurn(0);
    const output = parseOutput(event);
    if (output === undefined) continue;
    if (rest === '') seconds = output.seconds;
    const complete = output.text.split('\n');
    const tail = complete.pop() ?? '';
    for (const line of complete) {
      add(rest + line);
      [rest, seconds] = ['', output.seconds];
    }
    rest += tail;
    if (rest.length < MAX_LINE) continue;
    add(rest);
    [rest, seconds] = [rest.slice(-OVERLAP), output.seconds];
  }
  if (isLast) add(rest);
  const text = Buffer.from(`${lines.join('')}\0${times.join(',')}`);
  return { text, partial: isLast ? NO_PARTIAL_LINE : { seconds, text: rest } };
}

/** Replaces each run of control characters with a space. */
export function withoutControls(text: string): string {
  return text.replace(CONTROLS, ' ').trim();
}

function parseOutput(event: string): PartialLine | undefined {
  if (!event.startsWith('[')) return undefined;
  try {
    const [seconds, kind, text] = JSON.parse(event) as readonly unknown[];
    return kind === 'o' && typeof seconds === 'number' && typeof text === 'string' ? { seconds, text } : undefined;
  } catch {
    // A crash can leave an incomplete last line.
    return undefined;
  }
}

/** Most lines have no escape sequences except colours, so the slower steps run only where they are needed. */
function visibleLine(raw: string): string {
  let line = raw.replace(COLOURS, '');
  if (line.includes('\u001b') || line.includes('\u009b')) line = stripVTControlCharacters(line.replace(MOVES, ' '));
  return withoutControls(line.includes('\b') ? applyBackspaces(line) : line.trim());
}

function applyBackspaces(line: string): string {
  const typed: string[] = [];
  for (const character of line) {
    if (character === '\b') typed.pop();
    else typed.push(character);
  }
  return typed.join('');
}
