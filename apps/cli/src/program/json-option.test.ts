import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { FEATURES } from '../testing/run.ts';
import { createProgram } from './program.ts';

/** The commands that have no `--json`, grouped by the reason. Every other command must have it. */
const WITHOUT_JSON = {
  'is a dialogue on the terminal': ['mfa add'],
  'runs a service': ['server', 'registry', 'root-proxy', 'leaf-agent', 'tokens kubernetes'],
  "relays another program's data": ['ssh', 'scp', 'connect', 'db connect', 'recordings play'],
  'prints help, or text for another program to load': ['help', 'licenses', 'completion', 'ssh-config', 'export'],
  'always prints JSON': ['api'],
  'only confirms a change, or reports through its exit status': [
    'apps unshare',
    'ca rollback',
    'ca distrust',
    'ca rotate',
    'identities revoke',
    'join',
    'kill',
    'login',
    'logout',
    'mfa rm',
    'mfa verify',
    'names serve',
    'passkeys approve',
    'passwd',
    'policy set',
    'profiles rm',
    'profiles use',
    'publish rm',
    'delegate rm',
    'ready',
    'restore',
    'share rm',
    'site unpin',
    'ssh-keys rm',
    'tokens rm',
    'users disable',
    'users enable',
    'users reset-mfa',
    'users rm',
  ],
};

/** Returns the documented commands that have no documented subcommands, by their full names. */
function listCommands(parent: Command, prefix = ''): readonly (readonly [string, Command])[] {
  const documented = parent.createHelp().visibleCommands(parent);
  return documented.flatMap((command) => {
    const name = `${prefix}${command.name()}`;
    const below = listCommands(command, `${name} `);
    return below.length > 0 ? below : [[name, command] as const];
  });
}

test('every command that prints data has --json', () => {
  const program = createProgram(
    { out: () => undefined, note: () => undefined, color: false, rows: undefined },
    FEATURES,
  );
  const lacking = listCommands(program).filter(([, { options }]) => !options.some(({ long }) => long === '--json'));
  // A build may leave out a feature.
  const isBuilt = (name: string) => program.commands.some((command) => command.name() === name.split(' ')[0]);
  assert.deepEqual(
    lacking.map(([name]) => name).toSorted(),
    Object.values(WITHOUT_JSON).flat().filter(isBuilt).toSorted(),
    'add --json to the command, or list it in WITHOUT_JSON if it prints no data',
  );
});

test("JSON output omits protobuf's unknown fields at any depth", () => {
  // Field 1000 with the value 1, as a newer registry might send it.
  const user = admin.User.decode(Buffer.from([0xc0, 0x3e, 0x01]));
  assert.match(JSON.stringify(user), /_unknownFields/);
  assert.doesNotMatch(formatJsonOutput({ users: [user] }), /_unknownFields/);
});

test('no command formats a JSON document without formatJsonOutput', () => {
  const cwd = join(import.meta.dirname, '../../../..');
  const sources = globSync(['apps/cli/src/commands/**/*.ts', 'libs/features/*/src/cli/**/*.ts'], { cwd });
  const files = sources.filter((file) => !file.endsWith('.test.ts') && !file.includes('testing'));
  const indenting = files.filter((file) => /JSON\.stringify\(.*, 2\)/.test(readFileSync(join(cwd, file), 'utf8')));
  assert.deepEqual(indenting, []);
});
