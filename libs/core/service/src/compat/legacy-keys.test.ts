import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as z from 'zod';
import { listConfigKeys, loadConfig } from '../config/config.ts';
import type { LegacyKeys } from './legacy-keys.ts';

const legacy: LegacyKeys = {
  'old.port': { status: 'aliased', replacement: 'port' },
  extra: { status: 'deprecated', advice: 'use port' },
  'old.fast': { status: 'ignored', type: 'boolean', reason: 'it is always fast' },
  guests: { status: 'refused', harmless: ['never'], remedy: 'was removed; add users' },
};
const spec = {
  service: 'test',
  version: '1',
  summary: 'A test.',
  schema: z.strictObject({ port: z.number().default(1), extra: z.number().optional() }),
  legacy,
  legacyDefaults: (used: ReadonlySet<string>) => (used.has('old.port') ? { extra: 7 } : {}),
};

function load(file: string, env: Record<string, string> = {}, ...argv: string[]) {
  return loadConfig(spec, { argv: ['--config', 'f.yaml', ...argv], env, readFile: () => file });
}

function loaded(...input: Parameters<typeof load>) {
  const outcome = load(...input);
  assert.ok(outcome.kind === 'loaded', outcome.kind === 'loaded' ? '' : outcome.text);
  return outcome;
}

test('an alias sets its replacement from the file, the environment or a flag, with a warning', () => {
  assert.equal(loaded('old: { port: 2 }').config.port, 2);
  assert.equal(loaded('', { XYLEM_OLD_PORT: '3' }).config.port, 3);
  const { config, warnings } = loaded('', {}, '--old-port', '4');
  assert.equal(config.port, 4);
  assert.deepEqual(warnings, ['old.port (--old-port) is deprecated; use port']);
});

test('the later source wins, whichever name it uses', () => {
  assert.equal(loaded('port: 2', { XYLEM_OLD_PORT: '3' }).config.port, 3);
  assert.equal(loaded('old: { port: 2 }', {}, '--port=4').config.port, 4);
});

test('both names in one source must agree', () => {
  assert.equal(loaded('port: 2\nold: { port: 2 }').config.port, 2);
  const outcome = load('port: 2\nold: { port: 3 }');
  assert.ok(outcome.kind === 'invalid');
  assert.match(outcome.text, /old\.port +is the old name of port, which is set to a different value.*f\.yaml:2/);
});

test('an ignored key changes nothing and warns', () => {
  const { config, warnings } = loaded('', {}, '--old-fast');
  assert.deepEqual(config, { port: 1 });
  assert.deepEqual(warnings, ['old.fast (--old-fast) is ignored: it is always fast']);
});

test('a refused key is an error unless its effective value is harmless', () => {
  const outcome = load('guests: always');
  assert.ok(outcome.kind === 'invalid');
  assert.deepEqual(outcome.problems, [{ key: 'guests', source: 'f.yaml:1', detail: 'was removed; add users' }]);
  assert.equal(loaded('guests: always', { XYLEM_GUESTS: 'never' }).warnings?.length, 1);
});

test('legacy defaults apply only to unset keys of a legacy configuration', () => {
  assert.equal(loaded('old: { port: 2 }').config.extra, 7);
  assert.equal(loaded('old: { port: 2 }\nextra: 8').config.extra, 8);
  const current = loaded('port: 2');
  assert.deepEqual([current.config, current.warnings], [{ port: 2 }, undefined]);
});

test('legacy keys are listed with their status but hidden from --help', () => {
  assert.deepEqual(
    listConfigKeys(spec).map(({ name, variable, flag, status }) => `${name} ${variable} --${flag} ${status}`),
    [
      'port XYLEM_PORT --port current',
      'extra XYLEM_EXTRA --extra deprecated',
      'old.port XYLEM_OLD_PORT --old-port aliased',
      'old.fast XYLEM_OLD_FAST --old-fast ignored',
      'guests XYLEM_GUESTS --guests refused',
    ],
  );
  const help = load('', {}, '--help');
  assert.ok(help.kind === 'shown');
  assert.match(help.text, /--port/);
  assert.doesNotMatch(help.text, /--extra|--old|--guests/);
});
