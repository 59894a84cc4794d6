// @test-alone: it changes environment variables.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findTemporaryDirectory } from './temporary-directory.ts';

test('/tmp replaces a TMPDIR that is missing or unsuitable', () => {
  process.env['TMPDIR'] = import.meta.dirname;
  assert.equal(findTemporaryDirectory(), import.meta.dirname);
  assert.equal(
    findTemporaryDirectory((directory) => directory.length < 10),
    '/tmp',
  );
  process.env['TMPDIR'] = '/missing';
  assert.equal(findTemporaryDirectory(), '/tmp');
  assert.throws(() => findTemporaryDirectory((directory) => directory !== '/tmp'), /in \/missing; set TMPDIR/);
});
