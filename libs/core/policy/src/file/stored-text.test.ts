import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { stringify } from 'yaml';
import { evaluatePolicy } from '../rules/decide.ts';
import type { Policy } from '../rules/types.ts';
import { readNewPolicy } from './read-policy.ts';
import { toStoredText } from './stored-text.ts';
import { applyTextEdits } from './text-edits.ts';

const HOSTS = ['*.preview.example', 'one.preview.example', 'shop.example', 'wiki.example'];
const PORTS = [80, 81, 82];
const USERS = ['ann', 'bob'];
const upstream = fc.constantFrom(...PORTS.map((port) => `web.berlin:${port}`));
const route = fc.oneof(upstream, fc.record({ upstream }));
const app = fc.oneof(
  upstream,
  fc.record(
    {
      routes: fc.dictionary(fc.constantFrom('/api', '/media'), route, { minKeys: 1 }),
      upstream,
      exclusive: fc.boolean(),
      hostHeader: fc.constant('shop.example'),
      plainIdentityHeaders: fc.boolean(),
    },
    { requiredKeys: ['upstream'] },
  ),
);
const subjects = fc.subarray(USERS, { minLength: 1 });
const apps = fc.subarray(HOSTS, { minLength: 1 });
const rule = fc.oneof(
  fc.record({ allow: subjects, sites: fc.constant(['*']), nodes: fc.constant(['*']) }),
  fc.record({ allow: subjects, apps, mfa: fc.constant('1h') }, { requiredKeys: ['allow', 'apps'] }),
  fc.record({ deny: subjects, apps }),
);
const document = fc.record(
  {
    sharing: fc.constant([{ allow: ['ann'], domain: 'share.example' }]),
    apps: fc.dictionary(fc.constantFrom(...HOSTS), app, { minKeys: 1 }),
    rules: fc.array(rule, { maxLength: 4 }).map((all) => all.map((each, index) => ({ name: `r${index}`, ...each }))),
  },
  { requiredKeys: ['apps'] },
);
const source = fc
  .record({
    entries: document.chain((all) => fc.shuffledSubarray(Object.entries(all), { minLength: Object.keys(all).length })),
    style: fc.record({
      collectionStyle: fc.constantFrom('block', 'flow'),
      defaultStringType: fc.constantFrom('PLAIN', 'QUOTE_DOUBLE'),
      indent: fc.constantFrom(2, 4),
      indentSeq: fc.boolean(),
    }),
    lineEnd: fc.constantFrom('\n', '\r\n', ' # a, b\n', '\n\n# note\n'),
    spell: fc.constantFrom(
      (text: string) => text,
      (text: string) => text.trimEnd(),
      (text: string) => text.replace('"*.', String.raw`"\x2a.`).replace('"routes', String.raw`"\x72outes`),
      (text: string) => text.replace('*.preview', '*.Preview'),
    ),
  })
  .map(({ entries, style, lineEnd, spell }) =>
    spell(stringify(Object.fromEntries(entries), { ...style, aliasDuplicateObjects: false }).replaceAll('\n', lineEnd)),
  );

function read(text: string): Policy {
  const outcome = readNewPolicy(text);
  assert.ok(outcome.ok, `${text}\n${JSON.stringify(outcome.ok || outcome.problems)}`);
  return outcome.policy;
}

function allows(policy: Policy, user: string, port: number, host?: string): boolean {
  const query = { user, groups: [], leaf: 'berlin', node: 'web', port, app: host, nowMs: 0 };
  return evaluatePolicy(policy, query).allowed;
}

test('the stored text has no later syntax, allows nothing more, and comes back whole', async () => {
  const property = fc.property(source, (text) => {
    fc.pre(readNewPolicy(text).ok);
    const { yaml, undo } = toStoredText(text);
    assert.equal(applyTextEdits(yaml, undo), text);
    assert.doesNotMatch(yaml, /sharing|outes|plainIdentityHeaders|\*\.|\\x/i);
    const [written, stored] = [read(text), read(yaml)];
    // Release 0.8 derives only the rules that close the ports of exclusive apps.
    const old = {
      ...stored,
      rules: stored.rules.filter(({ isDerived, name }) => !isDerived || name.startsWith('exclusive')),
    };
    const isLater = (host: string): boolean =>
      host.startsWith('*') || written.apps.get(host)?.options?.routes !== undefined;
    const hasLater = written.apps.keys().some(isLater);
    for (const user of USERS) {
      for (const [host, { port }] of stored.apps) {
        const isServed = written.apps.has(host) && !isLater(host);
        if (allows(old, user, port, host)) assert.ok(isServed, `${user} opens ${host}`);
        if (isServed)
          assert.equal(
            allows(hasLater ? old : stored, user, port, host),
            allows(written, user, port, host),
            `${user} at ${host}`,
          );
      }
      const namesOnlyLater = written.rules.every(
        (each) => each.isDerived || (each.apps ?? []).every(({ host }) => isLater(host)),
      );
      for (const port of PORTS.filter((each) => !allows(written, user, each)))
        assert.ok(!allows(namesOnlyLater ? old : stored, user, port), `${user} reaches port ${port}`);
    }
    assert.deepEqual(toStoredText(yaml), { yaml, undo: [] });
  });
  await fc.assert(property, { seed: 9, numRuns: 400 });
});

test('a wildcard can be added again beside the stand-ins that an edit through 0.8 has left', () => {
  const wildcard = "  '*.preview.example': { upstream: 'web.berlin:80', exclusive: true }\n";
  const { yaml } = toStoredText(`rules: []\napps:\n${wildcard}`);
  assert.equal(read(toStoredText(yaml + wildcard).yaml).apps.size, 4);
  assert.match(readNewPolicy(yaml).notices.join(), /an edit through release 0\.8 has removed/);
});

test('more apps than one rule can name are all denied', () => {
  const many = Array.from({ length: 300 }, (_, index) => `  '*.d${index}.example': web.berlin:80\n`).join('');
  const stored = read(
    toStoredText(`apps:\n${many}rules: [{ name: all, allow: [ann], sites: ['*'], nodes: ['*'] }]`).yaml,
  );
  assert.deepEqual(
    [...stored.apps.keys()].filter((host) => allows(stored, 'ann', 80, host)),
    [],
  );
});
