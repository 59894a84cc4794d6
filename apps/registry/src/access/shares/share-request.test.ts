import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isName } from '@xylem/base';
import { readNewPolicy } from '@xylem/policy';
import { user as wire } from '@xylem/wire/admin';
import { readShareRequest } from './share-request.ts';

const SHARING = 'sharing: [{ allow: [everyone], domain: share.example }]';

function read(fields: object, owner: object = {}, yaml = SHARING) {
  const request = wire.StartShareRequest.fromPartial({ port: 3_000, runId: 'r'.repeat(16), ...fields });
  return readShareRequest(request, { user: 'alice', id: '1', groups: [], ...owner }, readNewPolicy(yaml).policy);
}

test("a host name stays the same from run to run, and is no other user's", () => {
  const { host, target } = read({});
  assert.match(host, /^3000-alice-[a-z2-7]{8}\.share\.example$/);
  for (const change of [{ runId: 's'.repeat(16) }, { audience: ['bob'] }, { name: '3000', port: 80 }]) {
    assert.equal(read(change).host, host);
    assert.notEqual(read(change).target.leaf, target.leaf);
  }
  for (const other of [{ id: '2' }, { user: 'alice@other.example' }]) assert.notEqual(read({}, other).host, host);
});

test('every user name gives a valid label', () => {
  for (const user of ["o'neil+x@corp.example", '_', 'a'.repeat(128), `${'a'.repeat(20)}.b`]) {
    const { host, target } = read({ name: 'n'.repeat(32) }, { user });
    assert.ok(isName(host.split('.')[0]) && isName(target.leaf), host);
  }
});

test('a request is refused with its cause', () => {
  for (const [fields, message] of [
    [{ port: 0 }, /invalid port/],
    [{ port: 65_536 }, /invalid port/],
    [{ name: 'a.b' }, /invalid share name/],
    [{ name: 'xn--a' }, /invalid share name/],
    [{ name: 'n'.repeat(33) }, /invalid share name/],
    [{ runId: '' }, /invalid runId/],
    [{ keyHash: '' }, /invalid keyHash/],
    [{ audience: ['a b'] }, /invalid subject/],
    [{ audience: ['anonymous'] }, /anonymous is not a user/],
    [{ audience: Array.from({ length: 33 }, () => 'bob') }, /at most 32/],
    [{ domain: 'other.example' }, /does not let you share under "other.example"/],
    [{ isPublic: true, audience: ['bob'] }, /does not let you share publicly$/],
  ] as const)
    assert.throws(() => read(fields), { message });
});

test('the lines in a refusal allow the request once they are added to the policy', () => {
  const [fields, owner] = [{ keyHash: 'a'.repeat(64), audience: ['bob'] }, { user: "o'neil@corp.example" }];
  for (const yaml of ['rules: []', 'sharing:\n  - { allow: [everyone], domain: share.example }'])
    assert.throws(
      () => read(fields, owner, yaml),
      ({ reason, remedy }) =>
        reason === 'share-not-allowed' &&
        read(fields, owner, remedy.replace(/.*/, yaml)).host.endsWith('.share.example'),
    );
});
