import type { OutgoingHttpHeaders } from 'node:http';
import { formatExplanation } from '@xylem/base';
import type { Explanation } from '@xylem/base';

/** An error that is sent as an HTTP response. Its message is shown to the user. */
export class HttpStatusError extends Error {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;
  readonly explanation: Explanation | undefined;

  constructor(status: number, problem: string | Explanation, headers: OutgoingHttpHeaders = {}) {
    super(typeof problem === 'string' ? problem : formatExplanation(problem));
    this.explanation = typeof problem === 'string' ? undefined : problem;
    this.status = status;
    this.headers = headers;
  }
}

/** The request would succeed after the user verified a second factor. The response carries the code `mfa-required`. */
export class SecondFactorRequiredError extends HttpStatusError {
  constructor(problem: string | Explanation) {
    super(403, problem);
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
