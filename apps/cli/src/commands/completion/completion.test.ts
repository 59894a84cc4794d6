import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { cacheNames } from '@xylem/client/cluster/name-cache';
import { createProgram } from '../../program/program.ts';
import { PROFILE_COMPLETIONS, writeCompletionProfiles } from '../../testing/completion-profiles.ts';
import { FEATURES } from '../../testing/run.ts';
import { SHELLS, completionScript } from './completion.ts';

const INVALID = ['$(touch ran).x', '`touch ran`.x', 'a.b;touch ran', '${HOME}.x', '*', '{a,b}.x', '-x.y', 'a.b\0c'];

/** Shell arguments that load the script and print the completions after `line` and a space, one per line. */
const DRIVERS = {
  bash: (line: string) => [
    '--norc',
    '-c',
    `. ./script; COMP_WORDS=(${line.replace('=', ' = ')} ''); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _xylem; printf '%s\\n' "\${COMPREPLY[@]}"`,
  ],
  zsh: (line: string) => [
    '-fc',
    `setopt glob_subst; compdef() {}; compadd() { shift; print -rl -- "$@" }; . ./script; words=(${line} ''); CURRENT=$#words; _xylem`,
  ],
  fish: (line: string) => ['--no-config', '-c', `source ./script; complete -C '${line} '`],
} as const;

// The extended tests cover PowerShell, which must be downloaded.
for (const shell of SHELLS.filter((name) => name !== 'powershell')) {
  test(`${shell} neither evaluates nor offers cached lines that are not node names`, (t) => {
    const home = mkdtempSync(join(tmpdir(), 'xylem-completion-'));
    t.after(() => rmSync(home, { recursive: true }));
    const program = createProgram({ out: () => {}, note: () => {}, color: false, rows: undefined }, FEATURES);
    writeFileSync(join(home, 'script'), completionScript(shell, program));
    writeFileSync(join(home, 'nodes'), ['db-1.berlin', ...INVALID, 'web.tokyo', ''].join('\n'));
    const env = { PATH: '/usr/bin:/bin', HOME: home, XYLEM_IDENTITY_DIR: home };
    const offered = execFileSync(shell, DRIVERS[shell]('xylem ssh'), { cwd: home, env, encoding: 'utf8' })
      .trim()
      .split('\n');
    assert.ok(!readdirSync(home).includes('ran'), 'a cached name was run as a command');
    assert.deepEqual(
      offered.filter((word) => !word.startsWith('--')),
      ['db-1.berlin', 'web.tokyo'],
    );
  });

  test(`${shell} completes profiles, and the nodes of the selected profile`, (t) => {
    const home = mkdtempSync(join(tmpdir(), 'xylem-completion-'));
    t.after(() => rmSync(home, { recursive: true }));
    const program = createProgram({ out: () => {}, note: () => {}, color: false, rows: undefined }, FEATURES);
    writeFileSync(join(home, 'script'), completionScript(shell, program));
    writeCompletionProfiles(home);
    const complete = (line: string, more: object = {}): string =>
      execFileSync(shell, DRIVERS[shell](line), {
        cwd: home,
        env: { PATH: '/usr/bin:/bin', HOME: home, ...more },
        encoding: 'utf8',
      })
        .split('\n')
        .filter((word) => /^\w/.test(word))
        .join(' ');
    for (const [line, expected] of PROFILE_COMPLETIONS) assert.equal(complete(line), expected, line);
    assert.equal(complete('xylem ssh', { XYLEM_PROFILE: 'lab' }), 'web.lab');
    for (const line of ['xylem', 'xylem --profile lab']) assert.match(complete(line), / whoami/);
  });
}

test('invalid names are not cached, because scripts installed by earlier releases evaluate the cache', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-completion-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const nodes = [...INVALID, 'web'].map((name) => ({ name, ports: [22], machine: '' }));
  const leaves = ['berlin', '$(touch ran)'].map((leaf) => ({ leaf, nodes }));
  cacheNames(
    { identityDir: directory, domain: '', root: [], isRootGiven: false },
    { leaves, absent: [], rootProxies: [] },
  );
  assert.equal(readFileSync(join(directory, 'nodes'), 'utf8'), 'web.berlin\n');
});

test('bash completes commands, options and names of nodes without starting xylem', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-names-'));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'nodes'), 'web.berlin\ndb.berlin\nweb.tokyo\nbuild-7.tokyo\n');
  const script = completionScript(
    'bash',
    createProgram({ out: () => {}, note: () => {}, color: false, rows: undefined }, FEATURES),
  );
  const complete = (...words: readonly string[]): string => {
    const typed = `COMP_WORDS=(${words.join(' ')}); COMP_CWORD=${words.length - 1}; _xylem; echo "\${COMPREPLY[@]}"`;
    const env = { PATH: '/usr/bin:/bin', XYLEM_IDENTITY_DIR: directory };
    return execFileSync('bash', ['--norc', '-c', `${script}\n${typed}`], { env, encoding: 'utf8' }).trim();
  };
  assert.equal(complete('xylem', 'forw'), 'forward');
  for (const command of ['connect', 'ssh']) {
    assert.equal(complete('xylem', command, 'web'), 'web.berlin web.tokyo');
  }
  assert.equal(complete('xylem', 'top', '--js'), '--json');
});
