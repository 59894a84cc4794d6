import { SocketEndpoint } from '@xylem/connection';
import type { Endpoint, EndpointListener } from '@xylem/connection';

const SSH_GREETING = Buffer.from('SSH-');

/** A node's socket. It notes whether the node greets like an SSH server (RFC 4253, 4.2). */
export class NodeEndpoint extends SocketEndpoint {
  isSsh = false;

  override start(listener: EndpointListener): void {
    const observing: EndpointListener = {
      ...listener,
      read: (piece) => {
        this.isSsh = piece.subarray(0, SSH_GREETING.length).equals(SSH_GREETING);
        observing.read = (next) => listener.read(next);
        listener.read(piece);
      },
    };
    super.start(observing);
  }
}

/** Stands in for the node when a root proxy asks for a grant alone. It discards payload, and ends when its peer does. */
export class GrantOnlyEndpoint implements Endpoint {
  #listener: EndpointListener | undefined;

  start(listener: EndpointListener): void {
    this.#listener = listener;
  }

  write(): boolean {
    return true;
  }

  end(): void {
    queueMicrotask(() => {
      this.#listener?.ended();
      this.#listener?.flushed();
    });
  }

  reset(): void {
    this.#listener = undefined;
  }

  pause(): void {
    // There is nothing to read.
  }

  resume(): void {
    // There is nothing to read.
  }
}
