import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeToken, encodeRecord } from '@xylem/pki';
import { formatLabels, parseLabels, splitLabelList } from './labels.ts';
import { formatLabelSelector, matchesLabelSelector, parseLabelSelector } from './selector.ts';
import {
  changeSiteLabels,
  decodeSiteLabels,
  emptySiteLabels,
  encodeSiteLabels,
  getNodeLabels,
  hasNoLabels,
} from './site-labels.ts';

test('labels are folded to lower case, and may be repeated or separated by commas', () => {
  const labels = parseLabels(['Env=Prod, example.com/tier=1.2_a', 'env=prod']);
  assert.deepEqual(formatLabels(labels), ['env=prod', 'example.com/tier=1.2_a']);
});

test('an invalid label is refused with its text', () => {
  const cases = [
    ['env', /invalid label "env"; write key=value/],
    ['', /invalid label ""/],
    ['env={{ 7 }}', /invalid label value/],
    ['env=$(id)', /invalid label value/],
    ['--force=x', /invalid label key/],
    [Array.from({ length: 16 }, (_, index) => `k${index}=${'v'.repeat(256)}`).join(), /too long/],
    ['=prod', /invalid label key ""/],
    ['env=pr*d', /invalid label value "pr\*d"/],
    ['env=prod role=web', /separate labels with commas/],
    ['__proto__=x', /invalid label key "__proto__"/],
    ['env=pröd', /invalid label value/],
    ['env=\u001b[2J', /invalid label value "\\u001b\[2J"/],
    [`env=${'a'.repeat(257)}`, /use up to 256/],
    ['env=a,env=b', /env has two values, a and b/],
    [Array.from({ length: 33 }, (_, index) => `k${index}=v`).join(','), /at most 32/],
  ] as const;
  for (const [text, message] of cases) assert.throws(() => parseLabels([text]), { name: 'LabelError', message });
});

test('a selector matches when every requirement holds', () => {
  const labels = parseLabels(['env=prod,region=eu-west']);
  const matches = (text: string): boolean => matchesLabelSelector(parseLabelSelector([text]), labels);
  for (const text of ['env=prod', 'ENV==Prod', 'env=dev|prod,region=eu-*', 'env', 'env!=dev', 'gpu!=*'])
    assert.equal(matches(text), true, text);
  for (const text of ['env=pro', 'env=prod,region=us-*', 'gpu', 'env!=prod', 'constructor'])
    assert.equal(matches(text), false, text);
  assert.equal(formatLabelSelector(parseLabelSelector(['a=b|c', 'd,e!=f'])), 'a=b|c,d=*,e!=f');
});

test('an empty or malformed selector is an error, and does not select everything', () => {
  for (const text of ['', ' ', 'env!=', 'env=prod,', 'env=a|', '!env', 'env in (a)'])
    assert.throws(() => parseLabelSelector([text]), { name: 'LabelError' }, text);
});

test('a node inherits the labels of its site and cannot override them', () => {
  const site = changeSiteLabels(emptySiteLabels('berlin'), { node: '', set: { env: 'prod' }, remove: [] });
  const both = changeSiteLabels(site, { node: 'db', set: { role: 'db' }, remove: [] });
  assert.deepEqual(getNodeLabels(both, 'db'), { env: 'prod', role: 'db' });
  assert.deepEqual(getNodeLabels(both, 'web'), { env: 'prod' });
  assert.deepEqual(decodeSiteLabels(encodeSiteLabels(both)), both);
  assert.throws(() => changeSiteLabels(both, { node: 'db', set: { env: 'dev' }, remove: [] }), /inherits env=prod/);
  assert.throws(() => changeSiteLabels(both, { node: 'db', set: {}, remove: ['env'] }), /inherits env=prod/);
  assert.throws(() => changeSiteLabels(both, { node: '', set: { role: 'web' }, remove: [] }), /node db has role=db/);
  const moved = changeSiteLabels(both, { node: '', set: { role: 'db' }, remove: [] });
  assert.equal(hasNoLabels(changeSiteLabels(moved, { node: '', set: {}, remove: ['env', 'role'] })), true);
});

test('a token with labels is stored in a form that an older registry reads as expired', () => {
  const token = {
    hash: 'h',
    role: 'agent',
    leaf: 'berlin',
    name: '',
    createdBy: 'a',
    expiresAtMs: 99,
    used: undefined,
    labels: { env: 'prod' },
  } as const;
  const text = encodeRecord(token);
  assert.match(text, /"expiresAtMs":0,/);
  assert.deepEqual(decodeToken(text), token);
  assert.equal(decodeToken(text.replace('env=prod', 'env')), undefined);
});

test('labels of clouds and Kubernetes can be set, typed into a field and selected', () => {
  const pairs = [
    'aws:autoscaling:group=web+1',
    'cost center=r and d',
    'dn=cn=x',
    'k8s.io/edge=',
    'owner=a@example.com',
  ];
  const labels = parseLabels(pairs.map((pair) => pair.toUpperCase()));
  assert.deepEqual(formatLabels(labels), pairs);
  assert.deepEqual(splitLabelList(`${pairs.join(', ')}, a=1 b=2,`), [...pairs, 'a=1', 'b=2']);
  for (const text of [...pairs, 'k8s.io/edge', 'k8s.io/edge=x|""', 'owner=*@example.com']) {
    const selector = parseLabelSelector([formatLabelSelector(parseLabelSelector([text]))]);
    assert.deepEqual([matchesLabelSelector(selector, labels), matchesLabelSelector(selector, {})], [true, false], text);
  }
  const change = { node: 'db', set: { 'k8s.io/edge': 'no' }, remove: [] };
  assert.throws(() => changeSiteLabels({ ...emptySiteLabels('berlin'), labels }, change), /inherits/);
});
