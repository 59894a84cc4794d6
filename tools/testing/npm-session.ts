/** Installs Xylem with one of the manual's npm commands, and uses it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';

import { freeAddress } from '@xylem/testkit';

import { openShell, SOURCES } from './npm-shell.ts';

/** Runs server, join, login and a connection. */
const SESSION = `
set -eu -o pipefail
trap 'for job in $(jobs -p); do kill -- "-$job"; done; wait' EXIT
set -m
await() { for _ in $(seq 1200); do grep -qs "$1" "$2" && return; sleep 0.1; done; cat "$2" >&2; exit 1; }
xylem server --address 127.0.0.1 --port "$PORT" --site berlin --user alice --dir server > server.log 2>&1 &
await 'more machines' server.log
grep -o 'xylem-join[^ ]*' server.log > token
xylem join --dir agent --node "web:80=$NODE_ADDRESS" < token > agent.log 2>&1 &
await 'the agent is ready' agent.log
xylem $(grep -o 'login --root.*' server.log) --password-file server/first-password >&2
xylem forward web.berlin:80 -- curl -s 'http://{host}:{port}/'
`;

export async function assertInstalls(npm: 11 | 12, source: keyof typeof SOURCES): Promise<void> {
  await using web = createServer((_request, response) => response.end('hello from berlin'));
  await once(web.listen(0, '127.0.0.1'), 'listening');
  const { directory, exec } = openShell(process.execPath);
  await exec(npm, ['npm', 'install', '--global', '--engine-strict', ...SOURCES[source]]);
  const variables = {
    PORT: (await freeAddress()).split(':')[1],
    NODE_ADDRESS: `127.0.0.1:${(web.address() as AddressInfo).port}`,
  };
  assert.equal(await exec(npm, ['bash', '-c', SESSION], variables), 'hello from berlin');
  assert.ok(!existsSync(join(directory, 'cache/xylem/node')), 'no Node.js is downloaded');
}
