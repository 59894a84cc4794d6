import assert from 'node:assert/strict';
import { test } from 'node:test';

import { makeFixture } from '../testing/fixture.ts';
import { layerProblems } from './layers.ts';
import { readWorkspace } from './workspace.ts';

test('reports a type import from a later layer and an undeclared layer, but not a test', (t) => {
  const root = makeFixture(t, {
    'apps/gateway/package.json': JSON.stringify({ name: '@xylem/gateway', layers: ['net', 'http'] }),
    'apps/gateway/src/net/socket.ts': "import type { Server } from '../http/server.ts';\n",
    'apps/gateway/src/net/socket.test.ts': "import '../http/server.ts';\n",
    'apps/gateway/src/http/server.ts': "import '../net/socket.ts';\n",
    'apps/gateway/src/stray.ts': '',
  });
  assert.deepEqual(layerProblems(readWorkspace(root)), [
    {
      file: 'apps/gateway/src/net/socket.ts',
      line: 1,
      message: 'net must not import http, which is a later layer in apps/gateway/package.json',
    },
    { file: 'apps/gateway/src/stray.ts', message: 'add "stray.ts" to "layers" in apps/gateway/package.json' },
  ]);
});

test('a pattern or a subdirectory takes its files out of the layer of their directory', (t) => {
  const layers = ['http/types', 'net', 'http', '*/routes.ts'];
  const root = makeFixture(t, {
    'apps/gateway/package.json': JSON.stringify({ name: '@xylem/gateway', layers }),
    'apps/gateway/src/http/types/status.ts': '',
    'apps/gateway/src/net/socket.ts': "import '../http/types/status.ts';\n",
    'apps/gateway/src/net/routes.ts': "import '../http/server.ts';\n",
    'apps/gateway/src/http/server.ts': "import '../net/routes.ts';\n",
  });
  assert.deepEqual(
    layerProblems(readWorkspace(root)).map(({ file }) => file),
    ['apps/gateway/src/http/server.ts'],
  );
});
