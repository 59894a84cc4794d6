import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dataDirOf, loadRegistryConfig } from './config.ts';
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

test('keeps its administrator beside the store', () => {
  const settings = load(...EMBEDDED);
  assert.equal(dataDirOf(settings), '/data');
  assert.deepEqual(
    [settings.authority.certificateTtlMs, settings.authority.userTtlMs, settings.enrol.listen],
    [3_600_000, 43_200_000, '0.0.0.0:7101'],
  );
});

test('keeps its administrator below /var/lib/xylem with etcd, or where it is told to', () => {
  assert.equal(dataDirOf(load(...ETCD)), '/var/lib/xylem/r1');
  assert.equal(dataDirOf(load(...ETCD, '--data-dir', '/d')), '/d');
});

test('certificates live for ten seconds at least', () => {
  const argv = ['--id', 'r1', ...EMBEDDED, '--authority-certificate-ttl-ms', '9999'];
  const outcome = loadRegistryConfig({ argv, env: {} });
  assert.ok(outcome.kind === 'invalid' && outcome.text.includes('authority.certificateTtlMs'));
});

test('A31: etcd without TLS or without a client certificate is refused, unless a flag names the danger', () => {
  const plain = ['--store-endpoints', 'http://etcd:2379'];
  for (const argv of [plain, [...plain, ...PEM], ETCD.slice(0, 2), ETCD.slice(0, 4)])
    assert.match(refusal(...argv), /store\.tls  etcd requires TLS and a client certificate/);
  assert.equal(load(...plain, '--store-any-etcd-client-becomes-administrator').store.kind, 'etcd');
});

test('the address at which the embedded store once listened is refused with the remedy', () => {
  assert.match(
    refusal(...EMBEDDED, '--store-listen', '127.0.0.1:2379'),
    /store\.listen .* no longer accepts connections; remove the key.*\(--store-listen\)/,
  );
});
