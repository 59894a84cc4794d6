/**
 * Masks the passwords in SQL. If the masker mistook code for a string, a user could hide a statement in a "password".
 * It therefore mimics the server's lexer only while the tokens are the same under every session setting. Once they
 * depend on `sql_mode`, `standard_conforming_strings`, the character set or the server's version, it masks the rest of
 * the text with embedded-passwords.ts. Strings in this file hold one byte per character.
 */
import type { DatabaseProtocol } from '../types.ts';
import { AFTER_CODE, CodePosition } from './code-position.ts';
import type { CodeKind } from './code-position.ts';
import { EmbeddedPasswordMasker, MASK, WORD } from './embedded-passwords.ts';
import { PasswordPosition } from './password-position.ts';

/** A string, quoted name or comment. */
interface Span {
  readonly opening: string;
  /** Matches the span's closing delimiter, and the escapes and nested openings that affect where the span ends. */
  readonly marks: RegExp;
  readonly isSecret: boolean;
  /** The kind of code that the string may contain, such as the body of a function, until it has been examined. */
  code: CodeKind | undefined;
  depth: number;
}

/**
 * Matches an identifier. `ambiguousEnd` captures a following symbol that could be the second byte of a GBK or Shift JIS
 * character.
 */
const NAME = String.raw`[\w\x80-\xff][\w$\x80-\xff]*(?<ambiguousEnd>(?<=[\x80-\xff])[@[-^\x60{-~])?`;
const TOKENS: Readonly<Record<DatabaseProtocol, RegExp>> = {
  postgres: tokenPattern(
    String.raw`\0|\$?\d[\w.]*[$'\x80-\xff]|\$\w*[\x80-\xff]|\$\w{64}`,
    String.raw`[eE]?'|"|--|/\*|\$(?:[A-Za-z_]\w*)?\$`,
    String.raw`\$\d+|\d[\w.]*`,
  ),
  mysql: tokenPattern(
    String.raw`[\0$[\\]|/\*(?:[!+]|M!)|--[\x7f-\xff]`,
    String.raw`['"\x60#]|--(?=[\0- ])|/\*`,
    String.raw`\?`,
  ),
};
/**
 * Matches the quotes and escapes in a string. `\x81_` counts, because PostgreSQL converts it to a backslash in
 * SHIFT_JIS_2004.
 */
const SINGLE_QUOTED = /\x81_(?:\\*'|\\{256})|[\x80-\xff]\\+'|[\x80-\xff]\\{256}|\\[\\']|''?/g;
const MARKS: Readonly<Record<DatabaseProtocol, Readonly<Record<string, RegExp>>>> = {
  postgres: { "'": SINGLE_QUOTED, "e'": SINGLE_QUOTED, '"': /""?/g, '--': /[\n\r]/g, '/*': /\/\*|\*\//g },
  mysql: {
    "'": SINGLE_QUOTED,
    '"': /[\x80-\xff]\\+"|[\x80-\xff]\\{256}|\\[\\"]|""?/g,
    '`': /[\x80-\xff]`|``?/g,
    '--': /\n/g,
    '#': /\n/g,
    '/*': /\*\//g,
  },
};
const COMMENTS: ReadonlySet<string> = new Set(['--', '#', '/*']);
const QUOTED_WORD = new RegExp(`(?!,)${WORD}(?=')(?!'')`, 'y');
/**
 * Matches a password that ends a statement and lacks its single quotes. The server rejects the statement, but the user
 * is likely to retry with the same password.
 */
const MISQUOTED = /("?)\w(?:[\w!%&+.?^]|-(?!-)){0,255}\1(?=\s{0,32}(?:;|$))/y;
/** The words that can follow PASSWORD at the end of a valid statement. PASSWORD itself may be the name of a role. */
const LAST_KEYWORDS =
  /^"?(?:null|expire|password|(?:no)?(?:superuser|create(?:db|role)|inherit|login|replication|bypassrls))"?$/i;
/** Matches a run of comma-separated constants. Such lists make up most of a dump, so they are skipped in one step. */
const VALUES = /,(?:(?:-?[\d.]+|NULL|'[^'\\]*')?[(), \n]){0,1024}/y;
const MAY_HAVE_PASSWORD = /password|identified|:\/\//i;
/** Input is buffered up to this length, so that a shorter text is masked in one step, usually without the lexer. */
const WINDOW_CHARACTERS = 16_384;
const LOOKAHEAD_CHARACTERS = 1_024;
const MAX_SECRET_PARAMETERS = 64;
/**
 * The maximum length of a buffered function body. A body is read to its end before masking, because a LANGUAGE clause
 * can follow it.
 */
const MAX_CODE_CHARACTERS = 262_144;
const MAX_CODE_NESTING = 3;
const PLAIN_CONTENT = /(?:[^'\\]|''){0,16384}(?='(?!'))/y;

function tokenPattern(ambiguous: string, opening: string, other: string): RegExp {
  return new RegExp(
    `(?<blank>[ \\t-\\r]{1,256})|(?<ambiguous>${ambiguous})|(?<opening>${opening})|${other}|${NAME}|[^]`,
    'y',
  );
}

/** Masks one text, which arrives in pieces. */
export class PasswordMasker {
  readonly #protocol: DatabaseProtocol;
  #held = '';
  #lexer: MaskingLexer | undefined;

  constructor(protocol: DatabaseProtocol) {
    this.#protocol = protocol;
  }

  /** Undefined if the text has no password. Otherwise, the indexes of the parameters that are passwords. */
  get secretParameters(): readonly number[] | undefined {
    return this.#lexer?.hasPassword === true ? this.#lexer.secretParameters : undefined;
  }

  write(piece: string, isLast: boolean): string {
    const text = (this.#held += piece);
    if (!isLast && text.length < WINDOW_CHARACTERS) return '';
    this.#held = '';
    if (isLast && this.#lexer === undefined && !MAY_HAVE_PASSWORD.test(text)) return text;
    this.#lexer ??= new MaskingLexer(this.#protocol);
    return this.#lexer.write(text, isLast);
  }
}

class MaskingLexer {
  readonly secretParameters: number[] = [];
  readonly #protocol: DatabaseProtocol;
  readonly #position: PasswordPosition;
  readonly #kind: CodeKind;
  readonly #nesting: number;
  readonly #code: CodePosition | undefined;
  readonly #embedded = new EmbeddedPasswordMasker();
  #hasMasked = false;
  #isAmbiguous = false;
  #span: Span | undefined;
  #placeholders = 0;
  #text = '';
  #at = 0;
  #isLast = false;
  #output = '';

  constructor(protocol: DatabaseProtocol, kind: CodeKind = 'statements', nesting = 0) {
    this.#protocol = protocol;
    this.#kind = kind;
    this.#nesting = nesting;
    this.#position = new PasswordPosition(protocol);
    this.#code = protocol === 'postgres' ? new CodePosition(kind) : undefined;
  }

  get hasPassword(): boolean {
    return this.#hasMasked || this.#embedded.hasMasked || this.secretParameters.length > 0;
  }

  write(piece: string, isLast: boolean): string {
    [this.#text, this.#at, this.#isLast, this.#output] = [this.#text.slice(this.#at) + piece, 0, isLast, ''];
    const limit = this.#text.length - (isLast ? 0 : LOOKAHEAD_CHARACTERS);
    const maySkipValues = !MAY_HAVE_PASSWORD.test(this.#text);
    while (this.#at < limit && !this.#isAmbiguous) {
      if (this.#span?.code !== undefined) {
        if (!this.#readCode(this.#span, limit)) break;
      } else if (this.#span !== undefined) this.#readSpan(this.#span, limit);
      else if (maySkipValues && this.#text[this.#at] === ',') this.#skipValues();
      else this.#readToken();
    }
    if (this.#isAmbiguous || isLast) this.#output += this.#embedded.write(this.#takeUntil(this.#text.length), isLast);
    return this.#output;
  }

  #skipValues(): void {
    this.#output += this.#takeUntil(this.#at + (this.#match(VALUES)?.[0].length ?? 1));
    this.#advance(',');
  }

  #readToken(): void {
    const { next } = this.#position;
    const misquoted = next === 'certain' ? this.#match(MISQUOTED)?.[0] : undefined;
    if (misquoted !== undefined && !LAST_KEYWORDS.test(misquoted)) return this.#mask(misquoted.length);
    const match = this.#match(TOKENS[this.#protocol]);
    const token = match?.[0] ?? '';
    const { blank, ambiguous, ambiguousEnd, opening } = match?.groups ?? {};
    this.#isAmbiguous = (ambiguous ?? ambiguousEnd) !== undefined || this.#mayContinue(this.#at + token.length);
    // In SHIFT_JIS_2004 these bytes become the operator ~, after which $ can open a string.
    this.#isAmbiguous ||= token.includes('$') && token.includes('\x81\xb0');
    if (this.#isAmbiguous) return;
    if (next === 'certain' && /^0x[\da-f]+$/i.test(token)) return this.#mask(token.length);
    this.#output += this.#takeUntil(this.#at + token.length);
    if (opening !== undefined) return this.#openSpan(opening === "E'" ? "e'" : opening);
    if (blank !== undefined) return;
    this.#notePlaceholder(token);
    this.#advance(token.toLowerCase());
  }

  #advance(token: string): void {
    this.#position.advance(token);
    this.#code?.advance(token);
    if (this.#kind === 'block' && this.#position.next !== undefined)
      this.#position.next = this.#code?.isCredential === true ? 'certain' : 'likely';
  }

  #notePlaceholder(token: string): void {
    if (!token.startsWith(this.#protocol === 'mysql' ? '?' : '$')) return;
    this.#placeholders += 1;
    if (this.#position.next !== undefined && this.secretParameters.length < MAX_SECRET_PARAMETERS)
      this.secretParameters.push((token === '?' ? this.#placeholders : Number(token.slice(1))) - 1);
  }

  #openSpan(opening: string): void {
    const isComment = COMMENTS.has(opening);
    const isString = !isComment && opening !== (this.#protocol === 'mysql' ? '`' : '"');
    const isSecret = isString && this.#position.next === 'certain';
    const marks = MARKS[this.#protocol][opening] ?? new RegExp(opening.replaceAll('$', '\\$'), 'g');
    const code = isString && !isSecret && this.#nesting < MAX_CODE_NESTING ? this.#code?.next : undefined;
    this.#span = { opening, marks, isSecret, code, depth: 1 };
    // Do not advance `#position`, because an adjacent string would continue the password.
    if (isSecret) return this.#mask(0);
    if (opening.endsWith("'") && this.#position.next === 'likely') this.#maskQuotedWord();
    // Recognize a quoted `password`, because pg_dump can quote option names. Keep the quote in the token, so that SET
    // `password`, which sets a variable, is not mistaken for SET PASSWORD.
    const isKeyword = !isString && this.#text.startsWith(`password${opening}`, this.#at);
    if (!isComment) this.#advance(isKeyword ? `${opening}password` : opening);
  }

  /**
   * Masks the passwords in a string's content as in SQL code, if the server is certain to run the string as code.
   * Returns false if more input is needed.
   */
  #readCode(span: Span, limit: number): boolean {
    const { opening, code } = span;
    const isQuoted = opening.endsWith("'");
    const length = isQuoted
      ? (this.#match(PLAIN_CONTENT)?.[0].length ?? -1)
      : this.#text.indexOf(opening, this.#at) - this.#at;
    const end = this.#at + length;
    AFTER_CODE.lastIndex = end + (isQuoted ? 1 : opening.length);
    const ending = length < 0 ? undefined : AFTER_CODE.exec(this.#text)?.[1];
    const isWhole = length >= 0 && end < limit && (ending !== '' || this.#isLast);
    if (!isWhole && !this.#isLast && limit - this.#at < MAX_CODE_CHARACTERS) return false;
    span.code = undefined;
    const content = this.#text.slice(this.#at, end);
    if (!isWhole || ending === undefined || (isQuoted && content.includes('\x81_'))) return true;
    const lexer = new MaskingLexer(this.#protocol, code, this.#nesting + 1);
    const masked = lexer.write(isQuoted ? content.replaceAll("''", "'") : content, true);
    this.#output += this.#embedded.write(isQuoted ? masked.replaceAll("'", "''") : masked, true);
    this.#hasMasked ||= lexer.hasPassword;
    this.#at = end;
    return true;
  }

  #readSpan(span: Span, limit: number): void {
    const { marks, opening } = span;
    let end = this.#at;
    marks.lastIndex = end;
    for (let match; (match = marks.exec(this.#text)) !== null && match.index < limit;) {
      end = marks.lastIndex;
      const effect = classifyMark(match[0], opening);
      if (effect === 'opens') span.depth += 1;
      if (effect === 'closes') span.depth -= 1;
      if (effect === 'ambiguous') {
        this.#isAmbiguous = true;
        if (!span.isSecret) return;
        this.#at = end - 1;
        this.#output += this.#takeUntil(end);
        return this.#maskQuotedWord();
      }
      if (span.depth > 0) continue;
      this.#passContent(span, match.index, true);
      this.#output += this.#takeUntil(end);
      this.#span = undefined;
      return;
    }
    this.#passContent(span, Math.max(end, limit), false);
  }

  #passContent({ isSecret }: Span, end: number, isLast: boolean): void {
    const content = this.#takeUntil(end);
    if (!isSecret) this.#output += this.#embedded.write(content, isLast);
  }

  /** Whether a token reaches the end of the buffered text, and so may continue in the next piece. */
  #mayContinue(end: number): boolean {
    return end === this.#text.length && !this.#isLast;
  }

  #maskQuotedWord(): void {
    const word = this.#match(QUOTED_WORD)?.[0];
    if (word !== undefined) this.#mask(word.length);
  }

  #mask(length: number): void {
    this.#at += length;
    this.#output += MASK;
    this.#hasMasked = true;
  }

  #match(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at;
    return pattern.exec(this.#text);
  }

  #takeUntil(end: number): string {
    const taken = this.#text.slice(this.#at, end);
    this.#at = end;
    return taken;
  }
}

function classifyMark(mark: string, opening: string): 'content' | 'opens' | 'closes' | 'ambiguous' {
  if (mark === '/*') return 'opens';
  if (mark === '\\\\' || mark === "''" || mark === '""' || mark === '``') return 'content';
  // In a multibyte character set, the quote or backslash after a high byte may be part of the same character.
  if (mark >= '\x80') return 'ambiguous';
  if (!mark.startsWith('\\')) return 'closes';
  return opening === "e'" ? 'content' : 'ambiguous';
}
