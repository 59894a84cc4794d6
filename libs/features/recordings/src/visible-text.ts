import { setImmediate as nextTurn } from 'node:timers/promises';
import { NO_PARTIAL_LINE, splitLines } from './visible-lines.ts';
import type { PartialLine } from './visible-lines.ts';

/** Number of characters to process before yielding to the event loop, which is a few milliseconds of work. */
const CHARACTERS_PER_TURN = 65_536;

/**
 * Converts asciicast events to the text that a user saw. The result is the lines in UTF-8, each ending with a newline,
 * then a zero byte, then the time of each line in seconds, separated by commas.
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
  let partial = previous;
  const add = (line: string, seconds: number): void => {
    lines.push(`${line}\n`);
    times.push(seconds);
  };
  let processed = 0;
  for (const event of events.toString().split('\n')) {
    processed += event.length;
    if (processed > CHARACTERS_PER_TURN) processed = await nextTurn(0);
    const output = parseOutput(event);
    if (output !== undefined) partial = splitLines(partial, output, add);
  }
  if (isLast) splitLines(partial, { ...partial, text: '\n' }, add);
  const text = Buffer.from(`${lines.join('')}\0${times.join(',')}`);
  return { text, partial: isLast ? NO_PARTIAL_LINE : partial };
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
