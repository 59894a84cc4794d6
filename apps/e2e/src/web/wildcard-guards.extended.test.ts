/** Tests that the rule of a wildcard gives no access to an exact app under it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import type { IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { eventually, PROMPTLY } from '@xylem/testkit/eventually';
import { WebSocket, WebSocketServer } from 'ws';
import { startAppSite } from './app-site.ts';
import type { AppSite } from './app-site.ts';

const ingress = createServer(({ headers, url }, response) =>
  response.end(`ingress: ${headers.host?.split(':')[0]} ${url}`),
);
new WebSocketServer({ server: ingress }).on('connection', (socket) =>
  socket.on('error', () => undefined).on('message', (data) => socket.send(data)),
);
const tokens = new Map<string, string>();
let site: AppSite;

const toHeaders = (host: string, user: string) => ({ host, 'xylem-authorization': `Bearer ${tokens.get(user)}` });

async function visit(host: string, path = '/'): Promise<string> {
  const request = get({ host: '127.0.0.1', port: site.port, path, headers: toHeaders(host, 'dana'), agent: false });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return `${response.statusCode} ${await text(response)}`;
}

async function openWebSocket(label: string, user: string): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${site.port}`, {
    headers: toHeaders(`${label}.preview.localhost`, user),
  });
  await once(socket, 'open');
  return socket.on('error', () => undefined);
}

before(async () => {
  await once(ingress.listen(0, '127.0.0.1'), 'listening');
  site = await startAppSite((ingress.address() as AddressInfo).port);
  for (const user of ['dana', 'erin']) tokens.set(user, await site.addUser(user));
  await site.xylem('apps add *.preview.localhost app.berlin:80 --open-to dana --open-to erin');
  await eventually(() => visit('pr-1.preview.localhost'), /^200 /);
});
after(async () => {
  await site?.deployment.close();
  ingress.close().closeAllConnections();
});

test('an exact app closes the WebSockets that users whom it does not admit have open to its name', async () => {
  const refused = await openWebSocket('admin', 'dana');
  const kept = [await openWebSocket('admin', 'erin'), await openWebSocket('pr-1', 'dana')];
  await site.xylem('apps add admin.preview.localhost app.berlin:80 --open-to erin');
  await eventually(() => refused.readyState === WebSocket.CLOSED, PROMPTLY);
  for (const socket of kept) {
    assert.equal(socket.readyState, WebSocket.OPEN);
    socket.send('hello');
    assert.equal(String((await once(socket, 'message'))[0]), 'hello');
  }
});

test("no spelling of an exact app's name reaches it under the wildcard's rule", async () => {
  await site.xylem('apps add vault.preview.localhost app.berlin:80');
  await eventually(() => visit('vault.preview.localhost'), /^403 /);
  for (const host of [
    'VAULT.preview.localhost.',
    'vault.preview.localhost:1',
    'vault.preview.localhost..',
    'vault.preview.localhost:',
    'vault.preview.localhost:1.preview.localhost',
    'vault.preview.localhost,a.preview.localhost',
    'a@vault.preview.localhost',
    'v%61ult.preview.localhost',
    '*.preview.localhost',
  ])
    assert.doesNotMatch(await visit(host), /^200 ingress: /, host);
  assert.doesNotMatch(await visit('pr-1.preview.localhost', 'http://vault.preview.localhost/a'), /ingress: .*vault/);
});
