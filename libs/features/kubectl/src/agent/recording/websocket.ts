/** The channel protocols of Kubernetes over WebSocket (RFC 6455). The first byte of a message names its stream. */
import { encodeWebSocketFrame, WEBSOCKET_OPCODE } from '@xylem/net';
import { STREAM_NAMES } from './frames.ts';
import type { Frame, FrameInput, Framing, StreamName } from './frames.ts';

const FIN = 0x80;
const RESERVED_BITS = 0x70;
const MASKED = 0x80;
const MAX_CONTROL_BYTES = 125;
const LENGTH_16 = 126;
const LENGTH_64 = 127;
/** In version 5, a message on this channel closes a stream. */
const CLOSE_CHANNEL = 255;
const CONTROL_OPCODES: ReadonlySet<number> = new Set([
  WEBSOCKET_OPCODE.close,
  WEBSOCKET_OPCODE.ping,
  WEBSOCKET_OPCODE.pong,
]);

export class WebSocketFraming implements Framing {
  readClientFrame(input: FrameInput): Promise<Frame> {
    return readFrame(input, true);
  }

  readServerFrame(input: FrameInput): Promise<Frame> {
    return readFrame(input, false);
  }

  encode(stream: StreamName, text: string): Buffer {
    const parts = [Buffer.of(STREAM_NAMES.indexOf(stream)), Buffer.from(text)];
    const frame = encodeWebSocketFrame(WEBSOCKET_OPCODE.binary, parts, false);
    if (stream !== 'error') return frame;
    // kubectl reads the status only after a normal closure, code 1000.
    return Buffer.concat([frame, encodeWebSocketFrame(WEBSOCKET_OPCODE.close, [Buffer.of(3, 232)], false)]);
  }
}

async function readFrame(input: FrameInput, isClient: boolean): Promise<Frame> {
  const start = await input.read(2);
  const [first, second] = [start.readUInt8(0), start.readUInt8(1)];
  const [opcode, short] = [first & 0x0f, second & ~MASKED];
  // Kubernetes sends no fragments, and takes each fragment that it receives for a message.
  if ((first & FIN) === 0 || opcode === WEBSOCKET_OPCODE.continuation)
    throw new Error('a WebSocket message is fragmented');
  const isData = opcode <= WEBSOCKET_OPCODE.binary;
  const isValid = isData || (CONTROL_OPCODES.has(opcode) && short <= MAX_CONTROL_BYTES);
  if (!isValid || (first & RESERVED_BITS) !== 0 || (second & MASKED) !== (isClient ? MASKED : 0))
    throw new Error('a WebSocket frame is invalid');
  const extended = await input.read(short === LENGTH_64 ? 8 : short === LENGTH_16 ? 2 : 0);
  const length =
    short === LENGTH_64 ? Number(extended.readBigUInt64BE()) : short === LENGTH_16 ? extended.readUInt16BE() : short;
  if (!Number.isSafeInteger(length)) throw new Error('a WebSocket frame is too long');
  const key = await input.read(isClient ? 4 : 0);
  if (!isData || length === 0) return { head: Buffer.concat([start, extended, key]), length };
  const masked = await input.read(1);
  const channel = masked.readUInt8() ^ (key[0] ?? 0);
  const stream = STREAM_NAMES[channel];
  if (stream === undefined && (channel !== CLOSE_CHANNEL || length !== 2))
    throw new Error(`a WebSocket message is for the unknown channel ${channel}`);
  const decode = isClient ? (piece: Buffer, offset: number): Buffer => unmask(piece, key, offset + 1) : undefined;
  return { head: Buffer.concat([start, extended, key, masked]), length: length - 1, stream, decode };
}

function unmask(piece: Buffer, key: Buffer, offset: number): Buffer {
  const plain = Buffer.allocUnsafe(piece.length);
  const shift = offset % 4;
  for (let at = 0; at < piece.length; at += 1) plain[at] = (piece[at] ?? 0) ^ (key[(at + shift) & 3] ?? 0);
  return plain;
}
