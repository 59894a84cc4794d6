import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { PASSWORD, SingleServer } from '../../testing/single-server.ts';

const POLICY = `admins: [alice]
auditors: [carol]
rules:
  - { name: deployments, allow: [bob], labels: { env: prod }, logins: [deploy] }
  - { name: on-call, allow: [group:dev], labels: { env: prod }, logins: [root], requestable: { approvers: [alice], maxDuration: 4h } }
  - { name: recorded, record: [everyone], labels: { env: prod } }
`;
const server = new SingleServer();
let request: { id: string; expiresAt: string };

async function run(home: string, ...args: readonly string[]): Promise<string> {
  const { status, out, err } = await server.runAs(home, ...args);
  assert.equal(status, 0, err);
  return out;
}

const report = (...args: readonly string[]) => run('carol', 'access', 'report', '--label', 'env=prod', ...args);
const listKinds = async (...args: readonly string[]): Promise<string> =>
  JSON.parse(await report('--json', ...args))
    .rows.map(({ kind }: { kind: string }) => kind)
    .join();
const untilKinds = (kinds: string) =>
  eventually(`the report lists ${kinds}`, async () => (await listKinds()) === kinds);

before(async () => {
  await server.start();
  const password = ['--password-file', server.writeFile('typed', PASSWORD)];
  await run('alice', 'users', 'add', 'bob', '--group', 'dev', ...password);
  await run('alice', 'users', 'add', 'carol', ...password);
  await run('alice', 'policy', 'set', server.writeFile('policy.yaml', POLICY));
  await run('alice', 'labels', 'set', 'first', 'env=prod');
  await Promise.all(['bob', 'carol'].map((name) => server.logIn(name, '--user', name, ...password)));
  const asked = ['db.first', '--for', '20m', '--reason', '=1+1', '--no-wait', '--json'];
  await run('bob', 'access', 'request', ...asked);
  const [{ id }] = JSON.parse(await run('bob', 'access', 'ls', '--json')).requests;
  ({ request } = JSON.parse(await run('alice', 'access', 'approve', id, '--json')));
  await untilKinds('standing,temporary,requestable');
});
after(() => server.stop());

test('shows standing, temporary and requestable access apart', async () => {
  const text = await report();
  const end = request.expiresAt.replace(/\.\d+Z$/, 'Z');
  assert.match(text, /^Standing access.*\nRULE .*\ndeployments +bob +\S+\.first +all +deploy +recorded on port 22$/m);
  assert.match(
    text,
    new RegExp(`^Temporary access.*\n.*\non-call +bob +db.first .* ${end} +${request.id} +alice`, 'm'),
  );
  assert.match(text, /^Requestable access.*\n.*\non-call +bob \(group:dev\) .* user:alice +4h$/m);
  assert.match(await report('--user', 'carol'), /Standing access: none/);
  const csv = await report('--csv', '--node', 'db.first:22');
  assert.match(csv, new RegExp(`^"temporary","on-call","bob",.*"${request.id}","alice","'=1\\+1",`, 'm'));
});

test('policy check says when an account ends', async () => {
  assert.match(await run('carol', 'policy', 'check', 'bob', 'db.first'), /SSH logins: deploy, root until 20\S+Z /);
  const { loginExpiries, expiresAt } = JSON.parse(await run('carol', 'policy', 'check', 'bob', 'db.first', '--json'));
  assert.deepEqual([Object.keys(loginExpiries), expiresAt], [['root'], undefined]);
  assert.equal(Date.parse(loginExpiries.root), Date.parse(request.expiresAt));
});

test('a past period lists revoked access, and says when the history starts', async () => {
  await run('alice', 'access', 'revoke', request.id);
  await untilKinds('standing,requestable');
  assert.equal(await listKinds('--since', '1d'), 'standing,temporary,requestable');
  const text = await report('--since', '1d');
  assert.match(text, /^warning: the access history starts at /m);
  assert.match(text, new RegExp(`from 20\\S+ .*${request.id}.*\n +until 20`));
  const early = await server.runAs('carol', 'access', 'report', '--at', '2020-01-01');
  assert.notEqual(early.status, 0);
  assert.match(early.err, /earlier access is not known/);
});

test('A191: only administrators and auditors can read a report, even about themselves', async () => {
  for (const flags of [[], ['--user', 'bob', '--csv'], ['--since', '1d', '--json']]) {
    const { status, out } = await server.runAs('bob', 'access', 'report', ...flags);
    assert.deepEqual([status, out], [77, '']);
  }
});

test('refuses a filter that it does not understand, instead of reporting on something else', async () => {
  for (const flags of ['--label=', '--user=', '--site=', '--site=db.first', '--node=db', '--at=soon', '--summary']) {
    const { status, out, err } = await server.runAs('carol', 'access', 'report', flags);
    assert.deepEqual([status, out], [2, ''], `${flags}: ${err}`);
  }
});

const changes = (...args: readonly string[]) => run('carol', 'audit', '--changes', ...args);

test('the audit log says what a grant gave, after its version has left the history', async () => {
  await run('alice', 'users', 'add', 'dora', '--password-file', server.writeFile('typed', PASSWORD));
  await run('alice', 'policy', 'grant', 'dora', '--site', 'first', '--node', 'vault:443');
  const { version, yaml } = JSON.parse(await run('alice', 'policy', 'get', '--json'));
  for (let index = 0; index < 21; index += 1)
    await run('alice', 'policy', 'set', server.writeFile('policy.yaml', `# Edit ${index}\n${yaml}`));
  assert.notEqual((await server.runAs('alice', 'policy', 'get', '--version-number', String(version))).status, 0);
  const sentence = `alice set the policy (version ${version}; user:dora gains vault.first port 443)`;
  const read = (text: string) =>
    text
      .trim()
      .split('\n')
      .map((line) => line.split('  ')[2]);
  assert.deepEqual(read(await changes('--user', 'dora')), [sentence, 'alice added dora']);
  for (const words of ['vault', 'dora gains', sentence])
    assert.deepEqual(read(await changes('--search', words, '--since', 'today', '--until', 'today')), [sentence]);
  assert.ok((await changes('--user', 'dora', '--csv')).includes(`,"${sentence}"\r\n`));
  const [{ diff }] = JSON.parse(await changes('--user', 'dora', '--json'));
  assert.match(diff.join('\n'), /^\+.*dora/m);
  const { lines } = JSON.parse(await run('carol', 'api', '/v1/audit-events?user=dora'));
  assert.match(lines[0], /user:dora gains vault/);
});

test('the audit log says who gained and lost access by a role, a group, a label or files', async () => {
  const newest = (user: string) => changes('--user', user, '--limit', '1');
  await run('alice', 'policy', 'role', 'group:leads', 'admin');
  await run('alice', 'users', 'set', 'dora', '--add-group', 'leads');
  assert.match(await newest('dora'), /changed dora \(joins group leads; user:dora gains administrator rights\)/);
  await run('alice', 'labels', 'set', 'first', 'env=test');
  assert.match(await newest('bob'), /changed the labels of first \(from env=prod to env=test; .*user:bob loses /);
  const text = (await run('alice', 'policy', 'get')).replace('group:leads', 'bob');
  await run('alice', 'apply', server.writeFile('policy.yaml', text));
  const applied = await changes('--user', 'dora', '--limit', '2');
  assert.match(applied, /set the policy \(.*group:leads \(dora\) loses administrator rights/);
  assert.match(applied, /applied the files of default \(.*user:bob gains administrator rights/);
});
