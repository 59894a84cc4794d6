import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { REPOSITORY, makeFixture } from '../testing/fixture.ts';
import { FROZEN_ROUTES, OPERATION_TABLE } from './json-routes.ts';
import { tidy } from './tidy.ts';

interface ViolationCase {
  readonly what: string;
  readonly file: string;
  readonly content: string;
  readonly reported: RegExp;
}

function formatTable(routes: readonly string[]): string {
  const operations = routes
    .map((route) => route.split(' '))
    .map(([method, path]) => ({ kind: 'enrolment', method, path }));
  return `export const OPERATIONS = ${JSON.stringify(operations)};\n`;
}

const VIOLATIONS: readonly ViolationCase[] = [
  {
    what: 'a new hand-written route',
    file: OPERATION_TABLE,
    content: formatTable([...FROZEN_ROUTES, 'GET /v1/publish']),
    reported: /GET \/v1\/publish is a new hand-written route/,
  },
  {
    what: 'a removed hand-written route',
    file: OPERATION_TABLE,
    content: formatTable([...FROZEN_ROUTES].filter((route) => route !== 'POST /v1/join')),
    reported: /POST \/v1\/join is no longer served/,
  },
  {
    what: 'a release below the support window',
    file: 'libs/core/link/src/dial.ts',
    content: '// Release 0.3 omits it.\n',
    reported: /release 0\.3 is below the support window/,
  },
  {
    what: 'a vague file name',
    file: 'libs/core/link/src/dial-utils.ts',
    content: 'export {};\n',
    reported: /"utils" is too vague/,
  },
  {
    what: 'an unfinished-work marker',
    file: 'docs/PLAN.md',
    content: '# Plan\n\nTO' + 'DO: write it\n',
    reported: /:3: TODO: finish it/,
  },
  {
    what: 'a machine-specific path',
    file: 'docs/RUN.md',
    content: 'cd /home/' + 'ada/xylem\n',
    reported: /:1: \/home\/ada\/ is a machine-specific path/,
  },
  {
    what: 'a test with a deadline of its own',
    file: 'libs/core/link/src/dial.test.ts',
    content: "test('dials', { timeout: 90_000 }, dial);\n",
    reported: /:1: take the deadline from/,
  },
  {
    what: 'a cast through unknown',
    file: 'libs/core/link/src/dial.ts',
    content: 'export const dial = (1 as unknown as string);\n',
    reported: /:1: a cast through unknown/,
  },
  ...Object.entries({
    'a private field': 'socket._handle.readStop()',
    'a private field that is named in a string': "Reflect.get(client, '_protocol')",
    'a private field in brackets': "client['_protocol']",
    'a destructured private field': '({ _parent: parent }) => parent',
    "Node's native bindings": "Reflect.get(process, 'binding')",
    'a search for private symbols': 'Object.getOwnPropertySymbols(socket)',
    "an import of a dependency's own modules": "import('ssh2/lib/utils.js')",
  }).map(([what, code]) => ({
    what,
    file: 'libs/core/link/src/dial.ts',
    content: `export const used = ${code};\n`,
    reported: /:1: uses a private interface/,
  })),
  ...Object.entries({
    'a search in a message': "error.message.includes('link')",
    'a search in a converted message': "errorMessage(error).toLowerCase().endsWith('?')",
    'a pattern for a message': '/certificate/.test(detail)',
    'a search for prose': "text.startsWith('a different service')",
    'a comparison with prose': "text === 'path not found'",
    'a comparison of a message with an imported constant': 'revoked?.reason !== REMOVAL_REASON',
  }).map(([what, condition]) => ({
    what,
    file: 'libs/core/link/src/dial.ts',
    content: `export const matches = ${condition};\n`,
    reported: /:1: branches on message text/,
  })),
  ...Object.entries({
    'the global fetch': 'await fetch(url)',
    'an alias of the global fetch': 'const options = { fetch }',
    'fetch as a property of the global object': 'await globalThis.fetch(url)',
    "Node's HTTP client": "import { request as send } from 'node:https'",
    "Node's whole HTTP module": "import * as http from 'node:http'",
    'an HTTP client that is loaded on demand': "await import('undici')",
    'a package with its own HTTP client': "import { fromIni } from '@aws-sdk/credential-providers'",
    'a second trust list': "import { rootCertificates } from 'node:tls'",
  }).map(([what, code]) => ({
    what,
    file: 'libs/core/link/src/dial.ts',
    content: `${code};\n`,
    reported: /:1: (uses a second HTTP client|builds a second trust list)/,
  })),
  {
    what: 'a listed file that no longer matches message text',
    file: 'libs/core/store/src/etcd/requests.ts',
    content: 'export {};\n',
    reported: /no longer matches message text/,
  },
];

test("the registry's table of operations is where the check looks for it", () => {
  assert.ok(existsSync(join(REPOSITORY, OPERATION_TABLE)));
});

test('a valid workspace passes', async (t) => {
  assert.deepEqual(await tidy.run(makeFixture(t)), { kind: 'passed' });
});

for (const { what, file, content, reported } of VIOLATIONS) {
  test(`reports ${what}`, async (t) => {
    const outcome = await tidy.run(makeFixture(t, { [file]: content }));
    assert.equal(outcome.kind, 'failed');
    assert.equal(outcome.output.split('\n').length, 1, outcome.output);
    assert.ok(outcome.output.startsWith(file), outcome.output);
    assert.match(outcome.output, reported);
  });
}

test('accepts reason codes, and matching of message text in tests and listed files', async (t) => {
  const matching = "export const matches = detail.endsWith('was revoked');\n";
  const root = makeFixture(t, {
    'libs/core/link/src/dial.ts': "export const matches = error.reason === 'server-closed' && error.detail !== '';\n",
    'libs/core/link/src/dial.test.ts': matching,
    'libs/core/store/src/etcd/requests.ts': matching,
  });
  assert.deepEqual(await tidy.run(root), { kind: 'passed' });
});

test("accepts private interfaces in their directories and in tests, and a stream's own methods", async (t) => {
  const use = 'export const handle = socket._handle;\n';
  const root = makeFixture(t, {
    'libs/core/net/src/node-internals/handles.ts': use,
    'libs/core/link/src/dial.test.ts': use,
    'libs/core/link/src/dial.ts':
      "class A extends Duplex { _read() { super._read(); this._write(a['_claim_names']); } }\n",
  });
  assert.deepEqual(await tidy.run(root), { kind: 'passed' });
});

test('reports a library without an index.ts', async (t) => {
  const outcome = await tidy.run(makeFixture(t, { 'libs/core/empty/package.json': '{ "name": "@fixture/empty" }' }));
  assert.deepEqual(outcome, {
    kind: 'failed',
    output: 'libs/core/empty/src/index.ts: missing; every library needs an index.ts',
  });
});
