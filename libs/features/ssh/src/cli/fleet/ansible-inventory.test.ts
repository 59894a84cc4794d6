import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatAnsibleInventory } from './ansible-inventory.ts';

test('warns about the nodes that are omitted because they lack port 22', () => {
  const shell = { leaf: 'berlin', name: 'shell', ports: [22], labels: {}, reportedLabels: {} };
  assert.deepEqual(formatAnsibleInventory([shell]).warnings, []);
  const { text, warnings } = formatAnsibleInventory([shell, { ...shell, name: 'web', ports: [80] }]);
  assert.deepEqual(warnings, ['xylem: skipping 1 matching node without port 22\n']);
  assert.equal(text, formatAnsibleInventory([shell]).text);
});
