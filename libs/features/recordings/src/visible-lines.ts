/** Turns terminal output into lines of text, for the search and for the transcript in the web UI. */

/** Output that does not end with a newline yet. */
export interface PartialLine {
  readonly seconds: number;
  readonly text: string;
}

export const NO_PARTIAL_LINE: PartialLine = { seconds: 0, text: '' };

/** Matches cursor movements such as `ESC [ 5 ; 1 H`, with which full-screen programs position their lines. */
const MOVES = /\u001b\[[\d;]*[ABHfd]/g;
const COLOURS = /\u001b\[[\d;]*[mK]/g;
/** Matches a control sequence, an operating system command or another escape sequence of ECMA-48. */
const ESCAPES =
  /(?:\u001b\[|\u009b)[0-?]*[ -/]*[@-~]|\u001b\][^\u0000-\u001f\u0080-\u009f]*(?:\u0007|\u001b\\|\u009c)|\u001b[ -/]*[0-~]/g;
const CONTROLS = /[\u0000-\u001f\u007f-\u009f\u202a-\u202e\u2066-\u2069]+/g;
const MAX_LINE = 16_384;
/**
 * Lines longer than MAX_LINE are split into pieces that overlap by the maximum search text length, so that no match is
 * missed.
 */
const OVERLAP = 200;
/** A longer line is the output of a full-screen program, whose text may be gone by its end. Its start time counts. */
const MAX_TYPED_LINE = 2_048;
const MAX_TRANSCRIPT_LINES = 200_000;
/** Number of characters to transcribe before yielding, so that the browser can render. */
const CHARACTERS_PER_TASK = 262_144;

export interface Transcript {
  /** Each line has the time at which it was completed, so that seeking to that time shows the whole line. */
  readonly lines: readonly PartialLine[];
  /** True if later lines are left out. */
  readonly isCut: boolean;
}

/**
 * Calls `add` with each line that `output` completes, and the time to which a search leads. That is when the line was
 * completed, because a command's line begins with a prompt that may be much older. Returns the remaining partial line.
 */
export function splitLines(
  previous: PartialLine,
  output: PartialLine,
  add: (line: string, seconds: number) => void,
): PartialLine {
  let { text: rest, seconds } = previous;
  if (rest === '') seconds = output.seconds;
  const finish = (raw: string, kept: string): void => {
    const line = visibleLine(raw);
    if (line !== '') add(line, raw.length > MAX_TYPED_LINE ? seconds : output.seconds);
    [rest, seconds] = [kept, output.seconds];
  };
  const complete = output.text.split('\n');
  const tail = complete.pop() ?? '';
  for (const line of complete) finish(rest + line, '');
  rest += tail;
  if (rest.length >= MAX_LINE) finish(rest, rest.slice(-OVERLAP));
  return { seconds, text: rest };
}

/** Lists the output and the markers of asciicast events. */
export async function transcribe(events: Iterable<readonly [number, string, string]>): Promise<Transcript> {
  const lines: PartialLine[] = [];
  let [partial, seconds, processed] = [NO_PARTIAL_LINE, 0, 0];
  const add = (text: string): void => void lines.push({ seconds, text });
  for (const [time, kind, data] of events) {
    if (lines.length > MAX_TRANSCRIPT_LINES) break;
    if (kind !== 'o' && kind !== 'm') continue;
    seconds = time;
    partial = splitLines(partial, { seconds, text: kind === 'm' ? `\n[${data}]\n` : data.replace(MOVES, '\n') }, add);
    processed += data.length;
    if (processed > CHARACTERS_PER_TASK) processed = await new Promise<number>((resolve) => setTimeout(resolve, 0, 0));
  }
  splitLines(partial, { seconds, text: '\n' }, add);
  return { lines: lines.slice(0, MAX_TRANSCRIPT_LINES), isCut: lines.length > MAX_TRANSCRIPT_LINES };
}

/** Replaces each run of control characters with a space. */
export function withoutControls(text: string): string {
  return text.replace(CONTROLS, ' ').trim();
}

/** Most lines have no escape sequences except colours, so the slower steps run only where they are needed. */
function visibleLine(raw: string): string {
  let line = raw.replace(COLOURS, '');
  if (line.includes('\u001b') || line.includes('\u009b')) line = line.replace(MOVES, ' ').replace(ESCAPES, '');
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
