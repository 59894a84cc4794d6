import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseAllowedSigners } from './allowed-signers.ts';

const KEY = `ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI${'B'.repeat(43)}`;

test('curly quotes are named as the mistake in an option, and allowed in a comment', () => {
  for (const options of ['namespaces=“xylem-login”', 'namespaces=„a, b“', 'namespaces="a",valid-after=‘20260101’'])
    assert.throws(() => parseAllowedSigners(`alice ${options} ${KEY}`), /line 1: an option has curly quotes/);
  assert.equal(parseAllowedSigners(`alice namespaces="a" ${KEY} host=“laptop”`).length, 1);
});

test('a Markdown code fence is named as the mistake', () => {
  assert.throws(() => parseAllowedSigners(['```text', `alice ${KEY}`, '```'].join('\n')), /line 1: .* code fence/);
});
