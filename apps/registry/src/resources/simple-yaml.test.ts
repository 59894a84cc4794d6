import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PolicyDocument } from '@xylem/policy';
import * as fc from 'fast-check';
import { readSimpleYaml } from './simple-yaml.ts';

function assertAsParsed(text: string, value: unknown): void {
  const document = new PolicyDocument(text);
  assert.deepEqual([value, [], []], [document.plain(), document.problems, document.findNullLines()], text);
}

test('exported users and labels are simple', () => {
  for (const text of [
    '---\nkind: User\nname: ann@example.com\ngroups:\n  - CN=Site Admins,OU=Groups\n  - dev\ndisabled: true\n',
    'kind: Group\nname: dev\nmembers: [ann, bob]\n\n',
    '---\nkind: Labels\nname: berlin\nlabels:\n  example.com/env: prod\n',
  ])
    assertAsParsed(text, readSimpleYaml(text));
});

test('a simple document means what the YAML parser reads', () => {
  const start = fc.constantFrom(
    'a: ',
    'b: ',
    'c: ',
    'a:',
    'd:',
    '  - ',
    '  - ',
    '  e: ',
    '  f:',
    ' - ',
    '- ',
    '   ',
    '',
  );
  const word = fc.constantFrom(
    '',
    '',
    'x',
    'x',
    'x y',
    '1',
    'x,y',
    '[x, y]',
    '[x,y z]',
    '[x,]',
    '[]',
    'Null',
    '[null]',
  );
  const noise = fc.constantFrom(...' \t:#,-[]{}&*!|>\'"%@~\u00a0\u2028'.split(''), ': x', ' #x', '---', '...');
  const line = fc.tuple(start, word, fc.oneof({ arbitrary: fc.constant(''), weight: 6 }, noise));
  let simple = 0;
  const property = fc.property(fc.array(line, { maxLength: 4 }), fc.constantFrom('', '\n'), (lines, end) => {
    const text = lines.map((parts) => parts.join('')).join('\n') + end;
    const value = readSimpleYaml(text);
    if (value === undefined) return;
    simple += 1;
    assertAsParsed(text, value);
  });
  void fc.assert(property, { numRuns: 20_000 });
  assert.ok(simple > 100);
});
