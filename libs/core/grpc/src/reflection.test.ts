import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { AccessService, access } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import { reflection } from '@xylem/wire/reflection';
import { handleUnary } from './handlers.ts';
import { within } from './testing/deadline.ts';
import { connectTo, createGrpcFixture, SERVER_NAME, startServer } from './testing/pair.ts';
import type { ServerUnderTest } from './testing/pair.ts';

const world = await createGrpcFixture();
const run = promisify(execFile);
const buf = fileURLToPath(new URL('../../../../node_modules/.bin/buf', import.meta.url));

const listNodes = handleUnary(AccessService.listNodes, async ({ leaf }) =>
  access.ListNodesResponse.fromPartial({ leaves: [{ leaf, nodes: [{ name: 'web', ports: [80, 8080] }] }] }),
);
const describe = handleUnary(PeerService.describe, async () => ({ status: undefined }));

async function served(t: TestContext): Promise<ServerUnderTest> {
  return startServer(t, { tls: world.serverTls, services: [listNodes, describe] });
}

/** Runs `buf curl` with the client's certificate. The schema comes only from server reflection. */
async function bufCurl(t: TestContext, ...args: readonly string[]): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'xylem-grpc-'));
  t.after(() => rm(directory, { recursive: true }));
  const { ca, cert, key } = world.clientTls.current();
  await writeFile(join(directory, 'ca'), ca);
  await writeFile(join(directory, 'cert'), cert);
  await writeFile(join(directory, 'key'), key);
  const tls = ['--cacert', join(directory, 'ca'), '--cert', join(directory, 'cert'), '--key', join(directory, 'key')];
  const options = ['curl', '--protocol', 'grpc', '--servername', SERVER_NAME, ...tls, ...args];
  // buf writes its cache to HOME and reads its configuration from there.
  const { stdout } = await run(process.execPath, [buf, ...options], { cwd: directory, env: { HOME: directory } });
  return stdout;
}

test('a client that knows only reflection v1alpha lists methods and calls one', async (t) => {
  const { address } = await served(t);
  const v1alpha = ['--reflect-protocol', 'grpc-v1alpha'];
  const listed = (await bufCurl(t, ...v1alpha, '--list-methods', `https://${address}`)).split('\n');
  assert.ok(listed.includes('grpc.health.v1.Health/Watch'), listed.join());
  assert.ok(listed.includes('grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo'), listed.join());
  const url = `https://${address}/xylem.access.v1.AccessService/ListNodes`;
  assert.match(await bufCurl(t, ...v1alpha, '--data', '{"leaf": "berlin"}', url), /"berlin"/);
});

test('buf curl lists and calls services over mTLS through reflection', async (t) => {
  const { address } = await served(t);
  const listed = await bufCurl(t, '--list-services', `https://${address}`);
  assert.deepEqual(listed.trim().split('\n').sort(), [
    'grpc.health.v1.Health',
    'grpc.reflection.v1.ServerReflection',
    'grpc.reflection.v1alpha.ServerReflection',
    'xylem.access.v1.AccessService',
    'xylem.peer.v1.PeerService',
  ]);
  const url = `https://${address}/xylem.access.v1.AccessService/ListNodes`;
  const answer: unknown = JSON.parse(await bufCurl(t, '--data', '{"leaf": "berlin"}', url));
  assert.deepEqual(answer, { leaves: [{ leaf: 'berlin', nodes: [{ name: 'web', ports: [80, 8080] }] }] });
  const status: unknown = JSON.parse(
    await bufCurl(t, '--data', '{}', `https://${address}/grpc.health.v1.Health/Check`),
  );
  assert.deepEqual(status, { status: 'SERVING' });
});

test('responds with NOT_FOUND to unknown queries and keeps the stream open', async (t) => {
  const { address } = await served(t);
  const channel = await connectTo(t, world, { address });
  const stream = channel.stream(reflection.ServerReflectionService.serverReflectionInfo);
  const answers = stream[Symbol.asyncIterator]();
  const ask = async (
    messageRequest: reflection.ServerReflectionRequest['messageRequest'],
  ): Promise<reflection.ServerReflectionResponse['messageResponse']> => {
    stream.send({ host: 'h', messageRequest });
    const { value } = await within(answers.next(), 'the answer');
    assert.ok(value !== undefined);
    assert.deepEqual(value.originalRequest?.messageRequest, messageRequest);
    return value.messageResponse;
  };
  const missing = await ask({ $case: 'fileContainingSymbol', value: 'no.Such' });
  assert.deepEqual(missing, {
    $case: 'errorResponse',
    value: { errorCode: 5, errorMessage: 'symbol not found: no.Such', _unknownFields: {} },
  });
  assert.equal((await ask(undefined))?.$case, 'errorResponse');
  assert.equal((await ask({ $case: 'fileByFilename', value: '../../etc/passwd' }))?.$case, 'errorResponse');
  const file = await ask({ $case: 'fileContainingSymbol', value: 'xylem.access.v1.AccessService.ListNodes' });
  assert.equal(file?.$case === 'fileDescriptorResponse' ? file.value.fileDescriptorProto.length : 0, 3);
  const none = await ask({ $case: 'allExtensionNumbersOfType', value: 'xylem.carry.v1.Frame' });
  assert.equal(none?.$case, 'allExtensionNumbersResponse');
  stream.end();
  assert.deepEqual(await within(stream.closed, 'the end'), { kind: 'ended' });
});
