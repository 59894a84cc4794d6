import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as z from 'zod';
import { loadConfig } from './config.ts';

const schema = z.strictObject({ id: z.string(), log: z.strictObject({ level: z.enum(['info']) }) });

function load(text: string) {
  const spec = { service: 'test', version: '1', schema };
  return loadConfig(spec, { argv: ['--config', 'a.yaml'], env: {}, readFile: () => text });
}

for (const [text, source, detail] of [
  ['id: a\nlog:\n\tlevel: info\n', 'a.yaml:3:1', /indented with a tab/],
  ['id: a\nlog:\n\u00a0\u00a0level: info\n', 'a.yaml:3:1', /no-break space/],
  ['id:\u00a0a\nlog:\n  level: info\n', 'a.yaml:1:4', /no-break space/],
  ['id: a\nlog:\n  level: info\u00a0\n', 'a.yaml:3:14', /no-break space/],
  ['id: a\nlog:\n  \ufefflevel: info\n', 'a.yaml:3:3', /byte order mark/],
  ['id: a\rlog:\r  level: info\r', 'a.yaml:1:6', /carriage return/],
  ['# The comment would hide every key.\rid: a\r', 'a.yaml:1:36', /carriage return/],
  ['```yaml\nid: a\n```\n', 'a.yaml:1:1', /Markdown code fence/],
  ['id: a\n```\n', 'a.yaml:2:1', /Markdown code fence/],
] as const) {
  test(`names ${detail.source} at ${source}`, () => {
    const [first] = load(text).problems;
    assert.equal(first.source, source);
    assert.match(first.detail, detail);
  });
}

test('loads joined files with byte order marks, and keeps a no-break space in a valid value', () => {
  const { config } = load('\ufeff---\n\ufeffid: a\u00a0\n\ufefflog:\n  level: info\n');
  assert.deepEqual(config, { id: 'a\u00a0', log: { level: 'info' } });
});
