import assert from 'node:assert/strict';
import { test } from 'node:test';

import { REPOSITORY } from '../testing/fixture.ts';
import { thirdPartyNotices } from './notices.ts';

test('the notices cover direct, transitive and web UI dependencies, but no development tools', () => {
  const notices = thirdPartyNotices(REPOSITORY);
  for (const name of ['@grpc/grpc-js', 'ssh2', 'asn1', 'preact'])
    assert.match(notices, new RegExp(`^${name} \\d`, 'm'));
  assert.match(notices, /Permission is hereby granted/);
  assert.doesNotMatch(notices, /^\S+ \d\S* \(.*\)\n\n-{80}/m, 'every package has a licence text');
  assert.doesNotMatch(notices, /^(esbuild|nx|knip|@xylem\/\w+) \d/m);
});
