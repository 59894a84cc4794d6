import { UNANSWERED } from '@xylem/base';
import type { ConnectReason, ConnectStage } from '@xylem/net';

/** The stage at which an enrolment request failed. `answer` means that the registry returned an error. */
export type EnrolmentStage = ConnectStage | 'http' | 'answer';

/** An enrolment request failed. The message is one line, includes the address and contains no secrets. */
export class EnrolmentError extends Error {
  readonly stage: EnrolmentStage;
  /** Why the connection could not be opened, if that is what failed, or `timeout` if no response arrived. */
  readonly reason: ConnectReason | undefined;
  /** The protocol error code (docs/reference/protocol.md, "Enrolment"), or empty if the registry did not respond. */
  readonly code: string;
  /** Suggested fix, on one line. May be empty. */
  readonly remedy: string;
  /** Whether the failure is permanent, so that retrying at any address is pointless. */
  readonly final: boolean;
  /** The retry delay that the registry requested, or 0. */
  readonly retryAfterMs: number;
  /** The registry's parsed error response, if there was one. */
  readonly body: unknown;

  constructor(
    message: string,
    options: ErrorOptions & {
      readonly stage: EnrolmentStage;
      readonly reason?: ConnectReason | undefined;
      readonly code?: string;
      readonly remedy?: string;
      readonly final?: boolean;
      readonly retryAfterMs?: number;
      readonly body?: unknown;
    },
  ) {
    super(message, options);
    this.name = 'EnrolmentError';
    this.stage = options.stage;
    this.reason = options.reason;
    this.code = options.code ?? '';
    this.remedy = options.remedy ?? '';
    this.body = options.body;
    this.final = options.final ?? false;
    this.retryAfterMs = options.retryAfterMs ?? 0;
  }

  /** Whether the request was sent and may have been executed. */
  get isUnanswered(): boolean {
    return this.stage === 'http' || Reflect.get(Object(this.body), 'reason') === UNANSWERED;
  }
}
