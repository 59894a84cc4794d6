import assert from 'node:assert/strict';
import { test } from 'node:test';
import { address, loadConfig } from '@xylem/service';
import { Command } from 'commander';
import * as z from 'zod';
import { checkAddressOptions } from './address-paths.ts';
import { normalizeInput } from './normalize-input.ts';

function parseRoot(...args: string[]): unknown {
  const program = new Command().option('--root <host:port>');
  for (const name of ['login', 'join', 'ls']) program.command(name).action(() => undefined);
  checkAddressOptions(program);
  normalizeInput(program);
  return program.parse(args, { from: 'user' }).opts()['root'];
}

test('login and join refuse a path, and do not repeat the secret of a link', () => {
  const message = /^(?!.*secret)--root has the path "\/invite", .*write https:\/\/root\.example:8443,/;
  for (const command of ['login', 'join'])
    assert.throws(() => parseRoot(command, '--root', 'https://root.example:8443/invite?secret#secret'), { message });
  for (const end of ['', '/', '/#/nodes', '/?next=/a'])
    assert.equal(parseRoot('login', '--root', `https://root.example${end}`), 'root.example:443');
});

test('other commands warn about a path once', (t) => {
  const write = t.mock.method(process.stderr, 'write', () => true);
  for (let run = 0; run < 2; run += 1) assert.equal(parseRoot('--root', 'https://a.example/x', 'ls'), 'a.example:443');
  assert.equal(write.mock.callCount(), 1);
  assert.match(String(write.mock.calls[0]?.arguments[0]), /^warning: --root has the path "\/x"/);
});

test('a stored configuration with a path opens with a warning, and other URLs keep their paths', () => {
  const host = address({ example: 'root.example:7200' });
  const schema = z.strictObject({ root: host, registries: z.array(host), issuer: z.string() });
  const outcome = loadConfig(
    { service: 'test', version: '1', summary: '', schema },
    {
      argv: ['--config', 'a.yaml'],
      env: { XYLEM_REGISTRIES: 'r1:1,https://r2/r' },
      readFile: () => 'root: https://a.example/xylem\nissuer: https://b.example/realm\n',
    },
  );
  assert.equal(outcome.kind, 'loaded');
  assert.deepEqual(outcome.config, {
    root: 'a.example:443',
    registries: ['r1:1', 'r2:443'],
    issuer: 'https://b.example/realm',
  });
  assert.match(outcome.warnings.join('\n'), /^root \(a\.yaml.*"\/xylem".*\nregistries \(XYLEM_REGISTRIES\).*"\/r".*$/);
});

test("a path in the address of a node's port causes a warning", () => {
  const schema = z.strictObject({ nodes: z.array(z.object({ ports: z.array(z.object({ address: z.string() })) })) });
  const text = 'nodes: [{ ports: [{ address: "unix:/run/a.sock" }, { address: "http://host/wiki" }] }]';
  const outcome = loadConfig(
    { service: 'test', version: '1', summary: '', schema },
    { argv: ['--config', 'a.yaml'], env: {}, readFile: () => text },
  );
  assert.equal(outcome.kind, 'loaded');
  assert.match(outcome.warnings.join('\n'), /^nodes \(a\.yaml.*"\/wiki".*write http:\/\/host,.*$/);
});
