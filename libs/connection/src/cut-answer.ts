import type { ClientRequest, IncomingMessage } from 'node:http';

/** Fails an HTTP response if its connection is lost. Node would treat a truncated body without a length as complete. */
export function failWhenCut(asked: ClientRequest, answer: IncomingMessage): IncomingMessage {
  const { socket } = asked;
  const lost = (): void => {
    if (socket?.readableEnded === false && !answer.complete) answer.destroy(new Error('the connection was lost'));
  };
  socket?.prependListener('close', lost);
  return answer.once('close', () => socket?.off('close', lost));
}
