import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeLosses } from './losses.ts';

const at = 'wiki.example.com';
const apps = (port) => port && new Map([[at, { leaf: 'home', node: 'web', port }]]);

test('a policy change names the keys and publications that it destroys', () => {
  for (const [before, after, isApp, expected] of [
    [80, 80, true, /^$/],
    [80, 81, true, /^changing the upstream of the app wiki.example.com permanently revokes its keys: tv, phone$/],
    [80, undefined, true, /^removing the app .* its keys: tv, phone$/],
    [undefined, undefined, false, /^$/],
    [80, 81, false, /^$/],
    [undefined, 80, false, /^adding the app .* publication of web.home:80 by alice .* its keys: tv, phone$/],
    [80, undefined, false, /^removing the app .* publication of web.home:80 by alice/],
  ]) {
    const publication = { at, to: 'web.home:80', user: 'alice', isApp, keyNames: ['tv', 'phone'] };
    assert.match(describeLosses([apps(before), apps(after)], [publication]).join(), expected);
  }
});

test('a change of `exclusive` names the publications of that port', () => {
  const exclusive = new Map([[at, { ...apps(80).get(at), options: { exclusive: 'true' } }]]);
  const published = [{ at: '20000', to: 'web.home:80', user: 'alice', isApp: false, keyNames: [] }];
  assert.match(describeLosses([apps(80), exclusive], published).join(), /at 20000 is suspended/);
  assert.match(describeLosses([exclusive, undefined], published).join(), /at 20000 can be served again/);
  assert.deepEqual(describeLosses([exclusive, exclusive], published), []);
});
