import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import * as z from 'zod';
import { loadConfig } from './config.ts';
import { address, domainName, durationMs, listenAddress, name } from './schemas.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-values-'));
after(() => rmSync(directory, { recursive: true }));
const file = join(directory, 'config.yaml');

const limits = z.strictObject({ rate: z.number().default(1), burst: z.number().default(1) }).prefault({});
const schema = z.strictObject({
  id: name().optional(),
  domain: domainName().optional(),
  root: z.array(address({ example: 'root.example:7200' })).optional(),
  listen: listenAddress('0.0.0.0:7200').optional(),
  level: z.enum(['info', 'warn']).optional(),
  required: z.boolean().optional(),
  store: z.strictObject({ dataDir: z.string() }).optional(),
  drain: z.strictObject({ deadlineMs: durationMs({ max: 86_400_000 }).default(5) }).prefault({}),
  perUser: limits,
  perLeaf: limits,
});

function load(content: string | Buffer, env: Record<string, string> = {}, argv: readonly string[] = []) {
  writeFileSync(file, content);
  return loadConfig({ service: 'test', version: '1', summary: '', schema }, { argv: ['-c', file, ...argv], env });
}

function config(...input: Parameters<typeof load>): z.output<typeof schema> {
  const outcome = load(...input);
  return outcome.kind === 'loaded' ? outcome.config : assert.fail(outcome.text);
}

function errors(...input: Parameters<typeof load>): string {
  const outcome = load(...input);
  return outcome.kind === 'invalid' ? outcome.text : assert.fail('accepted');
}

test('a file is read as UTF-8 or UTF-16, and another encoding is named', () => {
  const text = '\uFEFFid: r1 # Gerät\r\n';
  for (const bytes of [Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()])
    assert.equal(config(bytes).id, 'r1');
  assert.match(errors(Buffer.from(text.slice(1), 'latin1')), /cannot be read: it is not UTF-8 text/);
});

test('a huge file is rejected by its size', () => {
  truncateSync(file, 2 ** 32);
  const outcome = loadConfig({ service: 'test', version: '1', summary: '', schema }, { argv: ['-c', file], env: {} });
  assert.match(outcome.kind === 'invalid' ? outcome.text : '', /larger than 16 MiB/);
});

test('a duration has a unit, with or without the Ms suffix, in the file, the environment and flags', () => {
  for (const { drain } of [
    config('drain: { deadlineMs: 43200000 }'),
    config('drain: { deadlineMs: 12h }'),
    config('drain: { deadline: 12h }'),
    config('drain: { deadlineMs: 1 }', { XYLEM_DRAIN_DEADLINE: '720m' }),
    config('drain: { deadline: 1s }', {}, ['--drain-deadline-ms', '0.5d']),
    config('', {}, ['--drain-deadline', '12h']),
  ])
    assert.equal(drain.deadlineMs, 43_200_000);
  assert.match(errors('drain: { deadline: 30 }'), /drain\.deadline +invalid duration "30"; write a number with a unit/);
  assert.match(errors('drain: { deadline: 1s, deadlineMs: 5 }'), /conflicts with .*config\.yaml:1/);
  assert.match(errors('drain: { deadline: 2d }'), /from 1 to 86400000/);
});

test('names, choices, booleans and addresses are normalized', () => {
  const { id, domain, root, listen, level, required } = config(
    'id: R1\ndomain: Corp.Example.\nroot: Root.Example, https://b.example:8443/\nlisten: ":80"\nlevel: WARN\nrequired: Yes',
  );
  assert.deepEqual(
    [id, domain, root, listen, level, required],
    ['r1', 'corp.example', ['root.example:7200', 'b.example:8443'], '[::]:80', 'warn', true],
  );
  assert.equal(config('id: 007').id, '007');
  assert.equal(config('perUser: { rate: "10_000" }').perUser.rate, 10_000);
  assert.equal(config('required: true', { XYLEM_REQUIRED: '0' }).required, false);
});

test('an empty variable is unset', () => {
  const { id, root } = config('id: r1', { XYLEM_ID: '', XYLEM_ROOT: ' ', XYLEM_LEVEL: '', XYLEM_PER_USER_RATE: '' });
  assert.deepEqual([id, root], ['r1', undefined]);
  const spec = { service: 'test', version: '1', summary: '', schema };
  assert.equal(loadConfig(spec, { argv: [], env: { XYLEM_CONFIG: '' } }).kind, 'loaded');
});

test('~ is the home directory, unless an earlier release stored data in a directory named ~', (context) => {
  const before = process.cwd();
  context.after(() => process.chdir(before));
  process.chdir(directory);
  const text = 'store:\n  dataDir: ~/xylem\n';
  assert.equal(config(text).store?.dataDir, join(homedir(), 'xylem'));
  mkdirSync(join(directory, '~', 'xylem'), { recursive: true });
  assert.equal(config(text).store?.dataDir, '~/xylem');
});

test('anchors, aliases and merge keys work for sections', () => {
  assert.deepEqual(config('perUser: &l { rate: 2, burst: 3 }\nperLeaf: *l').perLeaf, { rate: 2, burst: 3 });
  assert.deepEqual(config('x-l: &l { rate: 2, burst: 3 }\nperLeaf: { <<: *l, burst: 4 }').perLeaf, {
    rate: 2,
    burst: 4,
  });
  assert.match(errors('x-l: &l { rat: 2 }\nperLeaf: *l'), /perLeaf\.rat +unknown key.*config\.yaml:2/);
});

test('an unknown, circular or exponential alias is an error', () => {
  assert.match(errors('perLeaf: *missing'), /not valid YAML.*missing/);
  assert.match(errors('root: &r [*r]'), /alias refers to a value that contains it/);
  const levels = Array.from({ length: 30 }, (_, n) => `x-${n + 1}: &a${n + 1} [*a${n}, *a${n}, *a${n}]`);
  assert.match(errors(['x-0: &a0 [a]', ...levels, 'root: *a30'].join('\n')), /alias count/);
});
