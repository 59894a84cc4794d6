import { test } from 'node:test';

import { assertInstalls } from '../testing/npm-session.ts';

for (const npm of [11, 12] as const)
  test(`npm ${npm} installs the tarball, which runs a server, an agent and a connection on this Node.js`, () =>
    assertInstalls(npm, 'the tarball'));
