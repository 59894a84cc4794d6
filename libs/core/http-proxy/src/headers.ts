/** A header's name and value. Both are Latin-1 strings, so each character stands for one byte on the wire. */
export type HeaderField = readonly [name: string, value: string];
/** Headers in their original order and letter case, including repeated ones. */
export type HeaderList = readonly HeaderField[];

/** Size limit of a request or response head: 64 KiB of headers, plus room for the first line and Xylem's cookie. */
export const MAX_HEAD_BYTES = 72 * 1_024;

/** Headers that apply to a single connection (RFC 9110, 7.6.1 and 11.7; RFC 9113, 8.2.2). */
const HOP_BY_HOP: ReadonlySet<string> = new Set([
  'connection',
  'http2-settings',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authorization',
  'proxy-connection',
  'te',
  'transfer-encoding',
  'upgrade',
]);
/** Headers that frame or route a message. `Connection` cannot remove them, and a trailer cannot set them. */
const STRUCTURAL: ReadonlySet<string> = new Set(['content-length', 'host']);

/** Converts Node's list of alternating names and values, leaving out HTTP/2 pseudo-headers. */
export function fromRawHeaders(raw: readonly string[]): HeaderList {
  const fields: HeaderField[] = [];
  for (let index = 0; index < raw.length; index += 2) {
    const [name = '', value = ''] = [raw[index], raw[index + 1]];
    if (!name.startsWith(':')) fields.push([name, value]);
  }
  return fields;
}

/** Converts headers to the object form that node:http2 takes. */
export function toHeaderObject(headers: HeaderList): Record<string, string[]> {
  const groups = Map.groupBy(headers, ([name]) => name.toLowerCase());
  return Object.fromEntries([...groups].map(([name, fields]) => [name, fields.map(([, value]) => value)]));
}

/**
 * Returns the same text for all names that a server may take for one header. CGI turns `-` into `_`, PHP also does so
 * with `.`, and lighttpd with all punctuation.
 */
export function foldHeaderName(name: string): string {
  return name.toLowerCase().replaceAll(/[^a-z0-9]/g, '-');
}

/** Names that browsers and common libraries do not spell by capitalizing each word. */
const IRREGULAR_NAMES = new Map(
  ['Content-MD5', 'DNT', 'Last-Event-ID', 'Sec-GPC', 'SOAPAction', 'X-CSRF-Token', 'X-CSRFToken', 'X-XSRF-TOKEN'].map(
    (name) => [name.toLowerCase(), name],
  ),
);

/** Returns the usual HTTP/1.1 spelling of an HTTP/2 header name, which some devices compare case-sensitively. */
export function spellHeaderName(name: string): string {
  if (name.startsWith('sec-ch-')) return name;
  return IRREGULAR_NAMES.get(name) ?? name.replaceAll(/(?:^|-)[a-z]/g, (start) => start.toUpperCase());
}

/** Returns the values of all headers called `name`, which must be given in lower case. */
export function headerValues(headers: HeaderList, name: string): string[] {
  return headers.filter(([each]) => each.toLowerCase() === name).map(([, value]) => value);
}

/** Returns the elements of a comma-separated header, in lower case. */
export function headerTokens(headers: HeaderList, name: string): string[] {
  return headerValues(headers, name)
    .flatMap((value) => value.split(','))
    .map((token) => trimWhitespace(token).toLowerCase())
    .filter((token) => token !== '');
}

/** Whether a response stays open by its media type: server-sent events, or the pictures of a camera. */
export function isEventStream(headers: HeaderList): boolean {
  return /^(?:text\/event-stream|multipart\/x-mixed-replace)/i.test(headerValues(headers, 'content-type')[0] ?? '');
}

/** Removes the headers with these names, which must be given in lower case. */
export function withoutHeaders(headers: HeaderList, ...names: readonly string[]): HeaderList {
  return headers.filter(([name]) => !names.includes(name.toLowerCase()));
}

/** Sets a header to a single value. An existing header keeps its position and letter case. */
export function withHeader(headers: HeaderList, name: string, value: string): HeaderList {
  const key = name.toLowerCase();
  const first = headers.findIndex(([each]) => each.toLowerCase() === key);
  return first === -1
    ? [...headers, [name, value]]
    : withoutHeaders(headers, key).toSpliced(first, 0, [headers[first]?.[0] ?? name, value]);
}

/** Removes the hop-by-hop headers, including those that `Connection` lists. */
export function endToEndHeaders(headers: HeaderList): HeaderList {
  const listed = new Set(headerTokens(headers, 'connection'));
  return headers.filter(([name]) => {
    const key = name.toLowerCase();
    return STRUCTURAL.has(key) || !(HOP_BY_HOP.has(key) || listed.has(key));
  });
}

/** Removes the fields that must not be sent as trailers (RFC 9110, 6.5.1). */
export function endToEndTrailers(trailers: HeaderList): HeaderList {
  return withoutHeaders(endToEndHeaders(trailers), ...STRUCTURAL);
}

/** Serializes headers for HTTP/1.1, including the empty line that ends them. */
export function formatHeaderBlock(headers: HeaderList): string {
  return `${headers.map(([name, value]) => `${name}: ${value}\r\n`).join('')}\r\n`;
}

/**
 * Trims spaces and tabs only. `String.trim` would also remove 0xA0, which can be the last byte of a UTF-8 character.
 */
export function trimWhitespace(text: string): string {
  let [start, end] = [0, text.length];
  while (text[start] === ' ' || text[start] === '\t') start += 1;
  while (end > start && (text[end - 1] === ' ' || text[end - 1] === '\t')) end -= 1;
  return text.slice(start, end);
}
