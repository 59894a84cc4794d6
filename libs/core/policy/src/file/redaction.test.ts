import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readPolicy } from './read-policy.ts';
import { findRedactedHeaders, redactPolicyText } from './redaction.ts';

const APP = '# kept\napps:\n  A.example.com:\n    upstream: http://web.berlin:80\n';
const REST = '    responseHeaders: { X-Shown: shown }\n  b.example.com: http://web.berlin:81\nrules: []\n';

for (const [style, headers] of Object.entries({
  flow: "    requestHeaders: { X-Key: secret, '7': 'secret', X-Gone: '' }\n",
  block:
    '    requestHeaders:\n      X-Key: >-\n        secret\n        secret\n\n      7: a\n        secret\n      X-Gone:\n',
  escapes: '    "request\\x48eaders": { X-Key: "secret\\x21", 7: secret, X-Gone: "" }\r\n',
}))
  it(`hides only the values of request headers: ${style}`, () => {
    const text = redactPolicyText(APP + headers + REST);
    assert.ok(text.startsWith(APP) && text.endsWith(REST) && !text.includes('secret'), text);
    const outcome = readPolicy(text);
    assert.ok(outcome.ok, JSON.stringify(outcome));
    const hidden = '(hidden from auditors)';
    assert.deepEqual(outcome.policy.apps?.get('a.example.com')?.options?.requestHeaders, {
      'X-Key': hidden,
      7: hidden,
      'X-Gone': '',
    });
    assert.equal(findRedactedHeaders(outcome.policy).length, 1);
  });
