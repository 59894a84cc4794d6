/**
 * A browser requests a web app manifest without cookies, unless its link has `crossorigin=use-credentials`. The root proxy
 * adds that attribute to the pages of protected apps, so that no path of the app needs to be public.
 */
import { headerTokens, headerValues, withHeader, withoutHeaders } from '@xylem/http-proxy';
import type { HeaderList, HttpBody, ResponseHead } from '@xylem/http-proxy';
import { mayLoadTab } from './fetch-metadata.ts';
import { editGzip } from './lenient-gzip.ts';
import type { AppRequest } from './types.ts';

const MAX_HEAD_BYTES = 262_144;
/** The tags that are edited, that end the head, or that start text in which a tag is not markup. */
const TOKEN = /<(?:link|base)\s[^<>]{1,2048}>|<!(?=--)|<(script|style|title|\/head|body|textarea)[\s/>]/i;
/** The start of a tag, or of the end of a comment, that the next chunk may complete. */
const UNFINISHED_TOKEN = /<[^<>]{0,2048}$|--?$/;

function isProtectedPage({ authMethod, exchange }: AppRequest): boolean {
  return authMethod !== 'public' && exchange.headers['sec-fetch-dest'] !== undefined && mayLoadTab(exchange);
}

/** Limits Accept-Encoding to gzip for protected pages, because gzip needs little memory to decompress and edit. */
export function limitPageEncodings(headers: HeaderList, request: AppRequest): HeaderList {
  const acceptsGzip = isProtectedPage(request) && headerTokens(headers, 'accept-encoding').includes('gzip');
  return acceptsGzip ? withHeader(headers, 'Accept-Encoding', 'gzip') : headers;
}

/**
 * Adds `crossorigin=use-credentials` to the manifest links of a protected HTML page. Returns undefined for responses
 * that are not edited.
 */
export function addManifestCredentials(
  request: AppRequest,
  head: ResponseHead,
  body: HttpBody,
): readonly [ResponseHead, HttpBody] | undefined {
  if (!isProtectedPage(request) || head.status !== 200) return undefined;
  const read = (name: string): string => headerValues(head.headers, name).join().toLowerCase();
  const isPage = read('content-type').startsWith('text/html') && !read('content-disposition').startsWith('attachment');
  const encoding = read('content-encoding');
  if (!isPage || read('cache-control').includes('no-transform') || !['', 'gzip'].includes(encoding)) return undefined;
  const edit = (page: AsyncIterable<Buffer>): AsyncGenerator<Buffer> =>
    editLinks(page, `${request.scheme}://${request.authority}`);
  const chunks = encoding === '' ? edit(body.chunks) : editGzip(body.chunks, edit);
  const headers = withoutHeaders(head.headers, 'content-length', 'accept-ranges', 'content-digest', 'repr-digest');
  return [
    { ...head, headers },
    { ...body, chunks },
  ];
}

async function* editLinks(page: AsyncIterable<Buffer>, origin: string): AsyncGenerator<Buffer> {
  let [held, leftBytes, base] = ['', MAX_HEAD_BYTES, origin];
  /** What ends the current comment or script. Editing a script would invalidate its hash in the app's CSP. */
  let endOfText: RegExp | undefined;
  for await (const chunk of page) {
    if (leftBytes <= 0) {
      yield chunk;
      continue;
    }
    let [edited, rest] = ['', held + chunk.toString('latin1')];
    while (leftBytes > 0) {
      const match = (endOfText ?? TOKEN).exec(rest);
      if (match === null) break;
      const [token, name] = match;
      edited += rest.slice(0, match.index) + (/^<link/i.test(token) ? editLink(token, base, origin) : token);
      rest = rest.slice(match.index + token.length);
      if (endOfText !== undefined) endOfText = undefined;
      else if (token === '<!') endOfText = /-->/;
      else if (/^<base/i.test(token)) base = resolveHref(token, base)?.href ?? base;
      // Edit only the document head, because the body may display HTML source as text, for example in an editor.
      else if (/head|body|textarea/i.test(name ?? '')) leftBytes = 0;
      else if (name !== undefined) endOfText = new RegExp(`</${name}`, 'i');
    }
    leftBytes -= chunk.length;
    held = leftBytes > 0 ? (UNFINISHED_TOKEN.exec(rest)?.[0] ?? '') : '';
    edited += rest.slice(0, rest.length - held.length);
    if (edited !== '') yield Buffer.from(edited, 'latin1');
  }
  if (held !== '') yield Buffer.from(held, 'latin1');
}

function resolveHref(tag: string, base: string): URL | null {
  return URL.parse(/\shref\s*=\s*["']?\s*([^\s"'>]*)/i.exec(tag)?.[1] ?? '', base);
}

function editLink(link: string, base: string, origin: string): string {
  const isManifest = /\srel\s*=\s*(?:["'](?:[\w\s-]*\s)?)?manifest\b/i.test(link) && !link.includes('use-credentials');
  // Place the attribute before all others, so that it overrides an existing `crossorigin`: HTML parsers keep the first
  // of two duplicate attributes.
  return isManifest && resolveHref(link, base)?.origin === origin
    ? link.replace(/\s/, ' crossorigin=use-credentials ')
    : link;
}
