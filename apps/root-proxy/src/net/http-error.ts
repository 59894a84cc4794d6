import type { OutgoingHttpHeaders } from 'node:http';

/** Why there is no answer; `detail` is for the person at the browser. */
export class HttpStatusError extends Error {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;

  constructor(status: number, detail: string, headers: OutgoingHttpHeaders = {}) {
    super(detail);
    this.status = status;
    this.headers = headers;
  }
}
