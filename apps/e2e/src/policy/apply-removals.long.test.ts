/** What protects the users whom a truncated or filtered file leaves out. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine } from '@xylem/e2e-kit/machine';
import { onTerminal } from '@xylem/e2e-kit/pseudo-terminal';
import type { Step } from '@xylem/e2e-kit/pseudo-terminal';

const QUESTION = /- User u\d+\s+remove 2 resources that are not in the files\?/;

test('removals by xylem apply', async (t) => {
  const machine = new Machine(t);
  const adminDir = join(machine.home, 'server', 'admin');
  await machine.server(join(machine.home, 'server'));
  machine.wrapper = ['env', `XYLEM_ADMIN_DIR=${adminDir}`];
  const keep = (count: number, maxRemovals?: number): string => {
    const users = Array.from({ length: count }, (_, index) => ({ kind: 'User', name: index ? `u${index}` : 'alice' }));
    return machine.secret(
      'users.json',
      JSON.stringify([{ kind: 'Deployment', complete: true, maxRemovals }, ...users]),
    );
  };
  const type = (line: string, ...steps: Step[]): Promise<string> => {
    const shell = ['CI=', 'sh', '-c', `${line.replace('xylem ', '"$@" ')}; echo status $?`, 'sh'];
    return onTerminal([...machine.wrapper, ...shell, ...machine.program], machine.home, ...steps);
  };
  assert.match(await machine.run(['apply', keep(14)]), /^0 /);

  await t.test('an export whose users.yaml was cut short removes nobody', async () => {
    const directory = join(machine.home, 'exported');
    await machine.run(['export', '--out', directory]);
    const file = join(directory, 'users.yaml');
    writeFileSync(file, readFileSync(file, 'utf8').split(/(?=^---)/m)[0] ?? '');
    assert.match(await machine.run(['apply', directory, '--prune']), /^2 .*maxRemovals is 5 by default.* remove 13:/s);
  });

  await t.test('a policy file that was cut short needs a yes', async () => {
    const rules = Array.from({ length: 8 }, (_, n) => `- { name: r${n}, deny: [u1], sites: [a], nodes: [n${n}] }`);
    const write = (count: number): string => machine.secret('p.yaml', ['rules:', ...rules.slice(0, count)].join('\n'));
    assert.match(await machine.run(['policy', 'set', write(8)]), /^0 /);
    assert.match(await machine.run(['policy', 'set', write(2)]), /^2 .*6 rules and apps fewer.*--yes/s);
    assert.match(await type(`xylem policy set ${write(2)}`, [/anyway\?/, () => '\n']), /cancelled.*status 1/s);
    assert.match(await machine.run(['policy', 'set', write(2), '--yes']), /^0 /);
  });

  await t.test('--yes does not override the limit', async () => {
    assert.match(await machine.run(['apply', keep(12, 1), '--yes']), /^2 .*users.json:1: maxRemovals is 1/s);
  });

  await t.test('a terminal asks, and the answer holds only for the state that was shown', async () => {
    const file = keep(12);
    assert.match(await type(`cat ${file} | xylem apply -`, [QUESTION, () => '\n']), /cancelled.*status 1/s);
    assert.match(await type(`xylem apply ${file}`, [QUESTION, () => '\u0003']), /status 130/);
    const mistyped: Step[] = [
      [QUESTION, () => 'ja\n'],
      [/yes or no\s+remove 2/, () => 'no\n'],
    ];
    assert.match(await type(`xylem apply ${file}`, ...mistyped), /cancelled.*status 1/s);
    const agreeLate = (): Promise<string> => machine.run(['users', 'disable', 'u1']).then(() => 'yes\n');
    assert.match(await type(`xylem apply ${file}`, [QUESTION, agreeLate]), /have changed since.*status 1/s);
    assert.match(await type(`xylem apply ${file}`, [QUESTION, () => 'yes\n']), /2 removed.*status 0/s);
  });

  await t.test('one removal and unattended runs need no answer', async () => {
    assert.match(await type(`xylem apply ${keep(11)}`), /1 removed/);
    assert.match(await type(`xylem apply ${keep(9)} --yes`), /2 removed/);
    assert.match(await type(`xylem apply ${keep(7)} --json`), /"finished": ?true/);
    assert.match(await type(`xylem apply ${keep(5)} < /dev/null`), /2 removed/);
    assert.match(await type(`CI=true xylem apply ${keep(3)}`), /2 removed/);
  });

  await t.test('a background job goes ahead, but silence at the question means no', async () => {
    await machine.run(['apply', keep(7)]);
    assert.match(await type(`timeout 80 xylem apply ${keep(5)}`), /2 removed.*status 0/s);
    const output = await type(`xylem apply ${keep(3)} --prune || stty -a`, [QUESTION, () => '']);
    assert.match(output, /no answer within 30 s, so nothing was changed.* icanon .* echo /s);
  });

  await t.test('--partial overrides XYLEM_EXPORT_PARTIAL, which must be a boolean', async () => {
    assert.match(await type('XYLEM_EXPORT_PARTIAL=0 xylem export'), /complete: true/);
    assert.match(await type('XYLEM_EXPORT_PARTIAL=0 xylem export --partial'), /name: u4\s+status 0/);
    assert.match(await type('XYLEM_EXPORT_PARTIAL=ture xylem export'), /PARTIAL "ture"; use 1 or 0\s+status 2/);
  });

  await t.test("the tutorial's cure for a lost password keeps publications, and a reset asks", async () => {
    const policy = machine.secret('p.yaml', `admins: [alice]\nrules: []\n`);
    const port = machine.secret('port.yaml', 'kind: Publication\nname: 20000\nuser: alice\nto: web.berlin:80\n');
    assert.match(await machine.run(['apply', policy, port, '--owner', 'web']), /^0 /);
    const password = machine.secret('new-password', 'another long password');
    assert.match(await machine.run(['users', 'add', 'alice', '--replace', '--password-file', password]), /^0 /);
    const question = /alice has published: 20000.*stolen\?/s;
    assert.match(await type('xylem users reset alice', [question, () => '\n']), /keeping them.*status 0/s);
    assert.match(await type('xylem users reset-mfa alice', [question, () => 'yes\n']), /removed from alice.*20000/s);
  });
});
