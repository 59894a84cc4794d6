import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatSshPublicKey, parseSshPublicKeys } from './ssh-public-keys.ts';

const BODY = 'AAAAC3NzaC1lZDI1NTE5AAAAIMupSm34pSX2GpjrW2Of7P7sJioN9HLTVIXNI8nFWegH';
const KEY = `ssh-ed25519 ${BODY}`;
const OTHER = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea';

function parsed(text: string): readonly string[] | string {
  const result = parseSshPublicKeys(text);
  return result.ok ? result.keys.map(formatSshPublicKey) : result.problem;
}

test('a file may hold several keys, with comments in any script', () => {
  assert.deepEqual(parsed(`# mine\r\n${KEY} jürgen@laptop\r\n\r\n  ${OTHER}\t"机器"\t2\n`), [
    `${KEY} jürgen@laptop`,
    `${OTHER} "机器" 2`,
  ]);
  assert.deepEqual(parsed('\n'), []);
});

test('RFC 4716 keys are converted, with continued headers and wrapped bodies', () => {
  const block = `---- BEGIN SSH2 PUBLIC KEY ----\nSubject: me\nComment: "eddsa-\\\nkey"\n${BODY.slice(0, 30)}\n${BODY.slice(30)}\n---- END SSH2 PUBLIC KEY ----\n`;
  assert.deepEqual(parsed(`${block}${OTHER}`), [`${KEY} eddsa-key`, OTHER]);
  assert.match(String(parsed(block.slice(0, -10))), /^line 1: the key is incomplete/);
});

test('anything else is rejected with its line, and never quoted', () => {
  for (const [text, problem] of [
    ['-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2', /private key/],
    ['PuTTY-User-Key-File-3: ssh-ed25519\nhunter2', /private key/],
    [`${KEY}\nhunter2`, /^line 2: expected a public SSH key/],
    [`ssh-rsa ${BODY}`, /^line 1: expected a public SSH key/],
    [`from="10.0.0.1" ${KEY}`, /options or host names/],
    ['ssh-dss AAAAB3NzaC1kc3M=', /key type ssh-dss is not supported/],
  ] as const) {
    assert.match(String(parsed(text)), problem);
    assert.doesNotMatch(String(parsed(text)), /hunter2/);
  }
});

test('a Markdown code fence is named as the mistake', () => {
  assert.match(parseSshPublicKeys(['```', KEY, '```'].join('\n')).problem, /^line 1: .* code fence/);
});
