import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { formatJoinToken, generateJoinToken, parseJoinToken, computeRootPin } from '../credentials/join-token.ts';
import { pemToDer, derToPem } from './pem.ts';

const der = fc.uint8Array({ minLength: 1, maxLength: 3_000 });

test('PEM certificates round-trip regardless of the text between them', async () => {
  const between = fc.string().filter((text) => !text.includes('-----'));
  await fc.assert(
    fc.property(fc.array(fc.tuple(der, between), { maxLength: 5 }), (blocks) => {
      const text = blocks.map(([bytes, noise]) => `${noise}\n${derToPem(bytes)}`).join('');
      const read = pemToDer(text).map((bytes) => bytes.toString('hex'));
      assert.deepEqual(
        read,
        blocks.map(([bytes]) => Buffer.from(bytes).toString('hex')),
      );
    }),
  );
});

test('PEM parsing never throws', async () => {
  const piece = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.constantFrom('-----BEGIN CERTIFICATE-----', '-----END CERTIFICATE-----', 'QUJD', '\r\n', '='.repeat(500)),
  );
  await fc.assert(fc.property(fc.array(piece, { maxLength: 30 }), (pieces) => void pemToDer(pieces.join(''))));
});

test('a modified token parses as a different token or not at all', async () => {
  const pins = fc.array(der, { minLength: 1, maxLength: 4 });
  const edit = fc.tuple(fc.nat(400), fc.nat(2), fc.string({ maxLength: 3, unit: 'binary' }));
  await fc.assert(
    fc.property(pins, edit, (roots, [at, cut, put]) => {
      const text = formatJoinToken(generateJoinToken(roots.map(computeRootPin))).reveal();
      const place = at % text.length;
      const changed = text.slice(0, place) + put + text.slice(place + cut);
      const read = parseJoinToken(changed);
      if (read !== undefined) assert.equal(formatJoinToken(read).reveal(), changed.trim());
    }),
  );
});
