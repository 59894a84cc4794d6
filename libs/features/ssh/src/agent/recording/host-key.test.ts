import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { loadRecordingHostKey } from './host-key.ts';

test("the agent's host key outlasts a restart, and a damaged file does not stop sessions", (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-host-key-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const key = loadRecordingHostKey(directory);
  assert.ok(loadRecordingHostKey(directory).equals(key));
  writeFileSync(join(directory, 'recording-host-key'), 'damaged');
  assert.ok(!loadRecordingHostKey(directory).equals(key));
});
