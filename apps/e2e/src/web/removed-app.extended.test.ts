import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { LONG_WAIT, eventually } from '@xylem/testkit/eventually';
import { startAppSiteAt } from './app-site.ts';

test("after a restart, a monitor gets no front page at a removed app's name, but does at the server's names", async (t) => {
  const site = await startAppSiteAt(await freeAddress(), {}, [9]);
  t.after(() => site.deployment.close());
  const statusAt = async (host, path = '/', headers = {}) => {
    const request = get({ host: '127.0.0.1', port: site.port, path, headers: { host, ...headers }, agent: false });
    const [response] = await once(request, 'response');
    return response.resume().statusCode;
  };
  await site.xylem(`addresses add lb.localhost:${site.port}`);
  await site.xylem('apps add old.localhost app.berlin:80 --public');
  await site.xylem('apps rm old.localhost');
  await site.restartProxy();
  await eventually(async () => (await statusAt('lb.localhost').catch(String)) === 200, LONG_WAIT);

  assert.equal(await statusAt('old.localhost'), 421);
  assert.equal(await statusAt('127.0.0.1'), 200);
  assert.equal(await statusAt('alias.localhost', '/healthz'), 200);
  assert.equal(await statusAt('alias.localhost', '/', { 'sec-fetch-mode': 'navigate' }), 200);
});
