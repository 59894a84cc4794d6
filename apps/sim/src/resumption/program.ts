import type { EndpointListener, ResetReason, ResumableEndpoint } from '@xylem/connection';

export interface ProgramHost {
  violate(invariant: string, detail: string): void;
  /** Runs `acknowledge` later. The real endpoint uses a real timer, which never fires during a simulation. */
  acknowledgeSoon(acknowledge: () => void): void;
}

/** The program at one end of a connection. It sends numbered bytes and checks those that it receives. */
export class Program implements EndpointListener {
  readonly name: string;
  sentBytes = 0;
  receivedBytes = 0;
  hasReceivedEnd = false;
  readonly #host: ProgramHost;
  /** Undefined while no agent process holds the node's socket. The kernel then buffers what the node sends. */
  #endpoint: ResumableEndpoint | undefined;
  #passedBytes = 0;
  #end: 'open' | 'sent' | 'passed' = 'open';

  constructor(name: string, host: ProgramHost) {
    this.name = name;
    this.#host = host;
  }

  get hasSentEnd(): boolean {
    return this.#end !== 'open';
  }

  /** Gives the program's socket to an endpoint, or takes it away. */
  attach(endpoint: ResumableEndpoint | undefined): void {
    this.#endpoint = endpoint;
    endpoint?.start(this);
    this.#pass();
  }

  send(bytes: number): void {
    if (!this.hasSentEnd) this.sentBytes += bytes;
    this.#pass();
  }

  end(): void {
    if (!this.hasSentEnd) this.#end = 'sent';
    this.#pass();
  }

  read(piece: Buffer): void {
    const from = this.receivedBytes;
    this.receivedBytes += piece.length;
    if (this.hasReceivedEnd || !piece.equals(numbered(from, piece.length)))
      this.#host.violate('R1', `${this.name} received wrong bytes at offset ${from}`);
    this.#host.acknowledgeSoon(() => this.#endpoint?.confirm());
  }

  ended(): void {
    if (this.hasReceivedEnd) this.#host.violate('R1', `${this.name} received a second end of stream`);
    this.hasReceivedEnd = true;
    this.#host.acknowledgeSoon(() => this.#endpoint?.confirm());
  }

  lost(reason: ResetReason, detail: string): void {
    this.#host.violate('R1', `${this.name} was reset (${reason}): ${detail}`);
  }

  drained(): void {
    // The simulated programs send too little to be held back.
  }

  flushed(): void {
    // Only one direction of a simulated connection ever ends.
  }

  confirmed(): void {
    // A resumable endpoint consumes acknowledgements itself.
  }

  #pass(): void {
    if (this.#endpoint === undefined) return;
    const bytes = numbered(this.#passedBytes, this.sentBytes - this.#passedBytes);
    this.#passedBytes = this.sentBytes;
    if (bytes.length > 0) this.#endpoint.write([bytes], bytes.length);
    if (this.#end !== 'sent') return;
    this.#end = 'passed';
    this.#endpoint.end();
  }
}

function numbered(from: number, length: number): Buffer {
  return Buffer.from(Array.from({ length }, (_, index) => ((from + index) * 31 + ((from + index) >> 8) * 7) & 255));
}
