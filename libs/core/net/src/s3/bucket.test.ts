import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { S3Mock } from '@xylem/testkit';
import { Bucket } from './bucket.ts';
import type { BucketOptions } from './bucket.ts';
import { coveringSegments } from './segments.ts';

const BODY = Buffer.from('content');

async function open(t: TestContext, options: Partial<BucketOptions> = {}) {
  const mock = await S3Mock.start();
  t.after(() => mock.close());
  return { mock, bucket: new Bucket({ ...mock.options, ...options }) };
}

test('objects are written, read and listed across pages under the prefix', async (t) => {
  const { mock, bucket } = await open(t, { prefix: 'team/a' });
  const names = 'abcdefghijkl'.split('');
  for (const name of names) await bucket.put(`logs/${name}/1`, BODY);
  assert.ok(mock.objects.has('team/a/logs/a/1'));
  assert.deepEqual([await bucket.get('logs/a/1'), await bucket.get('logs/none')], [BODY, undefined]);
  assert.deepEqual(await bucket.directories('logs/'), names);
  const keys = async (limit: number) => (await bucket.list('logs/', limit)).map(({ key }) => key);
  assert.deepEqual(
    await keys(100),
    names.map((name) => `logs/${name}/1`),
  );
  assert.equal((await keys(7)).length, 7);
});

test('uploads are conditional if the bucket requires it', async (t) => {
  const { mock, bucket } = await open(t);
  mock.requiresCondition = true;
  await bucket.putImmutable('first', BODY);
  mock.requests.length = 0;
  mock.nextFaults.push({ status: 409, code: 'ConditionalRequestConflict' });
  await bucket.putImmutable('second', BODY);
  assert.deepEqual(mock.requests, ['PUT second', 'PUT second']);
  await bucket.putImmutable('first', BODY);
  await assert.rejects(bucket.putImmutable('first', Buffer.from('other')), { name: 'ObjectConflictError' });
  assert.deepEqual([...mock.objects.values()], [BODY, BODY]);
});

test('the bucket name goes in the host name for Amazon S3 and in the path elsewhere', () => {
  const credentials = () => ({ accessKeyId: '', secretAccessKey: '' });
  const at = (options: Partial<BucketOptions>) =>
    new Bucket({ bucket: 'logs', region: 'eu-west-1', credentials, ...options }).location;
  assert.equal(at({}), 'https://logs.s3.eu-west-1.amazonaws.com/');
  assert.equal(at({ bucket: 'a.b' }), 'https://s3.eu-west-1.amazonaws.com/a.b/');
  assert.equal(at({ region: 'cn-north-1' }), 'https://logs.s3.cn-north-1.amazonaws.com.cn/');
  assert.equal(at({ endpoint: 'http://s3.example:8333/base', prefix: 'x/' }), 'http://s3.example:8333/base/logs/x/');
  assert.equal(at({ endpoint: 'https://s3.example', addressing: 'virtual-host' }), 'https://logs.s3.example/');
});

test('transient errors are retried, and other errors name their remedy', async (t) => {
  const { mock, bucket } = await open(t);
  mock.nextFaults.push({ status: 503, code: 'SlowDown' }, { status: 400, code: 'RequestTimeout' });
  await bucket.put('key', BODY);
  assert.equal(mock.requests.length, 3);
  for (const [fault, remedy] of [
    [{ status: 403, code: 'AccessDenied' }, /HTTP 403 AccessDenied; allow s3:PutObject/],
    [{ status: 404, code: 'NoSuchBucket' }, /create the bucket/],
    [{ status: 507, code: 'XMinioStorageFull' }, /free space in the bucket/],
    [{ status: 301, code: 'PermanentRedirect', region: 'eu-west-1' }, /set storage.region to eu-west-1/],
  ] as const) {
    mock.nextFaults.push(fault);
    await assert.rejects(bucket.get('key'), remedy);
  }
  mock.nextFaults.push({ status: 200, code: 'NotAListing' });
  await assert.rejects(bucket.list('', 1), /invalid ListObjectsV2 response/);
});

test('a request to a bucket that hangs times out', async (t) => {
  const { mock, bucket } = await open(t, { timeoutMs: 100 });
  mock.fault = 'hang';
  await assert.rejects(bucket.put('key', BODY), /cannot write to bucket .*: the request timed out/);
});

test('segments that others contain are dropped', () => {
  const ranges = [
    [0, 2],
    [2, 5],
    [0, 5],
    [5, 6],
    [5, 6],
    [8, 9],
  ].map(([start = 0, end = 0]) => ({ start, end }));
  assert.deepEqual(coveringSegments(ranges), [ranges[2], ranges[3], ranges[5]]);
});

test('a key can be written twice on a service that allows one write per second', async (t) => {
  const { mock, bucket } = await open(t);
  mock.minWriteIntervalMs = 1_000;
  await bucket.put('manifest', Buffer.from('first'));
  assert.equal(await bucket.putUnlessLocked('manifest', BODY), undefined);
  assert.deepEqual(mock.objects.get('manifest'), BODY);
});

test('only uploads request encryption, and a missing KMS permission is named', async (t) => {
  const { mock, bucket } = await open(t, { encryption: 'aws:kms', kmsKeyId: 'alias/audit' });
  mock.requiredEncryption = 'aws:kms alias/audit';
  await assert.rejects(new Bucket(mock.options).put('key', BODY), /set storage.encryption/);
  await bucket.put('key', BODY);
  assert.deepEqual(await bucket.get('key'), BODY);
  mock.fault = { status: 403, code: 'AccessDenied', message: 'User: x is not authorized to perform: kms:Decrypt' };
  await assert.rejects(bucket.get('key'), /allow kms:GenerateDataKey and kms:Decrypt/);
});

test('the time limit of a request includes the wait for credentials', async (t) => {
  const { bucket } = await open(t, { timeoutMs: 10, credentials: () => new Promise(() => undefined) });
  await assert.rejects(bucket.get('key'), /timed out/);
});
