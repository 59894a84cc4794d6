import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import fs, { mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createRequire, syncBuiltinESMExports } from 'node:module';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { readAgentConfig } from '@xylem/client/host/installations';
import { runCommand, startXylem } from '@xylem/cli/testing/run';
import { loadFeatures } from '@xylem/cli/features';
import { sshKeyLine, sshPublicKey } from '@xylem/pki';
import { planClientRun } from './client-program.ts';
import { selectDatabase } from './connect.ts';

const ORDERS = 'Orders=postgresql://ad%40min@127.0.0.1/shop';

function createAgent(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-db-test-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const [file, password] = [join(directory, 'leaf-agent.yaml'), join(directory, 'given')];
  const nodes = 'nodes: [{ name: web, ports: [{ port: 80, address: "127.0.0.1:5432" }] }]';
  const config = `# mine\nleaf: berlin\nagent: a1\nroot: 127.0.0.1:7200\nidentity: { dir: ${directory} }\n${nodes}\n`;
  writeFileSync(file, config, { mode: 0o600 });
  writeFileSync(password, 'hunter2\n', { mode: 0o600 });
  const run = (...args: string[]) => runCommand([...args, '--dir', directory]);
  const add = (...args: string[]) => run('db', 'add', ...args, '--no-check', '--password-file', password);
  const stored = (): string[] => readdirSync(directory).filter((name) => name.startsWith('database-'));
  return { directory, file, password, config, run, add, stored };
}

test('add stores a private copy of the password, --replace renews it and rm deletes it', async (t) => {
  const { directory, file, password, config, run, add, stored } = createAgent(t);
  const added = await add(ORDERS, '--label', 'env=prod');
  assert.match(
    added.out,
    /orders\.berlin +5432 +postgres +127\.0\.0\.1:5432 +verify-full +ad@min +personal/,
    added.err,
  );
  assert.deepEqual(added.err.match(/xylem nodes rm .*/g), ['xylem nodes rm web:80']);
  assert.match((await run('nodes', 'rm', 'orders')).err, /xylem db rm orders/);
  assert.ok(readFileSync(file, 'utf8').startsWith(config));
  assert.match((await add(ORDERS)).err, /add --replace/);
  assert.match((await run('nodes', 'add', 'orders=127.0.0.1:1')).err, /orders is the name of a database/);
  writeFileSync(password, 'changed');
  assert.equal((await add(ORDERS, '--replace')).status, 0);
  const [{ passwordFile = '', database } = {}] = (await readAgentConfig(directory)).databases;
  assert.deepEqual(
    [readFileSync(passwordFile, 'utf8'), statSync(passwordFile).mode & 0o777, stored().length, database],
    ['changed\n', 0o600, 1, 'shop'],
  );
  assert.match((await run('db', 'rm', 'order')).err, /did you mean orders\?/);
  assert.deepEqual(JSON.parse((await run('db', 'rm', 'orders', '--json')).out), { site: 'berlin', databases: [] });
  assert.deepEqual(stored(), []);
});

test('add says why it waits at a silent port, and Ctrl-C leaves no password behind', async (t) => {
  const { directory, password, stored } = createAgent(t);
  const silent = createServer((socket) => socket.on('error', () => undefined).resume()).listen(0, '127.0.0.1');
  t.after(() => silent.close());
  await once(silent, 'listening');
  const address = `orders=mysql://admin@127.0.0.1:${silent.address().port}`;
  const child = startXylem(['db', 'add', address, '--password-file', password, '--dir', directory], {
    HOME: directory,
  });
  t.after(() => child.kill());
  assert.match(String(await once(child.stderr, 'data')), /^still waiting for .* if this is not a mysql port/);
  child.kill('SIGINT');
  assert.deepEqual([await once(child, 'close'), stored()], [[null, 'SIGINT'], []]);
});

test('add explains a full disk, and leaves nothing behind', async (t) => {
  const { add, stored } = createAgent(t);
  const { mock } = t.mock.method(fs, 'fsyncSync', () => {
    throw Object.assign(new Error('ENOSPC'), { code: 'ENOSPC' });
  });
  syncBuiltinESMExports();
  const { status, err } = await add(ORDERS).finally(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
  assert.match(err, /database-orders-.*: no space is left on the device; free some disk space\n$/);
  assert.deepEqual([status, stored()], [1, []]);
});

test('an agent may have only a database, but not nothing', async (t) => {
  const { run, add, stored } = createAgent(t);
  await add(ORDERS);
  const removed = await run('nodes', 'rm', 'web');
  assert.equal(removed.status, 0, removed.err);
  assert.match((await run('db', 'rm', 'orders')).err, /nothing was changed/);
  assert.equal(stored().length, 1);
});

test('add refuses bad input, repeats no password and leaves nothing behind', async (t) => {
  const { file, config, add, stored } = createAgent(t);
  for (const [text, expected] of [
    ['postgres://admin:hunter2@127.0.0.1', /write name=address/],
    ['orders=postgres://admin:hunter2@127.0.0.1', /has a password/],
    ['orders=admin:hunter2@127.0.0.1', /not a valid URL/],
    ['orders=postgres://admin@127.0.0.1?password=hunter2', /has parameters/],
    ['orders=oracle://admin@127.0.0.1', /"oracle" is not supported/],
    ['orders=127.0.0.1:5432', /protocol is missing/],
    ['orders=mysql://127.0.0.1', /set --user/],
    ['orders:70000=mysql://admin@127.0.0.1', /nothing was changed.*port/s],
    ['web=mysql://admin@127.0.0.1', /nothing was changed.*web/s],
  ] as const) {
    const { status, err } = await add(text);
    assert.match(err, expected);
    assert.deepEqual([status, err.includes('hunter2'), stored(), readFileSync(file, 'utf8')], [2, false, [], config]);
  }
});

test('add names the flag that is wrong, even without a check', async (t) => {
  const { password, add, stored } = createAgent(t);
  for (const [flags, expected] of [
    [['--tls', 'verify-ca'], /--tls verify-ca needs --ca-file/],
    [['--tls', 'require', '--ca-file', password], /--ca-file has no effect with --tls require/],
    [['--ca-file', password], /--ca-file \S+given has no certificate/],
    [['--secret-file', password], /--secret-file has fewer than 32 characters/],
  ] as const) {
    const { status, err } = await add(ORDERS, ...flags);
    assert.match(err, expected);
    assert.deepEqual([status, stored()], [2, []]);
  }
});

test('neither the commands nor the background client load a driver', async () => {
  await import('@xylem/cli/commands/up/up');
  await import('@xylem/cli/commands/up/background-client');
  await loadFeatures('background');
  const loaded = Object.keys(createRequire(import.meta.url).cache);
  assert.ok(loaded.some((file) => file.includes('node_modules/yaml/')));
  assert.deepEqual(
    loaded.filter((file) => /node_modules\/(?:pg|mysql2)\b/.test(file)),
    [],
  );
});

test('a short name must be unique among databases', (t) => {
  const { directory } = createAgent(t);
  const orders = { node: 'orders', leaf: 'berlin', port: 5432, protocol: 'postgres' } as const;
  assert.deepEqual(selectDatabase(directory, 'Orders', [orders, orders], ['orders.tokyo']), orders);
  assert.throws(
    () => selectDatabase(directory, 'orders', [orders, { ...orders, leaf: 'tokyo' }], []),
    /orders.berlin, orders.tokyo/,
  );
  assert.throws(() => selectDatabase(directory, 'oders.berlin', [orders], []), /did you mean orders.berlin\?/);
  assert.throws(() => selectDatabase(directory, 'web', [orders], ['web.berlin']), /xylem forward web.berlin/);
  const key = sshKeyLine(sshPublicKey(generateKeyPairSync('ed25519').publicKey), '');
  writeFileSync(join(directory, 'known-sites'), `tokyo ${key}`);
  assert.throws(() => selectDatabase(directory, 'orders', [orders], []), /you have pinned other sites and not berlin/);
  assert.deepEqual(selectDatabase(directory, 'orders.berlin', [orders], []), orders);
});

test("the environment cannot send psql elsewhere, and MySQL's leading options stay first", () => {
  const login = { user: 'alice', database: 'shop', socketFile: '/run/x/s', port: 1 };
  const { env } = planClientRun({ ...login, protocol: 'postgres' }, [], {
    PGHOSTADDR: 'a',
    PGSERVICE: 'b',
    PGTZ: 'UTC',
  });
  assert.deepEqual(env, {
    PGTZ: 'UTC',
    PGHOST: '/run/x',
    PGPORT: '1',
    PGUSER: 'alice',
    PGSSLMODE: 'disable',
    PGDATABASE: 'shop',
  });
  const { args } = planClientRun({ ...login, protocol: 'mysql' }, ['--no-defaults', '-N'], {});
  assert.equal(
    args.join(' '),
    '--no-defaults --protocol=SOCKET --host=localhost --socket=/run/x/s --user=alice shop -N',
  );
});
