import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Bucket } from '@xylem/net/s3';
import { S3Mock } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import type { Log } from '../telemetry/log.ts';
import { createMetrics } from '../telemetry/metrics.ts';
import { BucketStorage, openBucketStorage } from './bucket-storage.ts';
import { resolveBucketOptions, storageKeys } from './config.ts';

const SETTINGS = { bucket: 'logs', uploadIntervalMs: 5_000 };
const KEYS = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret\n' };

function recordTelemetry() {
  const events: string[] = [];
  const record = (event: string): void => void events.push(event);
  return { events, metrics: createMetrics({}), log: { info: record, error: record } as Log };
}

test('settings take precedence over the AWS variables', () => {
  const env = { ...KEYS, AWS_SESSION_TOKEN: 't', AWS_DEFAULT_REGION: 'eu-west-1', AWS_ENDPOINT_URL: 'http://s3.test' };
  const { region, endpoint, credentials } = resolveBucketOptions(SETTINGS, env);
  assert.deepEqual([region, endpoint], ['eu-west-1', 'http://s3.test']);
  assert.deepEqual(credentials(), { accessKeyId: 'id', secretAccessKey: 'secret', sessionToken: 't' });
  assert.equal(resolveBucketOptions({ ...SETTINGS, region: 'auto' }, env).region, 'auto');
});

test('the credentials file is read by profile, and again after it changes', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-storage-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const credentialsFile = join(directory, 'credentials');
  const profile = (name: string, id: string) =>
    `[${name}]\r\naws_access_key_id = ${id}\r\naws_secret_access_key=s/+\r\n`;
  writeFileSync(credentialsFile, `# keys\n${profile('default', 'one')}${profile('audit', 'two')}`);
  const { credentials } = resolveBucketOptions({ ...SETTINGS, credentialsFile }, KEYS);
  assert.deepEqual(credentials(), { accessKeyId: 'one', secretAccessKey: 's/+' });
  const env = { AWS_SHARED_CREDENTIALS_FILE: credentialsFile, AWS_PROFILE: 'audit' };
  assert.equal(resolveBucketOptions(SETTINGS, env).credentials().accessKeyId, 'two');
  writeFileSync(credentialsFile, profile('default', 'three'));
  assert.equal(credentials().accessKeyId, 'three');
  assert.throws(() => resolveBucketOptions(SETTINGS, env), /add aws_access_key_id .* to \[audit\]/);
});

test('incomplete or invalid settings are refused', () => {
  assert.throws(() => resolveBucketOptions(SETTINGS, {}), /no credentials for the bucket/);
  assert.throws(() => resolveBucketOptions(SETTINGS, { ...KEYS, AWS_ENDPOINT_URL: 's3' }), /AWS_ENDPOINT_URL: invalid/);
  const config = { id: 'p1', audit: {}, storage: SETTINGS };
  assert.throws(() => openBucketStorage('root-proxy', config, recordTelemetry()), /requires the audit file/);
  for (const change of [{ bucket: 's3://logs' }, { prefix: '../x' }, { prefix: '/x' }, { region: 'a/b' }])
    assert.equal(storageKeys().safeParse({ ...SETTINGS, ...change }).success, false, JSON.stringify(change));
});

for (const [name, fault, cause] of [
  ['hangs', 'hang', /timed out/],
  ['refuses', { status: 403, code: 'AccessDenied' }, /allow s3:PutObject/],
  ['is full', { status: 507, code: 'InsufficientStorage' }, /free space in the bucket/],
] as const) {
  test(`a bucket that ${name} is reported until it recovers, and closing uploads the rest`, async (t) => {
    const mock = await S3Mock.start();
    t.after(() => mock.close());
    mock.fault = fault;
    const telemetry = recordTelemetry();
    const bucket = new Bucket({ ...mock.options, timeoutMs: fault === 'hang' ? 500 : 30_000 });
    const storage = new BucketStorage(bucket, { service: 'root-proxy', instance: 'p1', path: '' }, 10, telemetry);
    let content = 'first';
    storage.upload('recordings', { flush: () => bucket.put('data', Buffer.from(content)), pendingBytes: () => 5 });
    await eventually(() => storage.problems().length > 0);
    assert.match(storage.problems()[0]?.detail ?? '', cause);
    assert.match(telemetry.metrics.render(), /^xylem_storage_healthy 0$/m);
    assert.match(telemetry.metrics.render(), /^xylem_storage_pending_bytes{kind="recordings"} 5$/m);
    mock.fault = undefined;
    await eventually(() => storage.problems().length === 0);
    assert.deepEqual([...new Set(telemetry.events)], ['storage.failed', 'storage.recovered']);
    storage.reportLoss('recordings', 'a recording was deleted');
    assert.match(storage.problems()[0]?.detail ?? '', /^a recording was deleted/);
    assert.match(telemetry.metrics.render(), /^xylem_storage_losses_total{kind="recordings"} 1$/m);
    content = 'last';
    await storage.close();
    assert.equal(String(mock.objects.get('data')), 'last');
  });
}

test('the health check passes after a restart on a bucket that forbids overwriting', async (t) => {
  const mock = await S3Mock.start();
  t.after(() => mock.close());
  mock.isWriteOnce = true;
  mock.objects.set('health/root-proxy_p1', Buffer.from('2026-03-01T00:00:00.000Z\n'));
  const source = { service: 'root-proxy', instance: 'p1', path: '' };
  const storage = new BucketStorage(new Bucket(mock.options), source, 10, recordTelemetry());
  await eventually(() => mock.objects.size === 2 || storage.problems().length > 0);
  await storage.close();
  assert.deepEqual(storage.problems(), []);
});

test('bucket names and endpoints are accepted as providers show them', () => {
  const r2 = `${'0a'.repeat(16)}.eu.r2.cloudflarestorage.com`;
  const [google, b2, s3] = ['storage.googleapis.com', 's3.us-west-004.backblazeb2.com', 's3.eu-west-2.amazonaws.com'];
  for (const [bucket, endpoint, expected] of [
    ['acme_audit', `https://${google}`, `${google}/acme_audit/ us-east-1`],
    ['storage', google, `${google}/storage/ us-east-1`],
    ['logs', `https://${r2}/logs`, `${r2}/logs/ auto`],
    ['logs', `https://logs.${r2}`, `${r2}/logs/ auto`],
    ['AcmeAudit', b2, `${b2}/AcmeAudit/ us-west-004`],
    ['AcmeAudit', `AcmeAudit.${b2}`, `${b2}/AcmeAudit/ us-west-004`],
    ['logs', `https://logs.${s3}`, `logs.${s3}/ eu-west-2`],
    ['logs', 'storage.eu.rep.googleapis.com/logs', 'storage.eu.rep.googleapis.com/logs/ us-east-1'],
    ['logs', 'logs.s3.eusc-de-east-1.amazonaws.eu', 'logs.s3.eusc-de-east-1.amazonaws.eu/ eusc-de-east-1'],
    ['Old_Logs', s3, `${s3}/Old_Logs/ eu-west-2`],
    ['logs', 'https://logs.example/logs', 'logs.example/logs/logs/ us-east-1'],
  ]) {
    const options = resolveBucketOptions(storageKeys().unwrap().parse({ bucket, endpoint }), KEYS);
    assert.equal(`${new Bucket(options).location} ${options.region}`, `https://${expected}`);
  }
});

test("the default endpoint is in the domain of the region's partition", () => {
  for (const [region, suffix] of [
    ['us-gov-west-1', 'com'],
    ['cn-north-1', 'com.cn'],
    ['eusc-de-east-1', 'eu'],
  ]) {
    const options = resolveBucketOptions(storageKeys().unwrap().parse({ bucket: 'logs', region }), KEYS);
    assert.equal(new Bucket(options).location, `https://logs.s3.${region}.amazonaws.${suffix}/`);
  }
});

test('a KMS key implies KMS encryption', () => {
  const settings = { ...SETTINGS, kmsKeyId: 'alias/audit' };
  assert.equal(resolveBucketOptions(settings, KEYS).encryption, 'aws:kms');
  assert.throws(() => resolveBucketOptions({ ...settings, encryption: 'AES256' }, KEYS), /does not apply to AES256/);
});
