import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { carry, format1TokenSources, isFormat1Open } from '@xylem/wire';
import { admin } from '@xylem/wire/admin';
import { identifySession } from '../../cluster/membership/session-operations.ts';
import fixture from './fixtures/format-1.json' with { type: 'json' };

test('a root proxy with a 0.1 certificate is refused with the upgrade step', () => {
  const certificate = new X509Certificate(fixture.files['p1/v1-00000000/cert.pem']).raw;
  const session = identifySession({ kind: 'proxy', proxy: 'p1' }, certificate);
  assert.ok(session.kind === 'denied');
  assert.match(session.detail, /0\.1.*install the current xylem release/);
});

test('the fields that only 0.1 clients send are recognised', () => {
  const request = Buffer.concat([Buffer.from([0x2a, 10]), Buffer.from('10.0.0.0/8')]);
  assert.deepEqual(format1TokenSources(admin.AddTokenRequest.decode(request)), ['10.0.0.0/8']);
  assert.equal(isFormat1Open(carry.Open.decode(Buffer.from([0x32, 0]))), true);
  assert.equal(isFormat1Open(carry.Open.decode(Buffer.from([0x3a, 0]))), false);
});
