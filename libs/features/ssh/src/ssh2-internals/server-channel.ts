/** Makes a channel of ssh2's server behave like a TCP socket. */
import type { Duplex } from 'node:stream';
import type { ServerChannel } from 'ssh2';

const MAX_UNSENT_BYTES = 1_048_576;

/**
 * Pauses writes to a channel while the client's socket is full. ssh2 itself applies only the client's window, which may
 * be gigabytes.
 */
export function withBackpressure(channel: ServerChannel, socket: Duplex): ServerChannel {
  // Each channel may add a listener.
  socket.setMaxListeners(0);
  const write = channel._write.bind(channel);
  channel._write = (chunk: Buffer, encoding, done) => {
    if (socket.writableLength > MAX_UNSENT_BYTES) socket.once('drain', () => write(chunk, encoding, done));
    else write(chunk, encoding, done);
  };
  return channel;
}

/**
 * Makes `end` send only EOF. By default ssh2 also closes the channel, which discards data that the client still sends.
 */
export function allowHalfOpen(channel: ServerChannel): ServerChannel {
  channel.removeAllListeners('prefinish').removeAllListeners('finish');
  return channel.once('finish', () => channel.eof());
}
