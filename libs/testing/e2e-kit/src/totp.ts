import { createHmac } from 'node:crypto';

/**
 * Computes a code as RFC 6238 describes, independently of the registry's library.
 *
 * @param steps Offset from the current time, in steps of 30 s.
 */
export function computeTotp(secret: string, steps = 0): string {
  const bits = Array.from(secret, (letter) =>
    'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'.indexOf(letter).toString(2).padStart(5, '0'),
  );
  const key = Buffer.from((bits.join('').match(/.{8}/g) ?? []).map((byte) => Number.parseInt(byte, 2)));
  const counter = Buffer.alloc(8);
  counter.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000) + steps));
  const digest = createHmac('sha1', key).update(counter).digest();
  return String((digest.readUInt32BE(digest.readUInt8(19) & 15) & 0x7f_ff_ff_ff) % 1e6).padStart(6, '0');
}
