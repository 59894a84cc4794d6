import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isSshIdentification } from './early-data.ts';

test('only a lone SSH identification string is safe to repeat', () => {
  assert.ok(isSshIdentification(Buffer.from('SSH-2.0-OpenSSH_9.2p1 Debian-2\r\n')));
  for (const text of [
    '',
    'SSH-2.0-a',
    'SSH-2.0-a\r\nINCR n\r\n',
    'INCR n\r\nSSH-2.0-a\r\n',
    `SSH-2.0-${'a'.repeat(246)}\r\n`,
  ])
    assert.equal(isSshIdentification(Buffer.from(text)), false, text);
});
