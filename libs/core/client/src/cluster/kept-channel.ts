import type { GrpcChannel } from '@xylem/grpc';
import { withDeadline } from '@xylem/net';

/** The part of a GrpcChannel that decides how long it is kept. */
type Channel = Pick<GrpcChannel, 'connect' | 'lost' | 'close'>;

const IDLE_MS = 300_000;
/** How long a call waits before it also tries a new connection, because a NAT may have dropped the idle one. */
const SILENT_MS = 1_000;

/** A connection to a root proxy that stays open between calls, so that each call takes one round trip. */
export class KeptChannel<Kept extends Channel = GrpcChannel> {
  readonly #create: () => Kept;
  #channel: Kept | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(create: () => Kept) {
    this.#create = create;
  }

  /** Returns the channel, which may still be connecting. */
  open(): Kept {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.close(), IDLE_MS).unref();
    if (this.#channel !== undefined) return this.#channel;
    const channel = (this.#channel = this.#create());
    // The channel's calls report a failure.
    channel.connect().catch(() => undefined);
    void channel.lost.then(() => this.#forget(channel));
    return channel;
  }

  /** Calls `read`, which must be safe to repeat. If that fails or stalls on an earlier connection, tries a new one. */
  async call<Result extends object>(read: (channel: Kept) => Promise<Result>): Promise<Result> {
    const [earlier, channel] = [this.#channel, this.open()];
    const answer = read(channel);
    if (earlier === undefined) return answer;
    const prompt = await withDeadline(answer, SILENT_MS).catch(() => undefined);
    if (prompt !== undefined) return prompt;
    this.#forget(channel);
    return Promise.any([answer, read(this.open())]).finally(() => channel.close());
  }

  /** Closes the connection. The next call opens another. */
  close(): void {
    clearTimeout(this.#timer);
    this.#channel?.close();
    this.#channel = undefined;
  }

  #forget(channel: Kept): void {
    if (this.#channel === channel) this.#channel = undefined;
  }
}
