import assert from 'node:assert/strict';
import { mkdirSync, mkdtempDisposableSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { StatusError } from '@xylem/grpc';
import { copyDeploymentFiles } from '@xylem/client/profiles/deployment';
import { runCommand } from '../../testing/run.ts';
import { openShareKey } from './key.ts';
import { describeVisitors, formatRequests } from './output.ts';
import { isTransient, toShareError } from './session.ts';

const REQUEST = { user: 'bob', admittedBy: 'sign-in', method: 'GET', path: '/', status: 200, durationMs: 7, cause: '' };
const NOON = new Date(2030, 0, 1, 12, 0, 5);
const format = (request, flags = {}, dropped = 0) =>
  formatRequests({ requests: [{ ...REQUEST, ...request }], dropped }, 3000, flags, NOON);

for (const [request, line] of [
  [{}, 'bob  GET /  200  7 ms'],
  [{ user: '', admittedBy: 'key' }, '(key)  GET /  200  7 ms'],
  [{ user: '', admittedBy: 'public' }, '(anonymous)  GET /  200  7 ms'],
  [{ status: 0 }, 'bob  GET /  cancelled  7 ms'],
  [{ status: 502, cause: 'refused' }, 'bob  GET /  502  7 ms  nothing is listening on port 3000'],
  [{ path: '/\u001b[2J\n\u202e' }, String.raw`bob  GET /\u{1b}[2J\u{a}\u{202e}  200  7 ms`],
] as const) {
  test(`a request is shown as: ${line}`, () => assert.equal(format(request), `12:00:05  ${line}\n`));
}

test('dropped requests are counted, and JSON lines hold no control character', () => {
  assert.match(format({}, {}, 4), /\n12:00:05 {2}4 more not shown/);
  const path = '/\u001b\u009b\u202e';
  const text = format({ path }, { json: true }, 4);
  assert.match(text, /^[\n -~]+$/);
  const [request, dropped] = text.trimEnd().split('\n');
  assert.deepEqual([JSON.parse(request).path, JSON.parse(dropped).count], [path, 4]);
});

for (const [share, text] of [
  [{}, 'you only'],
  [{ audience: ['group:dev'], hasKey: true }, 'you, group:dev, clients with the key'],
  [{ audience: ['group:dev'], isPublic: true }, 'anyone'],
] as const) {
  test(`a share is for ${text}`, () => assert.equal(describeVisitors({ audience: [], ...share }, 'you'), text));
}

for (const [code, reason, status, isRetried] of [
  [7, 'share-ended', 1, false],
  [8, 'share-limit', 1, false],
  [7, 'share-not-allowed', 77, false],
  [7, 'revoked', 77, false],
  [7, 'deactivated', 77, false],
  [3, undefined, 2, false],
  [4, undefined, 75, true],
  [12, undefined, 1, true],
  [14, undefined, 69, true],
] as const) {
  test(`gRPC status ${code} with the reason ${reason} ${isRetried ? 'is retried' : 'ends the command'}`, () => {
    const error = toShareError(new StatusError(code, 'no', { reason }));
    assert.deepEqual([error.status, isTransient(error)], [status, isRetried]);
  });
}

test('a registry that knows no shares is named as too old', () => {
  assert.match(toShareError(new StatusError(12, 'no')).message, /need registries of 0\.9/);
});

test("a refusal keeps the policy's lines, and no other control character", () => {
  const error = toShareError(new StatusError(7, 'add:\nsharing:\u001b', { reason: 'share-not-allowed' }));
  assert.equal(error.message, 'add:\nsharing:\\u{1b}');
});

for (const [line, message] of [
  ['share rm 3000', /run: xylem share ls/],
  ['share 0', /invalid port "0"/],
  ['share 70000', /invalid port "70000"/],
  ['share 53/udp', /invalid port "53\/udp"/],
  ['share web.berlin:80', /such as: xylem share 3000/],
  ['share 3000 --name ../x', /invalid --name "..\/x"/],
] as const) {
  test(`xylem ${line} is a usage error`, async () => {
    const { status, err } = await runCommand(line.split(' '));
    assert.equal(status, 2);
    assert.match(err, message);
  });
}

test('each name keeps a private key of its own until a replacement is saved, also when the profile moves', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-share-'));
  using moved = mkdtempDisposableSync(join(tmpdir(), 'xylem-share-'));
  const read = async (name, from = directory) => (await openShareKey(from.path, name, false)).secret;
  const first = await openShareKey(directory.path, 'hooks', false);
  first.save();
  const file = join(directory.path, 'share-keys', 'hooks');
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.notEqual(await read('other'), first.secret);
  const second = await openShareKey(directory.path, 'hooks', true);
  assert.equal(await read('hooks'), first.secret);
  second.save();
  copyDeploymentFiles(directory.path, moved.path);
  assert.equal(await read('hooks', moved), second.secret);
  writeFileSync(file, 'guessable');
  await assert.rejects(read('hooks'), /replace it with --new-key/);
});

test('another user of the same profile gets another key', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-share-'));
  const version = 'v1-00000000';
  mkdirSync(join(directory.path, version));
  writeFileSync(join(directory.path, 'current'), version);
  const readAs = async (user) => {
    const times = { generation: 1, issuedAtMs: 0, notAfterMs: 0, trustGeneration: 0 };
    const facts = { identity: `user/${user}`, domain: 'test', enrol: [{ host: 'localhost', port: 1 }], ...times };
    writeFileSync(join(directory.path, version, 'identity.json'), JSON.stringify(facts));
    const key = await openShareKey(directory.path, 'hooks', false);
    key.save();
    return key.secret;
  };
  const first = await readAs('alice');
  assert.notEqual(await readAs('bob'), first);
  assert.equal(await readAs('alice'), first);
});
