/** Decides when one direction of a connection is read on, with all other connections in view. */
export interface Gate {
  /** Called once, before the first read. False: do not read until `go` is called. Default: true. */
  opens?(): boolean;
  /** Bytes were read. False: read no more until `go` was called. */
  passed(bytes: number): boolean;
  /** Nothing more will be read; `go` is not called any more. */
  close(): void;
}

/** Makes the gate of one direction. `go` lets it be read again, in a later turn of the event loop. */
export type OpenGate = (go: () => void) => Gate;
