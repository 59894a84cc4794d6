import { status as Status } from '@grpc/grpc-js';

/** An error with a gRPC status. `unary` rejects with it, and handlers throw it to set the status of a call. */
export class StatusError extends Error {
  override readonly name = 'StatusError';
  /** gRPC status code. */
  readonly code: number;
  /** Human-readable message, which is sent to the peer. */
  readonly detail: string;

  constructor(code: number, detail: string, options?: ErrorOptions) {
    super(`${Status[code] ?? code}: ${detail}`, options);
    this.code = code;
    this.detail = detail;
  }
}
