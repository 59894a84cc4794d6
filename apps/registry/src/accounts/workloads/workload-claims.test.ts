import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkClaimRequirements, findClaimMismatches } from './workload-claims.ts';

const GITHUB = 'https://token.actions.githubusercontent.com';
const SUBJECT = 'repo:acme@12/app@34:ref:refs/heads/main';

function accepts(pattern: string, sub: string, iss = GITHUB): boolean {
  const claims = [{ claim: 'sub', patterns: [pattern] }];
  checkClaimRequirements(iss, claims);
  return findClaimMismatches(claims, { iss, sub }).length === 0;
}

test("GitHub's immutable subject matches by name, and by the IDs that the rule gives", () => {
  for (const name of ['acme/app', 'acme/*', 'acme@*/app@*', 'acme@12/app', 'acme@*/app@34', 'acme@12/app@34'])
    assert.equal(accepts(`repo:${name}:ref:refs/heads/main`, SUBJECT), true, name);
  for (const name of ['acme/ap', 'acm@*/app@*', 'acme@1/app', 'acme@12/app@3'])
    assert.equal(accepts(`repo:${name}:*`, SUBJECT), false, name);
  assert.equal(accepts('repo:acme@12/app@34:*', 'repo:acme/app:pull_request'), false);
  assert.equal(accepts('repo:acme/app:*', SUBJECT, 'https://id.example'), false);
});

test('a wildcard ID admits no other owner or repository', () => {
  assert.equal(accepts('repo:acme@*/app@*:*', 'repo:acme@12/other@56:ref:refs/heads/app@1:workflow:ci'), false);
  for (const pattern of ['repo:acme*/app:*', 'repo:*@12/app:*', 'repo:acme*@*/app:*', 'repo:@*/app:*'])
    assert.throws(() => accepts(pattern, SUBJECT), /does not pin the owner/, pattern);
});
