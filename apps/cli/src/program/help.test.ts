import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { VERSION } from '@xylem/service/version';
import type { Command } from 'commander';
import { FEATURES, runCommand, runXylem } from '../testing/run.ts';
import { COMMON_COMMANDS } from './first-screen.ts';
import { createProgram } from './program.ts';

describe('xylem help', () => {
  it('prints the same text as --help', async () => {
    for (const path of [[], ['ssh'], ['tokens', 'add']]) {
      const help = await runCommand(['help', ...path]);
      assert.match(help.out, new RegExp(`^Usage: ${['xylem', ...path].join(' ')} `));
      assert.deepEqual(help, await runCommand([...path, '--help']));
    }
  });

  it("prints a service's own help", async () => {
    const { status, out } = await runXylem(['help', 'leaf-agent'], {});
    assert.equal(status, 0);
    assert.match(out, /--leaf/);
  });

  it('rejects an unknown command', async () => {
    const { status, err } = await runCommand(['help', 'tokens', 'mint']);
    assert.equal(status, 2);
    assert.match(err, /unknown command "tokens mint"/);
  });
});

describe('xylem version', () => {
  it('prints the version', async () => {
    assert.deepEqual(await runCommand(['version']), { status: 0, out: `${VERSION}\n`, err: '' });
  });
});

describe('--site', () => {
  const flatten = (command: Command): readonly Command[] => [command, ...command.commands.flatMap(flatten)];

  it('sets the same normalized value as --leaf in every command that has --leaf', () => {
    const program = createProgram(
      { out: () => undefined, note: () => undefined, color: false, rows: undefined },
      FEATURES,
    );
    const commands = flatten(program).filter(({ options }) => options.some(({ long }) => long === '--leaf'));
    assert.notEqual(commands.length, 0);
    for (const command of commands) {
      command.parseOptions(['--site', 'Berlin']);
      assert.equal(command.getOptionValue('leaf'), 'berlin', command.name());
    }
  });

  it('is accepted by xylem leaf-agent', async () => {
    const [site, leaf] = await Promise.all(
      ['--site', '--leaf'].map((flag) => runXylem(['leaf-agent', flag, 'not a name'], {})),
    );
    assert.equal(site?.status, 2);
    assert.deepEqual(site, leaf);
  });
});

describe('xylem --help', () => {
  it('fits a terminal of 80 by 24, and says how to see the rest', async () => {
    const { out } = await runCommand(['--help']);
    const lines = out.trimEnd().split('\n');
    assert.ok(lines.length < 24 && lines.every(({ length }) => length <= 80), out);
    assert.match(out, /xylem help --all/);
    assert.equal((await runCommand([])).err, out);
  });

  it('names only commands that exist', async () => {
    for (const name of Object.values(COMMON_COMMANDS).flatMap(Object.keys))
      assert.match((await runCommand([name, '--help'])).out, new RegExp(`^Usage: xylem ${name} `));
  });

  it('still suggests and completes the commands that it omits', async () => {
    assert.match((await runCommand(['kubeconfg'])).err, /Did you mean kubeconfig/);
    assert.match((await runCommand(['completion', 'bash'])).out, /\bkubeconfig\)/);
  });
});

describe('xylem help --all', () => {
  it('lists every command under a topic, with the global options and exit statuses', async () => {
    const { out } = await runCommand(['help', '--all']);
    const program = createProgram(
      { out: () => undefined, note: () => undefined, color: false, rows: undefined },
      FEATURES,
    );
    for (const command of program.createHelp().visibleCommands(program))
      assert.match(out, new RegExp(`^  ${command.name()} `, 'm'));
    assert.doesNotMatch(out, /^Commands:$/m);
    assert.match(out, /--identity-dir[^]*77 permission denied/);
  });
});

it('every remedy in the sources names a command and options that exist', () => {
  const program = createProgram({ out: () => undefined, note: () => undefined, color: false }, FEATURES);
  const root = join(import.meta.dirname, '../../../..');
  const files = globSync(
    ['apps/{cli,leaf-agent,registry,root-proxy,web}/src/**/*.{ts,tsx}', 'libs/{core,features}/*/src/**/*.ts'],
    { cwd: root },
  );
  const remedies = files
    .filter((file) => !file.endsWith('.test.ts'))
    .flatMap((file) => [
      ...readFileSync(join(root, file), 'utf8').matchAll(/\w: (?:sudo )?xylem((?: [a-z-][a-z\d-]*)+)/g),
    ])
    .map(([, words]) => words.trim());
  const exists = (command, [word, ...rest]) => {
    if (word === undefined || word === '--' || word === '--help') return true;
    if (word.startsWith('--'))
      return [...command.options, ...program.options].some(({ long }) => long === word) && exists(command, rest);
    const next = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
    return next ? exists(next, rest) : command.commands.length === 0 || command.registeredArguments.length > 0;
  };
  assert.ok(remedies.length > 100);
  assert.deepEqual(
    [...new Set(remedies)].filter((remedy) => !exists(program, remedy.split(' '))),
    [],
  );
});
