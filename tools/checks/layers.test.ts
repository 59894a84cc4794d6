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

for (const [file, source, message] of [
  ['commands/a/a.ts', "import './deep/x.ts';", undefined],
  ['commands/a/deep/x.ts', "import '../a.ts';", undefined],
  ['commands/a/a.ts', "import '../../shared/x.ts';", undefined],
  ['shared/a/a.ts', "import '../b/b.ts';", undefined],
  ['main.ts', "import './commands/a/a.ts';", undefined],
  ['commands/a/a.ts', "import '../ab/ab.ts';", /^commands\/a must not import commands\/ab;/],
  ['commands/a/deep/x.ts', "await import('../../b/deep/x.ts');", /^commands\/a must not import commands\/b;/],
  ['shared/x.ts', "import '../commands/a/a.ts';", /^shared must not import commands/],
  ['commands/loose.ts', '', /^add "commands" to "layers"/],
] as const)
  test(`with sibling directories, ${source || 'nothing'} in ${file} is ${message ? 'reported' : 'allowed'}`, (t) => {
    const root = makeFixture(t, {
      'apps/cli/package.json': JSON.stringify({ name: '@xylem/cli', layers: ['shared', 'commands/*/**', 'main.ts'] }),
      [`apps/cli/src/${file}`]: source,
    });
    const problems = layerProblems(readWorkspace(root));
    assert.match(problems.map((problem) => problem.message).join('\n'), message ?? /^$/);
  });
