import type { ClientRequest, IncomingMessage } from 'node:http';

/** Fails an HTTP response if its connection is lost. Node would treat a truncated body without a length as complete. */
export function failOnTruncation(request: ClientRequest, response: IncomingMessage): IncomingMessage {
  const { socket } = request;
  const lost = (): void => {
    if (socket?.readableEnded === false && !response.complete) response.destroy(new Error('the connection was lost'));
  };
  socket?.prependListener('close', lost);
  return response.once('close', () => socket?.off('close', lost));
}
