/**
 * Sanitizes recorded output for display in a terminal. Only text, colours, cursor movement and erasure are kept, so
 * that the output cannot set the clipboard or title, trigger terminal replies, or remap keys.
 */

const ESC = '\u001b';
/**
 * An escape sequence that is not complete after this many characters is treated as text, so that it cannot hide the
 * rest of the output.
 */
const MAX_SEQUENCE = 4_096;

/** Control strings (OSC, DCS, SOS, PM, APC), control sequences, and other escape sequences, also in their 8-bit forms. */
const STRING_START = String.raw`(?:\x1b[\]PX^_]|[\x90\x98\x9d-\x9f])[^\x07\x18\x1a\x1b\x90-\x9f\r\n]{0,${MAX_SEQUENCE}}`;
const CSI_START = String.raw`(?:\x1b\[|\x9b)[0-?]{0,64}[ -/]{0,4}`;
const ESCAPE_START = String.raw`\x1b[ -/]{0,4}`;
const TOKEN = new RegExp(
  [
    String.raw`${STRING_START}(?:\x07|\x9c|\x1b\\)`,
    `${CSI_START}[@-~]`,
    `${ESCAPE_START}[0-~]`,
    String.raw`[\x00-\x07\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]`,
  ].join('|'),
  'g',
);
const UNFINISHED = new RegExp(String.raw`(?:${STRING_START}\x1b?|${CSI_START}|${ESCAPE_START})$`);

const ALLOWED = new RegExp(
  `^(?:${[
    // Colours and attributes.
    String.raw`\x1b\[[\d;:]*m`,
    // Cursor movement, insertion, deletion, scrolling and the scrolling region.
    String.raw`\x1b\[\d{0,4}[@A-GIKLMPSTXZ\x60abde]`,
    String.raw`\x1b\[\d{0,4}(?:;\d{0,4})?[Hfr]`,
    String.raw`\x1b\[[su]`,
    String.raw`\x1b[78DEM]`,
    // Erasure of the screen, but not of the scrollback.
    String.raw`\x1b\[[012]?J`,
    // Insert mode, wrapping, the cursor's visibility and the alternate screen.
    String.raw`\x1b\[(?:4|\?(?:7|25|47|1047|1049))[hl]`,
    // Line drawing characters.
    String.raw`\x1b[()][0B]|[\x0e\x0f]`,
  ].join('|')})$`,
);
const ALTERNATE_SCREEN = /^\u001b\[\?(47|1047|1049)([hl])$/;
const RESET_ATTRIBUTES = `${ESC}[0m${ESC}(B${ESC})B\u000f${ESC}[4l${ESC}[?7h${ESC}[?25h`;

/** Filters one stream of output, in which a sequence may span several writes. */
export class OutputFilter {
  #unfinished = '';
  /** The mode with which the alternate screen was entered, while it is shown. */
  #alternateScreen: string | undefined;

  write(output: string): string {
    const text = this.#unfinished + output;
    this.#unfinished = UNFINISHED.exec(text.slice(-MAX_SEQUENCE))?.[0] ?? '';
    return text.slice(0, text.length - this.#unfinished.length).replace(TOKEN, (token) => this.#filter(token));
  }

  /** Returns the output that undoes every mode that `write` can have set. */
  restore(): string {
    const leave = this.#alternateScreen === undefined ? '' : `${ESC}[?${this.#alternateScreen}l`;
    [this.#unfinished, this.#alternateScreen] = ['', undefined];
    // Save and restore the cursor (ESC 7, ESC 8), because resetting the scrolling region moves it.
    return `${leave}${ESC}7${ESC}[r${ESC}8${RESET_ATTRIBUTES}`;
  }

  #filter(token: string): string {
    if (token === `${ESC}c`) return `${RESET_ATTRIBUTES}${ESC}[r${ESC}[H${ESC}[2J`;
    const [, mode, change] = ALTERNATE_SCREEN.exec(token) ?? [];
    if (mode !== undefined) this.#alternateScreen = change === 'h' ? mode : undefined;
    return ALLOWED.test(token) ? token : '';
  }
}

/**
 * Converts terminal output to plain text. Text that a carriage return or erasure would overwrite is kept, on its own
 * line.
 */
export class PlainTextFilter {
  readonly #filter = new OutputFilter();
  #isAtLineStart = true;
  #hasReturned = false;

  write(output: string): string {
    const drawn = this.#filter
      .write(output)
      .replace(/\u001b\[[\d;]*[ABEFHdf]|[\v\f]/g, '\r')
      .replace(/\u001b\[\d*C/g, ' ')
      .replace(/\u001b(?:\[[^@-~]*|[()])?.|[\u000e\u000f]/g, '')
      // Show deleted characters as ⌫. A shell echoes a deletion as backspace, space, backspace.
      .replace(/\u0008 \u0008|\u0008/g, '⌫');
    return drawn.replace(/[\r\n]|[^\r\n]+/g, (piece) => {
      const mustBreak = this.#hasReturned && !this.#isAtLineStart && piece !== '\n';
      this.#hasReturned = piece === '\r';
      if (piece === '\r') return '';
      this.#isAtLineStart = piece === '\n';
      return mustBreak ? `\n${piece}` : piece;
    });
  }

  /** Returns a line feed if the last line is unterminated. */
  end(): string {
    return this.#isAtLineStart ? '' : this.write('\n');
  }
}
