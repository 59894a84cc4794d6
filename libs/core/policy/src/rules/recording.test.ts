import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bech32 } from '@scure/base';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { readPolicy } from '../file/read-policy.ts';
import { CAPABILITIES, RECORDING_RECIPIENTS } from './capabilities.ts';
import { evaluateGrant } from './grant.ts';
import { findChannelDenial } from './recording.ts';
import { slicePolicyForLeaf } from './rule-index.ts';

const RECIPIENT = 'age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p';
const RECIPIENTS = `recordings:\n  recipients: [${RECIPIENT}]\n`;
const RULES = `rules:
  - { name: work, allow: [bob], leaves: [berlin], nodes: [web] }
  - { name: rec, record: [everyone], channels: [terminal, files], leaves: [berlin], nodes: [web] }
`;
const SEAL = '  - { name: sealed, seal: [bob], leaves: [berlin], nodes: [web] }\n';
const dial = { user: 'bob', groups: [], leaf: 'berlin', node: 'web', port: 22, nowMs: 0 };

function read(text: string) {
  const outcome = readPolicy(text);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return outcome.policy;
}

function decide(text: string, request: object) {
  const grant = evaluateGrant(read(text), { ...dial, aliases: [], isRecorded: false, isSealed: false, ...request }, 0);
  return grant.kind === 'grant' ? `recorded by ${grant.recordedBy}` : grant.reason;
}

test('a channel must be admitted by every record rule, and the default is terminals', () => {
  const denial = (text: string, channel) => findChannelDenial(read(text), dial, [], channel);
  assert.equal(denial(RULES, 'files'), undefined);
  assert.match(denial(RULES, 'command'), /rule rec does not admit commands.*channels: \[terminal, files, command\]/);
  assert.match(denial(RULES, 'command'), /; use ssh -t, or ask an administrator/);
  assert.match(denial(RULES, 'forward'), /does not admit forwards; ask an administrator/);
  const both = `${RULES}  - { name: old, record: [bob], leaves: [berlin], nodes: ['*'] }\n`;
  assert.match(denial(both, 'files'), /rule old/);
  assert.equal(denial(both, 'terminal'), undefined);
});

test("a record rule for port 22 covers the node's other SSH servers, and no other service", () => {
  assert.equal(decide(RULES, { port: 2222 }), 'recorded by undefined');
  assert.equal(decide(RULES, { port: 2222, isSsh: true }), 'recording-required');
  assert.equal(decide(RULES, { port: 2222, isSsh: true, isRecordedByAgent: true }), 'recorded by rec');
});

test('a seal rule and a record rule meet only with recipients', () => {
  const request = { isRecordedByAgent: true, isSealed: true };
  assert.equal(decide(RULES + SEAL, request), 'policy');
  assert.equal(decide(RULES + SEAL + RECIPIENTS, request), 'recorded by rec');
  assert.equal(decide(RULES + SEAL + RECIPIENTS, { ...request, isSealed: false }), 'seal-required');
});

test('a mistyped or private key is refused without being repeated', () => {
  for (const key of [RECIPIENT.replace('ql3', 'ql4'), 'AGE-SECRET-KEY-1QQQ']) {
    const outcome = JSON.stringify(readPolicy(RULES + RECIPIENTS.replace(RECIPIENT, key)));
    assert.match(outcome, /age-keygen -y/);
    assert.ok(!outcome.includes(key));
  }
});

test('a reader that cannot encrypt denies what would be recorded', () => {
  const policy = read(RULES + RECIPIENTS);
  const text = encodeDistributedPolicy(policy);
  assert.deepEqual(decodeDistributedPolicy(text), policy);
  const older = decodeDistributedPolicy(
    text,
    CAPABILITIES.filter((name) => name !== RECORDING_RECIPIENTS),
  );
  assert.equal(older?.rules[1]?.effect, 'deny');
});

const POST_QUANTUM = bech32.encode('age1pq', bech32.toWords(new Uint8Array(1_216)), false);

test('post-quantum recipients are accepted, unless they are cut short or mixed with X25519 keys', () => {
  const withKeys = (keys: string) => RULES + RECIPIENTS.replace(RECIPIENT, keys);
  assert.deepEqual(read(withKeys(POST_QUANTUM.toUpperCase())).recordingRecipients, [POST_QUANTUM]);
  const short = bech32.encode('age1pq', bech32.toWords(new Uint8Array(32)));
  for (const key of [POST_QUANTUM.slice(0, -1), short])
    assert.match(JSON.stringify(readPolicy(withKeys(key))), /copy the whole line/);
  assert.match(JSON.stringify(readPolicy(withKeys(`${POST_QUANTUM}, ${RECIPIENT}`))), /list only one kind/);
});

test('a reader without post-quantum recipients denies every port of the recorded nodes, and nothing else', () => {
  const rule = (keys: string) => `${RULES}  - name: prod\n    labels: { env: prod }\n${keys}`;
  const record = "    record: [bob]\n    parameters: true\n    nodes: ['db:22']\n    networks: ['10.0.0.0/8:22']\n";
  const text = rule(record) + RECIPIENTS.replace(RECIPIENT, POST_QUANTUM);
  const deny = rule('    deny: [bob]\n    nodes: [db]\n    networks: [10.0.0.0/8]\n');
  const fallback = read(deny.replace('record: [everyone], channels: [terminal, files]', 'deny: [everyone]'));
  const distributed = encodeDistributedPolicy(read(text));
  assert.deepEqual(decodeDistributedPolicy(distributed), read(text));
  const older = JSON.stringify({ ...JSON.parse(distributed), postQuantum: undefined });
  assert.deepEqual(decodeDistributedPolicy(older), fallback);
});

test('with post-quantum recipients, every part of a record rule that is split for a site reaches its agents', () => {
  const policy = read(RULES + RECIPIENTS.replace(RECIPIENT, POST_QUANTUM));
  const targets = Array.from({ length: 600 }, (_, index) => ({ node: `node-${index}`, ports: [22] }));
  const sliced = slicePolicyForLeaf({ ...policy, rules: [{ ...policy.rules[1], targets }] }, 'berlin');
  const { rules } = decodeDistributedPolicy(encodeDistributedPolicy(sliced));
  assert.deepEqual(
    rules.map(({ effect }) => effect),
    ['record', 'record', 'record'],
  );
  assert.deepEqual(
    rules.flatMap((rule) => rule.targets),
    targets,
  );
});
