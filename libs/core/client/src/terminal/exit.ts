import type { DialOutcome } from '@xylem/connection';

/** Exit statuses of `xylem`. Values above 63 follow sysexits.h. */
export const STATUS = {
  ok: 0,
  /** The operation failed. The reason is printed to standard error. */
  failed: 1,
  /** The command line or the configuration is wrong. */
  usage: 2,
  noHost: 68,
  unavailable: 69,
  internal: 70,
  temporary: 75,
  protocol: 76,
  denied: 77,
} as const;

/** An expected command failure, with a message for the user and the exit status to use. */
export class CommandError extends Error {
  readonly status: number;

  constructor(status: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'CommandError';
    this.status = status;
  }
}

/** A temporary failure for lack of a resource, as opposed to a timeout. */
export class OverloadError extends CommandError {
  constructor(message: string, options?: ErrorOptions) {
    super(STATUS.temporary, message, options);
  }
}

export function exitStatusForDial(outcome: DialOutcome): number {
  switch (outcome) {
    case 'connected':
      return STATUS.ok;
    case 'no-such-node':
    case 'no-such-leaf':
      return STATUS.noHost;
    case 'refused':
    case 'unreachable':
    case 'leaf-offline':
    case 'tunnel-lost':
      return STATUS.unavailable;
    case 'timed-out':
    case 'overloaded':
      return STATUS.temporary;
    case 'denied':
      return STATUS.denied;
    case 'invalid':
      return STATUS.protocol;
  }
}
