/**
 * Lets a short-lived command dial on one of the background client's open lanes, which saves its handshakes. The
 * background client only relays frames, as a root proxy does. The command keeps the replay buffer, and resumes the
 * connection on a lane of its own if the background client goes away.
 */
import type { Socket } from 'node:net';
import { resolve } from 'node:path';
import { Lane } from '@xylem/connection';
import { carry } from '@xylem/wire';
import * as z from 'zod';
import { connectToBackground, readControlMessage, writeControlMessage } from '../background/control.ts';
import { OUTCOME_MARGIN_MS } from './dial-exchange.ts';
import type { DialAttempt, Exchange } from './dial-exchange.ts';

const responseSchema = z.object({ userRequest: z.base64(), sealedTo: z.string().optional() });

/** Resolves with undefined if the background client cannot dial for this command, which must then dial by itself. */
export async function dialThroughBackground(
  directory: string,
  context: string,
  { wantsHostKey, sshLogin, ...dial }: Omit<DialAttempt, 'earlyData'>,
): Promise<Exchange | undefined> {
  const socket = await connectToBackground();
  if (typeof socket === 'string') return undefined;
  const message = carry.Open.fromPartial({ ...dial, userRequest: { wantsHostKey, sshLogin } });
  const open = Buffer.from(carry.Open.encode(message).finish()).toString('base64');
  writeControlMessage(socket, { kind: 'dial', directory: resolve(directory), context, open });
  const response = responseSchema.safeParse(await readControlMessage(socket, dial.timeoutMs + OUTCOME_MARGIN_MS)).data;
  if (response === undefined) return void socket.destroy();
  const lane = new Lane(socket);
  lane.send({ $case: 'open', value: message });
  const userRequest = carry.UserRequest.decode(Buffer.from(response.userRequest, 'base64'));
  return { lane, userRequest, answer: await lane.next(OUTCOME_MARGIN_MS), sealedTo: response.sealedTo };
}

/** Decodes the `open` field of a request. Throws if it is malformed. */
export function readBackgroundDial(open: string): DialAttempt {
  const { target, traceparent, timeoutMs, userRequest } = carry.Open.decode(Buffer.from(open, 'base64'));
  if (target === undefined) throw new Error('the dial has no target');
  return { target, traceparent, timeoutMs, wantsHostKey: userRequest?.wantsHostKey, sshLogin: userRequest?.sshLogin };
}

/** Passes the answer to a dial on to the command, and returns the lane to the command. */
export async function answerBackgroundDial(socket: Socket, { userRequest, answer, sealedTo }: Exchange): Promise<Lane> {
  const encoded = Buffer.from(carry.UserRequest.encode(userRequest).finish()).toString('base64');
  writeControlMessage(socket, { userRequest: encoded, sealedTo });
  const lane = new Lane(socket);
  // The command's `open` shows that it has stopped reading lines.
  if ((await lane.next(OUTCOME_MARGIN_MS)) !== undefined && answer !== undefined) lane.send(answer);
  else lane.close();
  return lane;
}
