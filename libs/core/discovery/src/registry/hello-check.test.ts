import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkHello } from './hello-check.ts';

const HELLO = {
  minVersion: 1,
  maxVersion: 1,
  proxy: 'p1',
  instanceNonce: 'n',
  software: '',
  peerAddress: 'p1:1',
  tunnelAddress: 'p1:2',
};

for (const [site, isSiteProxy, expected] of [
  [undefined, undefined, /^no site$/],
  ['home', true, /^home$/],
  [undefined, true, /not bound to a site.*--role proxy --site SITE --name p1$/],
  ['home', undefined, /bound to site home; set siteProxy\.root/],
] as const) {
  test(`A291: the identity's site (${site}) must agree with the configuration (site proxy: ${isSiteProxy})`, () => {
    const checked = checkHello(
      { ...HELLO, isSiteProxy, site: 'claimed-by-itself' },
      { kind: 'proxy', proxy: 'p1', site },
    );
    assert.match(checked.detail ?? checked.site ?? 'no site', expected);
  });
}
