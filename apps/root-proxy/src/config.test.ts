import assert from 'node:assert/strict';
import { mkdirSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readConfig } from './config.ts';

test('reports every error with its key and a remedy', () => {
  const argv = ['--id', '-x', '--peer-listen', 'nowhere', '--claims-per-proxy', '0', '--peer-lisen', '127.0.0.1:1'];
  const outcome = readConfig({ argv, env: { XYLEM_FRONT_DOOR_ANONYMOUS: 'loopback' } });
  assert.ok(outcome.kind === 'invalid');
  const keys = new Set(outcome.problems.map(({ key }) => key));
  for (const key of ['id', 'peer.listen', 'frontDoor.anonymous', 'registries', 'identity.dir']) {
    assert.ok(keys.has(key), `${key} is missing in ${outcome.text}`);
  }
  assert.match(outcome.text, /did you mean --peer-listen/);
  assert.match(outcome.text, /anonymous dials, which were removed/);
});

function problemsOf(...argv: string[]): ReadonlyMap<string, string> {
  const outcome = readConfig({ argv, env: {} });
  assert.ok(outcome.kind === 'invalid');
  return new Map(outcome.problems.map(({ key, detail }) => [key, detail]));
}

test('requires peer.advertise only if the peer port listens on a wildcard address', () => {
  assert.ok(problemsOf('--peer-listen', '0.0.0.0:7201').has('peer.advertise'));
  assert.ok(!problemsOf('--peer-listen', '0.0.0.0:7201', '--peer-advertise', 'p1:7201').has('peer.advertise'));
  assert.ok(!problemsOf('--peer-listen', '127.0.0.1:7201').has('peer.advertise'));
});

test('accepts only valid CIDR ranges for balancers', () => {
  assert.ok(!problemsOf('--balancers', '10.0.0.0/24,2001:db8::/32').has('balancers.0'));
  assert.match([...problemsOf('--balancers', 'haproxy')].join(' '), /balancers.*use a value such as 10\.0\.0\.0\/24/);
});

test('rejects root proxy names that are reserved as TLS server names', () => {
  for (const id of ['enrol', 'join', 'registry']) {
    const outcome = readConfig({ argv: ['--id', id], env: {} });
    assert.ok(outcome.kind === 'invalid');
    assert.match(outcome.text, new RegExp(`id +"${id}" is reserved for the registries; choose another`));
  }
});

test('keeps an audit file by default, under a name that no other service in the directory has', () => {
  const argv = ['--id', 'p1', '--site-proxy-root', 'root.example:7200', '--identity-dir', '/state'];
  const auditOf = (...more: string[]) => {
    const outcome = readConfig({ argv: [...argv, ...more], env: {} });
    assert.ok(outcome.kind === 'loaded');
    return [outcome.config.audit.file, outcome.config.audit.isDefault];
  };
  assert.deepEqual(auditOf(), ['/state/root-proxy-p1.audit', true]);
  assert.deepEqual(auditOf('--audit-file', '/log/audit'), ['/log/audit', undefined]);
  assert.deepEqual(auditOf('--audit-enabled=false'), [undefined, undefined]);
  assert.deepEqual(auditOf('--audit-enabled=false', '--audit-file', '/log/audit'), [undefined, undefined]);
});

test('warns about audit.required without an audit file', () => {
  const argv = ['--id', 'p1', '--registries', '127.0.0.1:7100', '--identity-dir', 'p1', '--peer-advertise', 'p1:7201'];
  const warningsOf = (env: Record<string, string>) => {
    const outcome = readConfig({ argv, env });
    assert.ok(outcome.kind === 'loaded');
    return outcome.warnings;
  };
  assert.equal(warningsOf({}), undefined);
  assert.equal(warningsOf({ XYLEM_AUDIT_REQUIRED: 'true' }), undefined);
  assert.deepEqual(warningsOf({ XYLEM_AUDIT_REQUIRED: 'true', XYLEM_AUDIT_ENABLED: 'false' }), [
    'audit.required has no effect while audit.enabled is false; remove one of them',
  ]);
});

test('a site proxy needs neither registries nor a peer address, and refuses registries', () => {
  const site = ['--site-proxy-root', 'root.example:443'];
  assert.deepEqual(
    [...problemsOf(...site).keys()].filter((key) => /^(registries|peer|siteProxy)/.test(key)),
    [],
  );
  assert.ok(problemsOf(...site, '--registries', 'r1:7100').has('registries'));
  assert.ok(problemsOf().has('registries'));
});

for (const [name, existing, flags, expected] of [
  ['keeps its files in replicas.dir', 'other', [], /^\S+p1.root-proxy\.audit \S+p1.recordings$/],
  ['may not hide earlier recordings', 'recordings', [], /would hide .*recordings from searches; move it/],
  ['may not hide an earlier audit file', 'root-proxy-p1.audit', [], /would hide .*audit from searches; move it/],
  ['needs an audit file', 'other', ['--audit-enabled=false'], /requires the audit file/],
])
  test(`a replica ${name as string}`, () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-replica-'));
    mkdirSync(join(directory.path, existing));
    const paths = ['--identity-dir', directory.path, '--replicas-dir', directory.path];
    const argv = ['--id', 'p1', '--registries', 'r:1', '--peer-advertise', 'p1:1', '--replicas-is-replica', ...paths];
    const { config, text } = readConfig({ argv: [...argv, ...(flags as string[])], env: {} });
    assert.match(text ?? `${config.audit.file} ${config.recordings.dir}`, expected);
  });
