import { headerValues } from '../headers.ts';
import type { UpstreamRequest } from '../types.ts';

const UPLOAD_BYTES = 65_536;

/** Reports whether a request's body is large or of unknown length, unlike that of a form or an API call. */
export function isUpload({ body, headers }: UpstreamRequest): boolean {
  return body !== undefined && Number(headerValues(headers, 'content-length')[0] ?? Infinity) > UPLOAD_BYTES;
}
