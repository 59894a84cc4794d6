import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { BASE_POLICY, SharingSite } from './sharing-site.ts';

test('a developer shares a local port with the policy lines that the command printed', async (t) => {
  const site = await SharingSite.start(BASE_POLICY);
  const server = createServer((request, response) => response.end(`${request.headers.host}${request.url}`));
  t.after(() => (server.close().closeAllConnections(), site.close()));
  const port = Number((await freeAddress()).split(':')[1]);

  const refused = await site.xylem(`share ${port} --key`);
  assert.equal(refused.status, 77, refused.err);
  const lines = refused.err.slice(refused.err.indexOf('\nsharing:'));
  await site.setPolicy(BASE_POLICY + lines.replace('share.example', 'share.localhost'));

  const share = await site.share(`${port} --key`);
  const { host, key } = share;
  await share.shows(/warning: nothing is listening on port \d+/);
  assert.match(await site.visit(host, '/early', { 'xylem-key': key }), /^502 /);
  await share.shows(/\(key\) {2}GET \/early {2}502 {2}\d+ ms {2}nothing is listening on port/);

  await once(server.listen(port, '127.0.0.1'), 'listening');
  const token = readFileSync(join(site.deployment.userDir, 'access-token'), 'utf8').trim();
  const asOwner = { 'xylem-authorization': `Bearer ${token}` };
  assert.equal(await site.visit(host, '/page?secret', asOwner), `200 localhost:${port}/page?secret`);
  await share.shows(/tester {2}GET \/page {2}200 {2}\d+ ms\n/);
  assert.doesNotMatch(await site.visit(host), /^200 /);
  assert.match((await site.xylem('share ls')).out, new RegExp(`${host}\\S* +tester +${port} `));

  share.child.kill('SIGINT');
  assert.equal(await share.ended, 'SIGINT');
  assert.equal((await site.xylem('share ls')).out, 'no share is running\n');

  const again = await site.share(`${port} --key`);
  assert.equal(await site.visit(host, '/hook', { 'xylem-key': key }), `200 localhost:${port}/hook`);
  await site.deployment.administer('share', 'rm', `https://${host}/`);
  assert.equal(await again.ended, 1);
  assert.match(again.output, /was ended by/);
  assert.match(await site.visit(host, '/hook', { 'xylem-key': key }), /^(?:401|503) /);
});
