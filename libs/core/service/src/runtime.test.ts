import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeVulnerableRuntime } from './runtime.ts';

for (const [version, isVulnerable] of [
  ['26.9.0', true],
  ['26.14.1', true],
  ['26.15.0', false],
  ['26.100.0', false],
  ['27.0.0-pre', false],
] as const)
  test(`Node.js ${version} has ${isVulnerable ? 'known vulnerabilities' : 'no known vulnerability'}`, () => {
    assert.equal(describeVulnerableRuntime(version) !== undefined, isVulnerable);
  });

test('the remedy for an executable is the npm package, because its Node.js cannot be replaced', () => {
  assert.match(describeVulnerableRuntime('26.10.0', true) ?? '', /^Node\.js 26\.10\.0 has .*npm package instead$/);
  assert.match(
    describeVulnerableRuntime('26.10.0', false) ?? '',
    /; install Node\.js [\d.]+, and restart Xylem on it$/,
  );
});

test('an earlier line is called unsupported, because it may have every fix', () => {
  assert.match(describeVulnerableRuntime('24.24.0', false) ?? '', /^Xylem no longer supports Node\.js 24\.24\.0, /);
});
