import type { OutgoingHttpHeaders } from 'node:http';

/** An error that is sent as an HTTP response. Its message is shown to the user. */
export class HttpStatusError extends Error {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;

  constructor(status: number, detail: string, headers: OutgoingHttpHeaders = {}) {
    super(detail);
    this.status = status;
    this.headers = headers;
  }
}

/** The request would succeed after the user verified a second factor. The response carries the code `mfa-required`. */
export class SecondFactorRequiredError extends HttpStatusError {
  constructor(detail: string) {
    super(403, detail);
  }
}

/** The request was passed on and not answered. The response carries the reason `unanswered`. */
export class UnansweredRequestError extends HttpStatusError {}

/** The registry was too busy to check a password. The response carries the reason `busy`, and the web UI retries. */
export class RegistryBusyError extends HttpStatusError {
  constructor(detail: string) {
    super(503, detail);
  }
}
