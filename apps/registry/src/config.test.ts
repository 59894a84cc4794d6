import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getRegistryDataDir, loadRegistryConfig } from './config.ts';
import type { RegistrySettings } from './config.ts';

function load(...argv: string[]): RegistrySettings {
  const outcome = loadRegistryConfig({ argv: ['--id', 'r1', ...argv], env: {} });
  assert.ok(outcome.kind === 'loaded', outcome.kind === 'invalid' ? outcome.text : outcome.kind);
  return outcome.config;
}

const EMBEDDED = ['--store-kind', 'embedded', '--store-data-dir', '/data'];
const PEM = ['--store-tls-ca', '/dev/null', '--store-tls-cert', '/dev/null', '--store-tls-key', '/dev/null'];
const ETCD = ['--store-endpoints', 'https://etcd:2379', ...PEM];

function refusal(...argv: string[]): string {
  const outcome = loadRegistryConfig({ argv: ['--id', 'r1', ...argv], env: {} });
  return outcome.kind === 'invalid' ? outcome.text : outcome.kind;
}

test('the data directory defaults to that of the embedded store', () => {
  const settings = load(...EMBEDDED);
  assert.equal(getRegistryDataDir(settings), '/data');
  assert.deepEqual(
    [settings.authority.certificateTtlMs, settings.authority.userTtlMs, settings.enrol.listen],
    [3_600_000, 43_200_000, '[::]:7101'],
  );
});

test('with etcd, the data directory defaults to one under /var/lib/xylem and can be overridden', () => {
  assert.equal(getRegistryDataDir(load(...ETCD)), '/var/lib/xylem/r1');
  assert.equal(getRegistryDataDir(load(...ETCD, '--data-dir', '/d')), '/d');
});

test('the certificate lifetime must be at least ten seconds', () => {
  const argv = ['--id', 'r1', ...EMBEDDED, '--authority-certificate-ttl-ms', '9999'];
  const outcome = loadRegistryConfig({ argv, env: {} });
  assert.ok(outcome.kind === 'invalid' && outcome.text.includes('authority.certificateTtlMs'));
});

test('A31: etcd without mTLS is rejected unless explicitly allowed', () => {
  const plain = ['--store-endpoints', 'http://etcd:2379'];
  for (const argv of [plain, [...plain, ...PEM], ETCD.slice(0, 2), ETCD.slice(0, 4)])
    assert.match(refusal(...argv), /store\.tls  the registry requires mutual TLS with etcd/);
  assert.equal(load(...plain, '--store-any-etcd-client-becomes-administrator').store.kind, 'etcd');
});

test('the removed store.listen key is rejected with a remedy', () => {
  assert.match(
    refusal(...EMBEDDED, '--store-listen', '127.0.0.1:2379'),
    /store\.listen .* accepts no connections; remove the key.*\(--store-listen\)/,
  );
});
