/** Throttles reads in one direction of a connection, for rate limiting or fair scheduling. */
export interface ReadThrottle {
  /** Reads are forwarded and recorded as soon as they reach this size. A smaller size means shorter pauses. */
  readonly batchBytes?: number;
  /** Called once, before the first read. If it returns false, reading must wait for the resume callback. */
  opens?(): boolean;
  /** Records a read. If it returns false, reading must pause until the resume callback is called. */
  passed(bytes: number): boolean;
  /** Releases the throttle. The resume callback is not called afterwards. */
  close(): void;
}

/** Creates the throttle for one direction. The throttle calls `resume` in a later tick when reading may continue. */
export type ReadThrottleFactory = (go: () => void) => ReadThrottle;
