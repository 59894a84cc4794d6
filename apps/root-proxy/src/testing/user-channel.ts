import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { openLane } from '@xylem/connection';
import type { Lane } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import type { MessageStream } from '@xylem/grpc';
import { createSignedDialRequest } from '@xylem/pki/statements';
import { memoryTlsSource } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';
import { AccessService } from '@xylem/wire/access';
import type { carry } from '@xylem/wire';
import { DOMAIN } from './credentials.ts';
import type { WorldProxy } from './world.ts';

export type Message = NonNullable<carry.Frame['kind']>;

export const WEB = { leaf: 'berlin', node: 'web', port: 80 } as const;

/** Opens a channel to AccessService with a user's certificate. It is closed when the test ends. */
export async function openUserChannel(t: TestContext, { ports }: WorldProxy, own: TlsMaterial): Promise<GrpcChannel> {
  const address = `127.0.0.1:${ports.public}`;
  const channel = new GrpcChannel({ address, tls: memoryTlsSource(own), serverName: DOMAIN });
  t.after(() => channel.close());
  await channel.connect();
  return channel;
}

/** Opens a lane to a root proxy's port. It is closed when the test ends. */
export async function laneTo(t: TestContext, port: number, own: TlsMaterial, serverName = DOMAIN): Promise<Lane> {
  const { lane } = await openLane({ address: `127.0.0.1:${port}`, tls: memoryTlsSource(own), serverName });
  t.after(() => lane.close());
  return lane;
}

/** Builds the signed request that `xylem connect` sends for a dial. */
export function signed(own: TlsMaterial, entry: string, target: carry.Target = WEB): carry.UserRequest {
  const asked = createSignedDialRequest(own, DOMAIN, entry, target);
  assert.ok(typeof asked !== 'string');
  return asked;
}

/** Builds an open message for web.berlin:80, unless `changes` specifies another target. */
export function buildOpenMessage(
  userRequest: carry.UserRequest | undefined,
  changes: Partial<carry.Open> = {},
): Message {
  const open = { target: WEB, hops: 0, traceparent: '', timeoutMs: 5_000, user: '', userRequest };
  return { $case: 'open', value: { ...open, ...changes } };
}

/** A call to AccessService.Dial, as made by a client that does not use lanes. */
export class DialCall {
  readonly stream: MessageStream<carry.Frame, carry.Frame>;
  readonly #messages: AsyncIterator<carry.Frame>;

  /** @param metadata The gRPC metadata to send with the call. */
  constructor(channel: GrpcChannel, metadata: Readonly<Record<string, string>> = {}) {
    this.stream = channel.stream(AccessService.dial, metadata);
    this.#messages = this.stream[Symbol.asyncIterator]();
  }

  send(kind: Message): void {
    this.stream.send({ kind });
  }

  /** Resolves with the next message, or with undefined if the call has ended. */
  async next(): Promise<Message | undefined> {
    const { value, done } = await this.#messages.next();
    return done === true ? undefined : value.kind;
  }
}

/** Sends `open` on a lane or call and returns the outcome of the dial. */
export async function dialForOutcome(
  asked: { send(open: Message): void; next(timeoutMs: number): Promise<Message | undefined> },
  open: Message,
): Promise<carry.Outcome> {
  asked.send(open);
  const answer = await asked.next(5_000);
  assert.ok(answer?.$case === 'outcome', `the answer is ${answer?.$case ?? 'missing'}`);
  return answer.value;
}
