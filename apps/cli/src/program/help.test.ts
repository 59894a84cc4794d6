import assert from 'node:assert/strict';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { VERSION } from '@xylem/service/version';
import type { Command } from 'commander';
import { FEATURES, runCommand, runXylem } from '../testing/run.ts';
import { SERVICES } from '../shared/host/services.ts';
import { COMMON_COMMANDS } from './first-screen.ts';
import { createProgram } from './program.ts';

const flatten = (command: Command): readonly Command[] => [command, ...command.commands.flatMap(flatten)];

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

describe('the connection options', () => {
  const FLAGS = 'profile identity-dir root domain timeout-ms config transport timeout admin-dir registry'.split(' ');
  const listShown = (help: string): string[] => FLAGS.filter((flag) => help.includes(`\n  --${flag} <`));

  for (const [command, own, examples] of [
    ['ls', [], '--profile'],
    ['machines ls', [], '--profile and --admin-dir'],
    ['audit', [], '--profile and --admin-dir'],
    ['whoami', [], '--profile'],
    ['exec', ['timeout'], '--profile'],
    ['restore', ['config'], '--profile and --admin-dir'],
    ['login', ['profile', 'identity-dir', 'root', 'domain'], '--transport'],
    ['up', ['profile'], undefined],
    ['machines', [], undefined],
  ] as const)
    it(`take ${examples ? 'one' : 'no'} line in the help of xylem ${command}`, async () => {
      const { out } = await runCommand([...command.split(' '), '--help']);
      assert.deepEqual(listShown(out), own);
      assert.equal(/\nConnection options, such as (.+): xylem help connection\n$/.exec(out)?.[1], examples);
    });

  it('are each described once by xylem help connection and xylem help --all', async () => {
    for (const topic of ['connection', '--all']) {
      const { out } = await runCommand(['help', topic]);
      for (const flag of FLAGS) assert.equal(out.split(`\n  --${flag} <`).length, 2, `--${flag} in ${out}`);
    }
  });

  it('are still completed', async () => {
    assert.match((await runCommand(['completion', 'bash'])).out, /^ +ls\) .* --identity-dir /m);
  });
});

it('help and completion show machines, but not sites, devices, agents or labels', async () => {
  const [help, script] = [await runCommand(['help', '--all']), await runCommand(['completion', 'bash'])];
  for (const name of ['machines', 'sites', 'devices', 'agents', 'labels']) {
    const shown = [help.out.includes(`\n  ${name} `), script.out.includes(` ${name}) `)];
    assert.deepEqual(shown, [name === 'machines', name === 'machines'], name);
  }
});

it('every list of commands or options fits 80 columns, and shows --site but not --leaf', () => {
  const program = createProgram({ out: () => undefined, note: () => undefined, color: false }, FEATURES);
  for (const command of flatten(program)) {
    const help = command.configureOutput({ getOutHelpWidth: () => 80 }).helpInformation();
    const wide = help.split('\n').filter((line) => line.startsWith('  ') && line.length > 80);
    assert.deepEqual(wide, [], command.name());
    assert.doesNotMatch(help, /--leaf/);
  }
});

it('the help of xylem machines fits a terminal of 80 by 24', async () => {
  const { out } = await runCommand(['machines', '--help']);
  const lines = out.trimEnd().split('\n');
  assert.ok(lines.length < 24 && lines.every(({ length }) => length <= 80), out);
});

it('the code of every command is in a folder and a file of its name', () => {
  const program = createProgram({ out: () => undefined, note: () => undefined, color: false }, []);
  const names = program
    .createHelp()
    .visibleCommands(program)
    .map((command) => command.name());
  const isFound = (name: string) => existsSync(join(import.meta.dirname, '../commands', name, `${name}.ts`));
  assert.deepEqual(
    names.filter((name) => !isFound(name)),
    [...SERVICES.keys(), 'help'],
  );
});

it('every remedy in the sources names a documented command, with its required options and no unknown ones', () => {
  const program = createProgram({ out: () => undefined, note: () => undefined, color: false }, FEATURES);
  const root = join(import.meta.dirname, '../../../..');
  const files = globSync(
    ['apps/{cli,leaf-agent,registry,root-proxy,web}/src/**/*.{ts,tsx}', 'libs/{core,features}/*/src/**/*.ts'],
    { cwd: root },
  );
  const remedies = files
    .filter((file) => !file.endsWith('.test.ts'))
    .flatMap((file) => [
      ...readFileSync(join(root, file), 'utf8').matchAll(/\w: (?:sudo )?xylem((?: [a-z-][a-z\d-]*)+)(?=(.*))/g),
    ])
    .map(([, words, more]) => ({ words: words.trim(), line: words + more }));
  const isComplete = ({ options }, line) =>
    line.includes('--help') || options.every(({ mandatory, long }) => !mandatory || line.includes(long));
  const exists = (command, [word, ...rest], line) => {
    if (!isComplete(command, line)) return false;
    if (word === undefined || word === '--' || word === '--help') return true;
    if (word.startsWith('--'))
      return [...command.options, ...program.options].some(({ long }) => long === word) && exists(command, rest, line);
    const next = command
      .createHelp()
      .visibleCommands(command)
      .find((each) => [each.name(), ...each.aliases()].includes(word));
    return next ? exists(next, rest, line) : command.commands.length === 0 || command.registeredArguments.length > 0;
  };
  assert.ok(remedies.length > 100);
  assert.deepEqual(
    remedies.filter(({ words, line }) => !exists(program, words.split(' '), line)),
    [],
  );
});
