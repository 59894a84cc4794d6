/** Lets a test that writes and reads HTTP/1.1 text send its request over HTTP/2. */
import { STATUS_CODES } from 'node:http';
import { connect } from 'node:http2';
import type { ClientHttp2Stream } from 'node:http2';
import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { parseMessage } from './messages.ts';

const OPTIONS = {
  maxHeaderListPairs: 10_000,
  maxSendHeaderBlockLength: 1_000_000,
  strictSingleValueFields: false,
  settings: { maxHeaderListSize: 1_000_000 },
};

/** Returns a stream for one request, whose head must be written at once. */
export function connectOverHttp2(port: number): Duplex {
  const [near, far] = duplexPair();
  const session = connect(`http://127.0.0.1:${port}`, OPTIONS).on('error', () => far.end());
  let [text, sentBytes] = ['', 0];
  let stream: ClientHttp2Stream | undefined;
  far.on('error', () => undefined);
  far.on('data', (chunk: Buffer) => {
    const request = parseMessage((text += chunk.toString('latin1')), 'request', false);
    if (request === undefined) return;
    if (stream === undefined) {
      const [first = '', ...lines] = text.slice(0, text.indexOf('\r\n\r\n')).split('\r\n');
      const [method = '', path = ''] = first.split(' ');
      const fields = lines.filter((line) => !/^(?:Connection|Transfer-Encoding):/.test(line)).flatMap(splitField);
      const endStream = request.isComplete && request.body === '';
      const head = [':method', method, ':path', path, ...fields.with(0, ':authority')];
      stream = session.request(head, { endStream, waitForTrailers: request.trailers.length > 0 });
      stream.on('wantTrailers', () => stream?.sendTrailers(Object.fromEntries(request.trailers.map(splitField))));
      printResponse(stream, far, method);
    }
    if (request.body.length > sentBytes) stream.write(request.body.slice(sentBytes), 'latin1');
    sentBytes = request.body.length;
    if (request.isComplete) stream.end();
  });
  return near.once('close', () => session.destroy());
}

function splitField(line: string): [string, string] {
  const colon = line.indexOf(':');
  return [line.slice(0, colon), line.slice(colon + 2)];
}

function formatFields(raw: readonly string[]): string {
  return raw.map((each, index) => (index % 2 === 0 ? `${each}: ` : `${each}\r\n`)).join('');
}

function printResponse(stream: ClientHttp2Stream, output: Duplex, method: string): void {
  let [isChunked, trailers] = [false, ''];
  const print = (text: string): void => void output.write(text, 'latin1');
  const printHead = (headers: object, _flags: number, [, status = '', ...raw]: string[]): void => {
    isChunked = !('content-length' in headers) && method !== 'HEAD' && !/^(?:1|204|304)/.test(status);
    const framing = isChunked ? 'Transfer-Encoding: chunked\r\n' : '';
    print(`HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${formatFields(raw)}${framing}\r\n`);
  };
  stream.on('headers', printHead).on('response', printHead).setEncoding('latin1');
  stream.on('data', (data: string) => print(isChunked ? `${data.length.toString(16)}\r\n${data}\r\n` : data));
  stream.on('trailers', (_headers: unknown, _flags: number, raw: string[]) => (trailers = formatFields(raw)));
  stream.on('end', () => isChunked && !stream.rstCode && print(`0\r\n${trailers}\r\n`));
  stream.on('error', () => output.end()).on('close', () => output.end());
}
