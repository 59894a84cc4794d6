// @test-alone: a command chooses the transport of the whole process.
import assert from 'node:assert/strict';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Command } from 'commander';
import { connectionFlags } from '@xylem/client/options/common';
import { readForward } from '../commands/forward/forward.ts';
import { createProgram } from './program.ts';
import { FEATURES } from '../testing/run.ts';

/** Parses a command line with the real program, and returns what its action would get. */
async function parse(path: readonly string[], ...args: readonly string[]): Promise<Record<string, unknown>> {
  const program = createProgram(
    { out: () => undefined, note: () => undefined, color: false, rows: undefined },
    FEATURES,
  );
  const command = path.reduce<Command>(
    (parent, name) => parent.commands.find((each) => each.name() === name) ?? assert.fail(name),
    program,
  );
  command.action(() => undefined);
  await program.parseAsync([...path, ...args], { from: 'user' });
  return { ...command.opts<Record<string, unknown>>(), args: command.processedArgs };
}

test('addresses may be hosts or URLs, and get the default port of their service', async () => {
  const roots = ['root.example', 'https://Root.Example:7200/', '2001:db8::1'].flatMap((root) => ['--root', root]);
  const expected = ['root.example:7200', 'root.example:7200', '[2001:db8::1]:7200'];
  assert.deepEqual((await parse(['login'], ...roots))['root'], expected);
  assert.deepEqual((await parse(['users', 'ls'], '--registry', 'r1'))['registry'], ['r1:7100']);
});

test('names are folded to lower case', async () => {
  assert.deepEqual((await parse(['ls'], 'Berlin'))['args'], ['berlin']);
  const { leaf, name } = await parse(['tokens', 'add'], '--leaf', 'Berlin', '--name', 'A1');
  assert.deepEqual([leaf, name], ['berlin', 'a1']);
  assert.deepEqual((await parse(['identities', 'revoke'], 'leaf/Berlin/agent/A1'))['args'], ['leaf/berlin/agent/a1']);
});

test('a leading ~ in a path is the home directory', async () => {
  const { identityDir, passwordFile } = await parse(['login'], '--identity-dir=~/x', '--password-file=-');
  assert.deepEqual([identityDir, passwordFile], [join(homedir(), 'x'), '-']);
});

test('timeouts take a unit', async () => {
  assert.equal((await parse(['ls'], '--timeout', '1m30s'))['timeoutMs'], '90000');
  assert.equal((await parse(['ls'], '--timeout-ms', '2s'))['timeoutMs'], '2000');
  assert.equal((await parse(['users', 'ls'], '--timeout', '2s'))['timeoutMs'], '2000');
  await assert.rejects(parse(['ls'], '--timeout', '30'), /invalid --timeout "30"; write a number with a unit/);
});

test('connection options may stand between a noun and its verb', async () => {
  const program = createProgram({ out: assert.fail, note: assert.fail, color: false, rows: undefined }, FEATURES);
  const verb = program.commands.find((each) => each.name() === 'users')?.commands.find((each) => each.name() === 'ls');
  verb.action(() => undefined);
  await program.parseAsync('users --timeout 5s --root a --root b --transport direct ls'.split(' '), { from: 'user' });
  const { timeoutMs, root, transport } = connectionFlags(verb);
  assert.deepEqual([timeoutMs, root, transport], ['5000', ['a:7200', 'b:7200'], 'direct']);
});

test('the local port of a forward may name its protocol', () => {
  const texts = ['8080/tcp:web.berlin:80/tcp', '5353/udp:dns.berlin:53/udp', '~/db.sock:db.berlin:5432'];
  assert.deepEqual(
    texts.map((text) => readForward(text).local),
    [8_080, 5_353, join(homedir(), 'db.sock')],
  );
  assert.throws(() => readForward('53/udp:dns.berlin:53'), /mixes TCP and UDP/);
});

for (const address of ['0.0.0.0', '127.0.0.1', '[::]', 'localhost', '*'])
  test(`a forward with the local address ${address} is told that forwards listen on loopback`, () => {
    assert.throws(() => readForward(`${address}:15432:db.tokyo:5432`), /only on loopback.*: 15432:db\.tokyo:5432$/);
  });
