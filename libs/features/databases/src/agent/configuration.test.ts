// @test-starts: password commands
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { loadAgentConfig } from '@xylem/agent/config';
import { databaseSchema } from '@xylem/agent/config-keys/databases';
import { nameAccount } from './account-name.ts';
import { DatabaseCredentials } from './credentials.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-databases-'));
after(() => rmSync(directory, { recursive: true }));

function write(name: string, text: string, mode = 0o600): string {
  writeFileSync(join(directory, name), text, { mode });
  return join(directory, name);
}

const passwordFile = write('password', 'first\n');
const secretFile = write('secret', 's'.repeat(32));
const ORDERS = { name: 'orders', protocol: 'postgres', address: 'db.test', user: 'admin', passwordFile };

function load(keys: object): ReturnType<typeof loadAgentConfig> {
  const config = { leaf: 'berlin', agent: 'a1', root: '127.0.0.1:7200', identity: { dir: directory }, ...keys };
  return loadAgentConfig({ argv: ['--config', 'agent.yaml'], env: {}, readFile: () => JSON.stringify(config) });
}

function open(keys: object = {}): DatabaseCredentials {
  return new DatabaseCredentials(databaseSchema.parse({ ...ORDERS, ...keys }), 'orders.berlin');
}

const withCommand = (...passwordCommand: string[]): DatabaseCredentials =>
  open({ passwordFile: undefined, passwordCommand, secretFile });

async function derive(credentials: DatabaseCredentials, account = 'alice'): Promise<string> {
  await credentials.loadSecret();
  return credentials.derivePassword(account);
}

test('each database is a node with one port, and TLS is verified unless the server is on a Unix socket', () => {
  const local = { ...ORDERS, name: 'Shop', protocol: 'mysql', address: 'unix:/run/shop.sock' };
  assert.partialDeepStrictEqual(load({ databases: [ORDERS, local], labels: { os: 'debian' } }).config.nodes, [
    { name: 'orders', ports: [{ port: 5432, address: 'db.test:5432' }], database: { tls: 'verify-full' } },
    { name: 'shop', ports: [{ port: 3306 }], database: { tls: 'off' }, labels: { os: 'debian' } },
  ]);
});

test('an agent that a fleet token names offers its databases and its Kubernetes API server', () => {
  const kubernetes = { impersonate: true, server: 'https://127.0.0.1:6443' };
  const identity = { dir: directory, tokenFile: passwordFile };
  const { config } = load({ leaf: undefined, agent: undefined, identity, kubernetes, databases: [ORDERS] });
  assert.deepEqual(
    config.nodes.map(({ name }) => name),
    ['xylem-kubernetes', 'orders'],
  );
});

test('a bad entry is refused with its key', () => {
  for (const [change, expected] of [
    [{ address: 'db:0' }, /address.*is not an address/],
    [{ name: 'no name' }, /name.*invalid database node name/],
    [{ name: 'web' }, /name.*is taken/],
    [{ passwordFile: undefined }, /exactly one of/],
    [{ passwordFile: join(directory, 'none') }, /passwordFile.*does not exist/],
    [{ passwordFile: undefined, passwordCommand: 'pass show' }, /list/],
    [{ passwordFile: undefined, passwordCommand: ['pass'] }, /secretFile.*is required/],
    [{ tls: 'require', caFile: passwordFile }, /caFile.*has no effect/],
    [{ tls: 'verify-ca' }, /caFile.*is required/],
  ] as const) {
    const nodes = [{ name: 'web', ports: [{ port: 80, address: '127.0.0.1' }] }];
    assert.match(load({ nodes, databases: [{ ...ORDERS, ...change }] }).text, expected);
  }
  assert.match(load({ databases: [ORDERS, ORDERS] }).text, /is taken/);
});

test('two agents derive the same password, even if their commands print different tokens', async () => {
  const [first, second] = [withCommand('echo', 'one'), withCommand('echo', 'two')];
  assert.deepEqual([await first.password(), await second.password()], ['one', 'two']);
  assert.equal(await derive(first), await derive(second));
  assert.notEqual(await derive(first), await derive(first, 'bob'));
});

test('a rotated password takes effect at once, and that of a removed entry is kept', async () => {
  const credentials = open({ passwordFile: write('rotated', 'one') });
  const before = await derive(credentials);
  const path = write('rotated', 'two');
  assert.notEqual(await derive(credentials), before);
  credentials.keepPassword();
  rmSync(path);
  assert.equal(await credentials.password(), 'two');
});

test('unusable credentials are explained without showing them', async () => {
  await assert.rejects(withCommand('sh', '-c', 'echo token; echo token >&2; exit 3').password(), {
    message: "the agent's passwordCommand exited with status 3; try it as the agent's user",
  });
  await assert.rejects(withCommand('true').password(), /printed nothing/);
  await assert.rejects(withCommand(join(directory, 'none')).password(), /ENOENT/);
  await assert.rejects(open({ secretFile: passwordFile }).loadSecret(), /fewer than 32/);
  await assert.rejects(open({ passwordFile: write('public', 'x', 0o644) }).password(), /chmod/);
});

test('account names are stable, need no quotes, and differ by user, holder of the name, roles and node', () => {
  const alice = { node: 'orders.berlin', user: 'alice', userId: '1', roles: ['a', 'b'] };
  assert.equal(nameAccount('postgres', { ...alice, roles: ['b', 'a'] }), 'alice_abk2nle75cnu');
  const users = ["o'neil", 'o.neil', 'pg', 'pg.x', '7', 'x'.repeat(127), 'x'.repeat(128)].map((user) => ({ user }));
  const changes = [{}, { userId: '2' }, { roles: ['a,b'] }, { node: 'shop.berlin' }, ...users];
  for (const [protocol, limit] of [
    ['postgres', 63],
    ['mysql', 32],
  ] as const) {
    const names = changes.map((change) => nameAccount(protocol, { ...alice, ...change }));
    assert.equal(new Set(names).size, changes.length);
    for (const name of names) assert.ok(/^(?!pg_)[a-z_]\w+$/.test(name) && name.length <= limit, name);
  }
});
