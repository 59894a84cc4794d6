import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EMPTY_POLICY } from './received-policy.ts';
import { ServedTargets } from './served-targets.ts';

test('a wildcard serves neither its own spelling nor the name of an app that cannot be read', () => {
  const served = new ServedTargets(() => true);
  const upstream = 'http://ingress.berlin:80';
  const apps = [
    ['xylem-any.preview.example', { upstream, requires: 'wildcard-apps' }],
    ['exact.preview.example', { upstream }],
    ['xylem-any.old.example', { upstream }],
    ['xylem-route-0123abcd.old.example', { upstream }],
    ['later.preview.example', { upstream, requires: 'a later release' }],
  ];
  served.setApps(EMPTY_POLICY, JSON.stringify(apps));
  for (const [host, key] of [
    ['pr-1.preview.example', '*.preview.example'],
    ['exact.preview.example', 'exact.preview.example'],
    ['later.preview.example', undefined],
    ['*.preview.example', undefined],
    ['pr-1.old.example', undefined],
    ['xylem-any.old.example', undefined],
    ['xylem-route-0123abcd.old.example', undefined],
  ] as const)
    assert.equal(served.findApp(host)?.key, key, host);
  served.setApps(EMPTY_POLICY, '');
  assert.equal(served.hadApp('pr-1.preview.example'), true);
});
