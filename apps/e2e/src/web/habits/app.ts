/** An app that knows nothing about Xylem, with a path for each browser habit. */
import { hash } from 'node:crypto';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { brotliCompressSync, gzipSync } from 'node:zlib';

export const FILE = Buffer.alloc(3_000_000, '0123456789');
/** The forms that have arrived, at any host. */
export const forms: string[] = [];

const SCRIPT = 'document.title = "<link rel=manifest href=/m>"';
const PACKED = gzipSync('<link rel=manifest href=/manifest><body>unpacked');
export const ODD_GZIP: Readonly<Record<string, Buffer>> = {
  'no trailer': PACKED.subarray(0, -8),
  'a wrong checksum': Buffer.concat([PACKED.subarray(0, -8), Buffer.alloc(8)]),
  'trailing bytes': Buffer.concat([PACKED, Buffer.from('\n<!-- 3 ms -->')]),
  'two members': Buffer.concat([PACKED, gzipSync(' twice')]),
};
const FORM = `<form method=post enctype=multipart/form-data><input name=text value="grüß &amp; dich">
<input type=file name=file><button name=submit value=save>Save</button></form>`;
const WORKER = `onactivate = (event) => event.waitUntil(clients.claim());
onfetch = (event) => event.respondWith(fetch(event.request));`;

type Reply = readonly [body: string | Buffer, headers?: OutgoingHttpHeaders, status?: number];

const ROUTES: Readonly<Record<string, (query: string, request: IncomingMessage) => Reply | Promise<Reply>>> = {
  '/': () => [`<body>${FORM}`],
  '/worker.js': () => [WORKER, { 'content-type': 'text/javascript' }],
  '/picture': () => [
    '<svg xmlns="http://www.w3.org/2000/svg" width="1" height="1"/>',
    { 'content-type': 'image/svg+xml' },
  ],
  '/frame': () => ['<script>parent.postMessage("shown", "*")</script>'],
  '/gzip': (query) => [ODD_GZIP[query] ?? '', { 'content-encoding': 'gzip' }],
  '/brotli': () => [brotliCompressSync('unpacked'), { 'content-encoding': 'br' }],
  '/hashed': () => [
    `<script>${SCRIPT}</script>`,
    { 'content-security-policy': `script-src 'sha256-${hash('sha256', SCRIPT, 'base64')}'` },
  ],
  '/headers': (query) => ['set', JSON.parse(query) as OutgoingHttpHeaders],
  '/cookies': (_, { headers }) => [`cookies: ${headers.cookie ?? 'none'}`],
  '/cors': (_, { headers }) => [
    'read',
    { 'access-control-allow-origin': headers.origin ?? '', 'access-control-allow-credentials': 'true' },
  ],
  '/moved': () => ['', { location: '/upload' }, 307],
  '/upload': async (_, request) => [hash('sha256', await buffer(request))],
  '/file': (_, { headers }) => {
    const [, start, end] = /(\d+)-(\d+)/.exec(headers.range ?? '') ?? [];
    return start === undefined
      ? [FILE, { 'content-disposition': "attachment; filename*=UTF-8''two%20words.html" }]
      : [
          FILE.subarray(Number(start), Number(end) + 1),
          { 'content-range': `bytes ${start}-${end}/${FILE.length}` },
          206,
        ];
  },
  '/save': async (query, request) => {
    const { origin = '' } = request.headers;
    const parts = String(await buffer(request)).matchAll(/(?:filename="(.*)"\r\n.*)?\r\n\r\n(.*)\r\n/g);
    const values = [...parts].map(([, file, value = '']) => (file === undefined ? value : `${file} ${value.length}`));
    forms.push([URL.parse(origin)?.hostname.split('.')[0], query, ...values].join('|'));
    return ['saved'];
  },
};

export function serveHabits(request: IncomingMessage, response: ServerResponse): void {
  const { pathname, search } = new URL(request.url ?? '', 'http://app');
  if (pathname === '/events')
    return void response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: first\n\n');
  const reply = ROUTES[pathname]?.(decodeURIComponent(search.slice(1)), request) ?? ([`page ${request.url}`] as const);
  Promise.resolve<Reply>(reply).then(
    ([body, headers, status = 200]) =>
      response
        .writeHead(status, { 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-store', ...headers })
        .end(body),
    () => response.destroy(),
  );
}
