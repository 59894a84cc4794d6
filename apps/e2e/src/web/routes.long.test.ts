import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';
import { startAppSite } from './app-site.ts';

test('an app sends /api to one upstream and the rest to another, under one rule', async (t) => {
  const servers = ['front', 'api'].map((name) => createServer(({ url }, response) => response.end(`${name} ${url}`)));
  await Promise.all(servers.map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  t.after(() => servers.forEach((server) => server.close()));
  const site = await startAppSite(...servers.map((server) => (server.address() as AddressInfo).port));
  t.after(() => site.deployment.close());
  const token = await site.addUser('dana');
  const visit = async (path: string, headers: object = { 'xylem-authorization': `Bearer ${token}` }) => {
    const response = await fetchThrough(`127.0.0.1:${site.port}`, `https://shop.localhost${path}`, { headers });
    return `${response.status} ${await response.text()}`;
  };

  // A rule for the port of the app's own upstream opens the whole app.
  const added = await site.xylem('apps add shop.localhost app.berlin:80 --route /api=app.berlin:81 --allow dana');
  assert.match(added, /^\/api leads to app\.berlin:81$/m);
  await eventually(() => visit('/api/a%2Fb?c'), /^200 api \/api\/a%2Fb\?c$/);
  assert.equal(await visit('/apiary'), '200 front /apiary');
  assert.match(await visit('/api%2Fa'), /^400 This path could belong to more than one route/);
  assert.match(await visit('/api', {}), /^401 Sign in/);

  const key = { 'xylem-key': /#(\S+)/.exec(await site.xylem('apps share shop.localhost --name ci'))?.[1] };
  await eventually(() => visit('/api', key), /^200 api \/api$/);
  assert.equal(await visit('/', key), '200 front /');

  const changed = await site.xylem('apps set shop.localhost --unset /api --route /v2=app.berlin:81');
  assert.match(changed, /revoked its keys: ci/);
  await eventually(() => visit('/api'), /^200 front \/api$/);
  assert.equal(await visit('/v2'), '200 api /v2');
  assert.match(await visit('/v2', key), /^401 /);
});
