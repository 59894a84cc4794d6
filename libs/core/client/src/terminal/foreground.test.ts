// @test-starts: a client program
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInForeground } from './foreground.ts';

test('explains a program that is not installed', async () => {
  await assert.rejects(runInForeground(['no-such-client']), {
    message: 'cannot run "no-such-client": program not found; install it, or give its full path',
  });
});
