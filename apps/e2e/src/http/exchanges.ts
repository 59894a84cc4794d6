/** Unusual HTTP exchanges that must look the same to both ends with and without Xylem. Strings hold Latin-1 bytes. */

export interface ScriptedExchange {
  readonly name: string;
  /** The request line without its version. Defaults to `GET /`. */
  readonly line?: string;
  readonly version?: '1.0';
  /** Request headers other than Host, each with its CRLF. */
  readonly headers?: string;
  readonly body?: string;
  /** What the server sends. Defaults to a plain 200 response. */
  readonly response?: string;
  /** Whether the server responds as soon as it has the request head. */
  readonly isEarly?: boolean;
  /** Whether the server closes the connection after its response. */
  readonly closes?: boolean;
  /** Whether the response has nonstandard syntax, in which case a proxy must not reuse the connection. */
  readonly isLoose?: boolean;
  /** What arrives instead if the client speaks HTTP/2, or false if HTTP/2 cannot express the exchange. */
  readonly overHttp2?: false | Pick<ScriptedExchange, 'headers' | 'response'>;
  /**
   * An optional second exchange. The client sends `client` once it has received `cue`, and the server then responds
   * with `server`.
   */
  readonly next?: { readonly cue: string; readonly client: string; readonly server: string };
}

const utf8 = (text: string): string => Buffer.from(text).toString('latin1');
const OK = 'HTTP/1.1 200 OK\r\n';
const CHUNKED = 'Transfer-Encoding: chunked\r\n';
const ALL_BYTES = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));
/** The UTF-8 encoding of "à" ends in the byte 0xA0, which JavaScript treats as white space. */
const FILE_NAME = utf8('Content-Disposition: attachment; filename="Grüße 日本語.txt"; note=voilà\r\n');
const LARGE_HEADERS = Array.from({ length: 64 }, (_, index) => `X-${index + 10}: ${'v'.repeat(1_016)}\r\n`).join('');
const MANY_HEADERS = 'A: b\r\n'.repeat(2_500);

export function okResponse(headers = ''): string {
  return `${OK}${headers}Content-Length: 2\r\n\r\nok`;
}

function upgrade(protocol: string): Pick<ScriptedExchange, 'headers' | 'response' | 'next' | 'overHttp2'> {
  const headers = `Connection: Upgrade\r\nUpgrade: ${protocol}\r\n`;
  return {
    headers,
    overHttp2: false,
    response: `HTTP/1.1 101 Switching Protocols\r\n${headers}X-Name: ${utf8('é')}\r\n\r\ngreeting`,
    next: { cue: 'greeting', client: ALL_BYTES, server: `${ALL_BYTES}goodbye` },
  };
}

const TARGETS = [
  "/a/./b/../c?q='x'",
  '//a//b',
  '/%2e%2E/%2F%zz?',
  '/a\\b|c^d`e{f}"<>?x=[1]&&y=%ff',
  `/${'p'.repeat(8_000)}`,
];

export const EXCHANGES: readonly ScriptedExchange[] = [
  ...TARGETS.map((target) => ({ name: `the target ${target.slice(0, 30)}`, line: `GET ${target}` })),
  ...['PROPFIND', 'PATCH', 'QUERY', 'DELETE', 'POST'].map((method) => ({
    name: `${method} without a body`,
    line: `${method} /`,
    ...(method === 'POST' && { overHttp2: { headers: 'Content-Length: 0\r\n' } }),
  })),
  { name: 'OPTIONS *', line: 'OPTIONS *' },
  {
    name: 'header case, order and repetition',
    overHttp2: { headers: 'X-B: 1\r\nX-A: 2\r\nX-B: 3\r\nUser-Agent: a\r\nUser-Agent: b\r\nEmpty:\r\n' },
    headers: 'x-b: 1\r\nX-A: 2\r\nx-B: 3\r\nUser-Agent: a\r\nUser-Agent: b\r\nEmpty:\r\n',
    response: okResponse('eTAG: 1\r\nX-A: 2\r\nETag: 3\r\nEmpty:\r\n'),
  },
  {
    name: 'the usual spelling of headers',
    headers: 'SOAPAction: a\r\nDNT: 1\r\nsec-ch-ua: b\r\nX-Requested-With: c\r\n',
  },
  { name: 'raw UTF-8 in headers', headers: FILE_NAME, response: okResponse(FILE_NAME) },
  { name: 'raw UTF-8 after Content-Length', response: `${OK}Content-Length: 2\r\n${FILE_NAME}\r\nok` },
  { name: 'raw UTF-8 in a chunked response', response: `${OK}${FILE_NAME}${CHUNKED}\r\n2\r\nok\r\n0\r\n\r\n` },
  { name: 'raw UTF-8 in a response to HEAD', line: 'HEAD /', response: `${OK}Content-Length: 5\r\n${FILE_NAME}\r\n` },
  {
    name: 'cookies',
    overHttp2: { headers: 'Cookie: a=1;b="x y";  c; d=4\r\n' },
    headers: 'Cookie: a=1;b="x y";  c\r\nCookie: d=4\r\n',
    response: okResponse('Set-Cookie: a=1;Expires=Wed, 21 Oct 2037 07:28:00 GMT\r\nset-cookie: b=2\r\n'),
  },
  {
    name: 'a relative redirect and Refresh',
    response: "HTTP/1.1 302 Found\r\nLocation: ../a?b='c'\r\nRefresh: 1;url=/x\r\nContent-Length: 0\r\n\r\n",
  },
  {
    name: 'an unregistered status and reason',
    overHttp2: false,
    response: `HTTP/1.1 799 ${utf8('Très bien')}\r\nContent-Length: 0\r\n\r\n`,
  },
  { name: 'no reason phrase', response: 'HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n' },
  { name: '64 KiB of headers', headers: LARGE_HEADERS, response: okResponse(LARGE_HEADERS) },
  {
    name: 'thousands of headers before Content-Length',
    // HTTP/2 adds 32 bytes to the size of each header, which takes these beyond the limit.
    overHttp2: false,
    line: 'POST /',
    headers: `${MANY_HEADERS}Content-Length: 2\r\n`,
    body: 'hi',
    response: okResponse(MANY_HEADERS),
  },
  { name: 'HEAD with a chunked resource', line: 'HEAD /', response: `${OK}${CHUNKED}\r\n` },
  { name: '205 in chunks', response: `HTTP/1.1 205 Reset Content\r\n${CHUNKED}\r\n0\r\n\r\n` },
  {
    name: '205 with a body',
    response: 'HTTP/1.1 205 Reset Content\r\nContent-Length: 2\r\n\r\nok',
    overHttp2: { response: `HTTP/1.1 205\r\n${CHUNKED}\r\n0\r\n\r\n` },
  },
  { name: '204', response: 'HTTP/1.1 204 No Content\r\n\r\n' },
  {
    name: '304 with a length',
    headers: 'If-None-Match: "a"\r\n',
    response: 'HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n',
  },
  {
    name: 'a compressed range',
    headers: 'Range: bytes=0-255\r\n',
    response: `HTTP/1.1 206 Partial Content\r\nContent-Encoding: gzip\r\nContent-Length: 256\r\n\r\n${ALL_BYTES}`,
  },
  { name: 'GET with a body', headers: 'Content-Length: 256\r\n', body: ALL_BYTES },
  { name: 'an empty POST', line: 'POST /', headers: 'Content-Length: 0\r\n' },
  {
    name: 'chunk extensions and trailers',
    line: 'POST /',
    headers: `TE: trailers\r\nConnection: TE\r\nTrailer: Sum\r\n${CHUNKED}`,
    body: '02;a=b\r\nhi\r\n0\r\nSum: 1\r\n\r\n',
    response: `${OK}Trailer: Sum\r\n${CHUNKED}\r\nA;x="y"\r\n0123456789\r\n000\r\nSum: 2\r\nsum: ${utf8('é')}\r\n\r\n`,
  },
  {
    name: '102 and 103 before the response',
    response: `HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\nlink: </b>\r\n\r\n${okResponse()}`,
  },
  {
    name: 'Expect: 100-continue, accepted',
    line: 'PUT /',
    headers: 'Expect: 100-continue\r\nContent-Length: 2\r\n',
    isEarly: true,
    response: 'HTTP/1.1 100 Continue\r\n\r\n',
    next: { cue: 'Continue', client: 'hi', server: okResponse() },
  },
  {
    name: 'Expect: 100-continue, refused',
    line: 'PUT /',
    headers: 'Expect: 100-continue\r\nContent-Length: 2\r\n',
    isEarly: true,
    response: 'HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n',
  },
  { name: 'an unknown expectation', headers: 'Expect: something\r\n' },
  {
    name: 'an early 413 to a large upload',
    line: 'PUT /',
    headers: 'Content-Length: 900000000\r\n',
    body: 'x'.repeat(4_000_000),
    isEarly: true,
    closes: true,
    response: 'HTTP/1.1 413 Too Large\r\nContent-Length: 3\r\n\r\nbig',
  },
  {
    name: 'a response that streams during the upload',
    line: 'POST /',
    headers: CHUNKED,
    body: '1\r\na\r\n',
    isEarly: true,
    response: `${OK}${CHUNKED}\r\n5\r\nfirst\r\n`,
    next: { cue: 'first', client: '1\r\nb\r\n0\r\n\r\n', server: '4\r\nlast\r\n0\r\n\r\n' },
  },
  {
    name: 'server-sent events whose head comes first',
    response: `${OK}Content-Type: text/event-stream\r\n\r\n`,
    closes: true,
    next: { cue: 'event-stream', client: '', server: 'data: 1\n\n' },
  },
  { name: 'an HTTP/1.0 client', version: '1.0', overHttp2: false, response: `${OK}${CHUNKED}\r\n2\r\nok\r\n0\r\n\r\n` },
  { name: 'an HTTP/1.0 server without a length', response: `HTTP/1.0 200 OK\r\n\r\n${ALL_BYTES}`, closes: true },
  { name: 'a body that is cut off', response: `${OK}Content-Length: 9\r\n\r\nhalf`, closes: true },
  { name: 'chunks that are cut off', response: `${OK}${CHUNKED}\r\n4\r\nhalf\r\n`, closes: true },
  { name: 'bare line feeds', response: 'HTTP/1.1 200 OK\nX-A: 1\nContent-Length: 2\n\nok', isLoose: true },
  { name: 'bare line feeds in chunks', response: `${OK}${CHUNKED}\r\n2\nok\n0\n\n`, isLoose: true },
  { name: 'folded lines', response: okResponse('X-A: 1\r\n  2\r\n\t3\r\n'), isLoose: true },
  { name: 'a space before the colon', response: okResponse('X-A : 1\r\n'), isLoose: true },
  { name: 'a repeated Content-Length', response: okResponse('Content-Length: 2\r\n'), isLoose: true },
  {
    name: 'both a length and chunks',
    response: `${OK}Content-Length: 1\r\n${CHUNKED}\r\n2\r\nok\r\n0\r\n\r\n`,
    isLoose: true,
  },
  ...['websocket', 'SPDY/3.1', 'tailscale-control-protocol'].map((name) => ({
    name: `an upgrade to ${name}`,
    ...upgrade(name),
  })),
  {
    name: 'an upgrade with a body, as Docker sends it',
    line: 'POST /exec',
    ...upgrade('tcp'),
    headers: 'Connection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n',
    body: '{}',
  },
  {
    name: 'an upgrade that the server declines with a large page',
    overHttp2: false,
    headers: 'Connection: Upgrade\r\nUpgrade: websocket\r\n',
    response: `${OK}Content-Length: 2000000\r\n\r\n${'x'.repeat(2_000_000)}`,
  },
  {
    name: '426 Upgrade Required',
    response: 'HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nContent-Length: 0\r\n\r\n',
  },
];
