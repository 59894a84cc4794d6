/**
 * WebSocket framing (RFC 6455, section 5) for a byte stream. Message boundaries carry no meaning here, so the decoder
 * passes payload on as it arrives and never buffers a message, whatever length its header announces.
 */
import { randomInt } from 'node:crypto';

export const WEBSOCKET_OPCODE = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;
export const MAX_WEBSOCKET_HEADER_BYTES = 14;

const FIN = 0x80;
const RESERVED_BITS = 0x70;
const MASKED = 0x80;
const MAX_CONTROL_BYTES = 125;
/** Values of the length field which announce that a 16-bit or a 64-bit length follows. */
const LENGTH_16 = 126;
const LENGTH_64 = 127;
const KNOWN_OPCODES: ReadonlySet<number> = new Set(Object.values(WEBSOCKET_OPCODE));

/**
 * Returns one frame, which holds a copy of `parts`.
 *
 * @param memory Space for the frame, at least MAX_WEBSOCKET_HEADER_BYTES larger than the payload. By default, it is allocated.
 */
export function encodeWebSocketFrame(
  opcode: number,
  parts: readonly Buffer[],
  isMasked: boolean,
  memory?: Buffer,
): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  const lengthBytes = length < LENGTH_16 ? 0 : length <= 0xff_ff ? 2 : 8;
  const payloadAt = 2 + lengthBytes + (isMasked ? 4 : 0);
  const frame = memory?.subarray(0, payloadAt + length) ?? Buffer.allocUnsafe(payloadAt + length);
  frame[0] = FIN | opcode;
  frame[1] = (isMasked ? MASKED : 0) | (lengthBytes === 0 ? length : lengthBytes === 2 ? LENGTH_16 : LENGTH_64);
  if (lengthBytes === 2) frame.writeUInt16BE(length, 2);
  if (lengthBytes === 8) frame.writeBigUInt64BE(BigInt(length), 2);
  let at = payloadAt;
  for (const part of parts) at += part.copy(frame, at);
  if (!isMasked) return frame;
  const key = randomInt(2 ** 32) | 0;
  frame.writeInt32LE(key, payloadAt - 4);
  applyWebSocketMask(frame.subarray(payloadAt), key);
  return frame;
}

/** Masks or unmasks in place. `key` is the masking key in little-endian order. Returns the key for the next byte. */
export function applyWebSocketMask(bytes: Buffer, key: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const wide = BigInt.asIntN(64, BigInt(key >>> 0) * 0x1_00_00_00_01n);
  const blocksEnd = bytes.length - (bytes.length % 32);
  let at = 0;
  // V8 compiles these BigInt operations to 64-bit instructions, which is many times faster than a loop over bytes.
  for (; at < blocksEnd; at += 32) {
    view.setBigInt64(at, view.getBigInt64(at, true) ^ wide, true);
    view.setBigInt64(at + 8, view.getBigInt64(at + 8, true) ^ wide, true);
    view.setBigInt64(at + 16, view.getBigInt64(at + 16, true) ^ wide, true);
    view.setBigInt64(at + 24, view.getBigInt64(at + 24, true) ^ wide, true);
  }
  let rotated = key;
  for (; at < bytes.length; at += 1) {
    view.setUint8(at, view.getUint8(at) ^ rotated);
    rotated = (rotated >>> 8) | (rotated << 24);
  }
  return rotated;
}

/** Checks the first two bytes of a frame. Returns the size of its header, or a description of the protocol error. */
export function measureWebSocketHeader(start: Buffer, isMasked: boolean, allowsText = false): number | string {
  const [first, second] = [start.readUInt8(0), start.readUInt8(1)];
  const [opcode, length] = [first & 0x0f, second & ~MASKED];
  if ((first & RESERVED_BITS) !== 0) return 'a frame has reserved bits set';
  if (!KNOWN_OPCODES.has(opcode) || (opcode === WEBSOCKET_OPCODE.text && !allowsText))
    return `a frame has opcode ${opcode}, but only binary messages are supported`;
  if ((second & MASKED) !== (isMasked ? MASKED : 0))
    return isMasked ? 'a frame from the client is not masked' : 'a frame from the server is masked';
  if (opcode >= WEBSOCKET_OPCODE.close && (length > MAX_CONTROL_BYTES || (first & FIN) === 0))
    return 'a control frame is fragmented or too long';
  return (length === LENGTH_64 ? 10 : length === LENGTH_16 ? 4 : 2) + (isMasked ? 4 : 0);
}

interface WebSocketHeader {
  readonly opcode: number;
  readonly isFinal: boolean;
  /** The size of the payload. The caller must reject a size that is not a safe integer. */
  readonly length: number;
  /** The masking key in little-endian order, or 0 if the frame is not masked. */
  readonly key: number;
}

/** Decodes a complete header, whose size `measureWebSocketHeader` has returned. */
export function decodeWebSocketHeader(header: Buffer, size: number): WebSocketHeader {
  const [first, second] = [header.readUInt8(0), header.readUInt8(1)];
  const short = second & ~MASKED;
  const length =
    short === LENGTH_64 ? Number(header.readBigUInt64BE(2)) : short === LENGTH_16 ? header.readUInt16BE(2) : short;
  const key = (second & MASKED) === 0 ? 0 : header.readInt32LE(size - 4);
  return { opcode: first & 0x0f, isFinal: (first & FIN) !== 0, length, key };
}

export interface WebSocketFrameListener {
  /** Receives part of the payload of a binary message. */
  readonly data: (bytes: Buffer) => void;
  readonly control: (opcode: number, payload: Buffer) => void;
}

/** Decodes frames from arbitrarily split input. */
export class WebSocketFrameDecoder {
  readonly #isMasked: boolean;
  readonly #listener: WebSocketFrameListener;
  readonly #header = Buffer.alloc(MAX_WEBSOCKET_HEADER_BYTES);
  #headerBytes = 0;
  #opcode = 0;
  #key = 0;
  /** Set between the first and the last fragment of a message. */
  #isFragmented = false;
  /** Payload bytes of the current frame that have not arrived yet. */
  #remaining = 0;
  readonly #control: Buffer[] = [];

  /** @param isMasked Whether frames must be masked, as those of a client are. */
  constructor(isMasked: boolean, listener: WebSocketFrameListener) {
    this.#isMasked = isMasked;
    this.#listener = listener;
  }

  /** Decodes `bytes`, unmasking them in place. Returns a description of the protocol error, if there is one. */
  decode(bytes: Buffer): string | undefined {
    for (let at = 0; at < bytes.length;) {
      if (this.#remaining > 0) {
        const piece = bytes.subarray(at, at + this.#remaining);
        at += piece.length;
        this.#readPayload(piece);
        continue;
      }
      this.#header[this.#headerBytes] = bytes.readUInt8(at);
      this.#headerBytes += 1;
      at += 1;
      const problem = this.#readHeader();
      if (problem !== undefined) return problem;
    }
    return undefined;
  }

  #readHeader(): string | undefined {
    if (this.#headerBytes < 2) return undefined;
    const size = measureWebSocketHeader(this.#header, this.#isMasked);
    if (typeof size === 'string') return size;
    if (this.#headerBytes < size) return undefined;
    const { opcode, isFinal, length, key } = decodeWebSocketHeader(this.#header, size);
    if (!Number.isSafeInteger(length)) return 'a frame has an invalid length';
    if (opcode === WEBSOCKET_OPCODE.close && length === 1) return 'a Close frame has an incomplete status code';
    if (opcode < WEBSOCKET_OPCODE.close) {
      if ((opcode === WEBSOCKET_OPCODE.continuation) !== this.#isFragmented)
        return 'the fragments of a message are out of sequence';
      this.#isFragmented = !isFinal;
    }
    this.#headerBytes = 0;
    this.#opcode = opcode;
    this.#remaining = length;
    this.#key = key;
    if (length === 0 && opcode >= WEBSOCKET_OPCODE.close) this.#listener.control(opcode, Buffer.alloc(0));
    return undefined;
  }

  #readPayload(piece: Buffer): void {
    this.#remaining -= piece.length;
    if (this.#isMasked) this.#key = applyWebSocketMask(piece, this.#key);
    if (this.#opcode < WEBSOCKET_OPCODE.close) return this.#listener.data(piece);
    this.#control.push(Buffer.from(piece));
    if (this.#remaining === 0) this.#listener.control(this.#opcode, Buffer.concat(this.#control.splice(0)));
  }
}
