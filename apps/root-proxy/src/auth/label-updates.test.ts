import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import { LabelUpdateAssembler } from './label-updates.ts';
import { LeafPolicyTracker } from './leaf-policy-changes.ts';

function update(
  revision: number,
  sites: Record<string, string>,
  flags: Partial<wire.LabelUpdate> = {},
): wire.LabelUpdate {
  const entries = Object.entries(sites).map(([leaf, label]) => ({
    leaf,
    labels: label === '' ? [] : [label],
    nodes: [],
  }));
  return { revision: BigInt(revision), sites: entries, replace: false, more: false, unreadable: false, ...flags };
}

function describeLabels({ labels }: LabelUpdateAssembler): string | undefined {
  return labels && [...labels.values()].map((site) => `${site.leaf}:${site.labels['env']}`).join(' ');
}

test('a change takes effect with its last part, and a lagging registry does not undo it', () => {
  const assembler = new LabelUpdateAssembler();
  assert.equal(assembler.receive(1, update(10, { berlin: 'env=prod' }, { replace: true, more: true })), false);
  assert.equal(describeLabels(assembler), undefined);
  assembler.receive(1, update(10, { tokyo: 'env=dev' }, { replace: true }));
  assert.equal(describeLabels(assembler), 'berlin:prod tokyo:dev');
  assert.equal(assembler.receive(2, update(8, { berlin: 'env=old', lima: 'env=dev' }, { replace: true })), false);
  assembler.receive(2, update(11, { berlin: '' }));
  assert.equal(describeLabels(assembler), 'lima:dev');
  assembler.receive(2, update(12, { lima: 'invalid' }));
  assert.equal(describeLabels(assembler), undefined);
});

test('a label change affects only the leaf clusters whose rules it changes', () => {
  const read = readPolicy('rules: [{ name: prod, allow: [alice], labels: { env: prod } }]');
  assert.ok(read.ok);
  const [assembler, tracker] = [new LabelUpdateAssembler(), new LeafPolicyTracker()];
  const affected = (change: wire.LabelUpdate): readonly string[] => {
    assembler.receive(1, change);
    return ['berlin', 'tokyo', 'lima'].filter(tracker.recordLabels(assembler.labels) ?? (() => false));
  };
  affected(update(1, { berlin: 'env=prod', tokyo: 'env=dev' }, { replace: true }));
  tracker.record(1, {
    revision: 1n,
    policyVersion: 1n,
    rules: encodeDistributedPolicy(read.policy),
    groups: [],
  });
  assert.deepEqual(affected(update(2, { tokyo: 'env=test' })), []);
  assert.deepEqual(affected(update(3, { tokyo: 'env=prod' })), ['tokyo']);
  assert.deepEqual(affected(update(4, { berlin: '' })), ['berlin']);
  assert.deepEqual(affected(update(5, {}, { unreadable: true })), ['berlin', 'tokyo', 'lima']);
});
