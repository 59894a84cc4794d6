import assert from 'node:assert/strict';
import { once } from 'node:events';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { startXylem } from '../../testing/run.ts';
import type { CliResult } from '../../testing/run.ts';
import { SingleServer } from '../../testing/single-server.ts';

const server = new SingleServer();
const xylem = (command: string): Promise<CliResult> => server.runAs('alice', ...command.split(' '));

before(async () => {
  await server.start();
  await server.joinAgent();
  const policy = `admins: [alice]
rules:
  - { name: all, allow: [alice], sites: ['*'], nodes: ['*'] }
  - { name: secret, deny: [alice], sites: [first, 'new-*'], nodes: [vault] }
`;
  const file = server.writeFile('policy.yaml', policy);
  for (const command of [`policy set ${file}`, 'labels set first env=prod', 'labels set web.first tier=web']) {
    const { status, err } = await xylem(command);
    assert.equal(status, 0, err);
  }
});
after(() => server.stop());

test('a rename that would lift a deny rule changes nothing without --force', async () => {
  const { status, out, err } = await xylem('machines rename first other');
  assert.deepEqual([status, out], [1, '']);
  assert.match(err, /the deny rule secret covers only first/);
  assert.doesNotMatch((await xylem('labels ls')).out + (await xylem('tokens ls')).out, /other/);
  assert.equal((await xylem('machines rename first other --force')).status, 0);
});

test('a rename copies labels, lists references, and can be repeated until the labels differ', async () => {
  assert.match((await xylem('machines rename first/a1 new-1/b')).err, /policy rules: secret\n/);
  assert.match((await xylem('labels ls new-1')).out, /\* +env=prod\nnew-1 +web +tier=web\n/);
  const { out } = await xylem('machines rename first/a1 new-1/b --json');
  assert.partialDeepStrictEqual(JSON.parse(out), { from: 'first/a1', to: 'new-1/b', rules: ['secret'] });
  await xylem('labels set new-1 env=test');
  assert.match((await xylem('machines rename first new-1')).err, /site new-1 already exists, and its labels differ/);
});

test('a rename to the same name, or with a refused lifetime, changes nothing', async () => {
  assert.match((await xylem('machines rename first First')).err, /first\/a1 already has this name/);
  assert.equal((await xylem('machines rename first new-2 --ttl 2d')).status, 2);
  assert.doesNotMatch((await xylem('labels ls')).out, /new-2/);
});

test('a machine that returns unattended also does so under its new name', async () => {
  assert.doesNotMatch((await xylem('tokens ls')).out, /unattended/);
  await xylem('machines set first --unattended-return');
  await xylem('machines rename first new-3');
  assert.match((await xylem('tokens ls')).out, /new-3 .*unattended return/);
});

test('a replacement gets a token for the name of an existing machine', async () => {
  assert.equal((await xylem('machines replace first/a2')).status, 68);
  assert.match((await xylem('machines replace first')).out, /^xylem-join\.\S+\n$/);
  assert.match((await xylem('tokens ls')).out, /agent +first +a1 /);
});

test('doctor fails while two agents have one name', async (t) => {
  assert.doesNotMatch((await xylem('doctor')).out, /two running agents/);
  const config = join(server.directory, 'agent', 'leaf-agent.yaml');
  const second = startXylem(['leaf-agent', '--config', config], { XYLEM_OPS_LISTEN: '127.0.0.1:0' });
  const closed = once(second, 'close');
  t.after(() => (second.kill('SIGKILL'), closed));
  let log = '';
  second.stdout.on('data', (chunk: Buffer) => (log += String(chunk)));
  await eventually(() => log.includes('duplicate-id'), { describe: () => log });
  const { status, out } = await xylem('doctor');
  assert.match(out, /agent first\/a1: two running agents have this name/);
  assert.equal(status, 1);
});
