import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeElevation, findAgentDirectory, missingAgentError } from './installations.ts';

test("the remedy for a missing agent directory names this system's way to gain privileges", () => {
  assert.throws(() => findAgentDirectory('/nonexistent'), /on the agent's machine with sudo, or set --dir/);
  assert.match(describeElevation('win32'), /Run as administrator/);
});

test('a machine without an agent is pointed to xylem ls, not to a missing file', () => {
  const { message } = missingAgentError(undefined);
  assert.match(message, /^found no agent on this machine .* run: xylem ls;/);
  assert.doesNotMatch(message, /yaml/);
});
