import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';
import { startAppSite } from './app-site.ts';

test('a wildcard puts every name of its level behind the sign-in and one rule', async (t) => {
  const ingress = createServer(({ headers }, response) => {
    const [, claims = ''] = String(headers['xylem-assertion']).split('.');
    const { aud } = JSON.parse(Buffer.from(claims, 'base64url').toString()) as { aud: string };
    response.end(`${headers.host?.replace(/:\d+$/, '')} for ${String(aud)}`);
  });
  await once(ingress.listen(0, '127.0.0.1'), 'listening');
  t.after(() => ingress.close());
  const site = await startAppSite((ingress.address() as AddressInfo).port);
  t.after(() => site.deployment.close());
  const token = await site.addUser('dana');
  const visit = async (label: string, headers: object = { 'xylem-authorization': `Bearer ${token}` }) => {
    const response = await fetchThrough(`127.0.0.1:${site.port}`, `https://${label}.preview.localhost/`, { headers });
    return `${response.status} ${await response.text()}`;
  };

  const added = await site.xylem('apps add *.preview.localhost app.berlin:80 --open-to dana');
  assert.match(added, /no trusted certificate covers \*\.preview\.localhost/);
  for (const label of ['pr-1', 'pr-2', 'admin'])
    await eventually(() => visit(label), RegExp(`^200 ${label}.preview.localhost for ${label}.preview.localhost$`));
  assert.match(await visit('pr-1', {}), /^401 Sign in/);
  assert.match(await visit('a.pr-1'), /^421 /);

  // The connection that was opened under the wildcard's rule must not carry the exact app's requests.
  await site.xylem('apps add admin.preview.localhost app.berlin:80');
  await eventually(() => visit('admin'), /^403 /);
  assert.match(await visit('pr-1'), /^200 /);
  assert.match(await site.xylem('policy check dana pr-7.preview.localhost'), /allows .*\*\.preview\.localhost/);
});
