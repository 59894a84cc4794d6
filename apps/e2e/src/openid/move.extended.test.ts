/** An app keeps its issuer, and so its users, when `xylem server` moves to another port. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine } from '@xylem/e2e-kit/machine';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import * as openid from 'openid-client';
import { authorize, discover } from './relying-party.ts';

const HOST = 'vault.localhost';
const portOf = (address) => address.split(':')[1];

test('the issuer and the callbacks survive a new port, and the old one is retired only once no app needs it', async (t) => {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const admin = (line) => machine.run([...line.split(' '), '--admin-dir', join(dir, 'admin')]);
  let server = await machine.server(dir);
  const restart = async (...flags) => {
    await server.stop();
    server = machine.start(['server', '--dir', dir, ...flags]);
    await server.until(/more machines/);
    return server.text();
  };
  const [first, second] = [/reachable at ([\d.:]+)/.exec(server.text())[1], await freeAddress()];
  const [policy, password, identity] = ['apps.yaml', 'password', 'ada'].map((name) => join(machine.home, name));
  writeFileSync(policy, `rules: [{ name: app, allow: [ada], apps: [${HOST}] }]\napps: { ${HOST}: 'web.home:80' }\n`);
  const [pin] = /sha256:\w+/.exec(await admin(`users add ada --password-file ${password}`));
  assert.match(await admin(`policy set ${policy}`), /^0 /);
  const login = `login --user ada --password-file ${password} --root ${first} --pin ${pin} --identity-dir ${identity}`;
  assert.match(await machine.run(login.split(' ')), /^0 /);
  const token = readFileSync(join(identity, 'access-token'), 'utf8').trim();
  const [clientSecret] = /xylem-openid\.\S+/.exec(await admin(`apps openid add ${HOST} --redirect /callback`));
  const callback = (address) => `https://${HOST}:${portOf(address)}/callback`;

  /** Resolves with the user's issuer and ID, and the address to which the browser returned. */
  const signIn = async (address, redirect_uri) => {
    const settings = { issuer: `https://${address}/openid`, clientId: HOST, clientSecret, redirectUris: [] };
    const config = await eventually('the provider', () => discover(address, settings), { retryErrors: true });
    let url = openid.buildAuthorizationUrl(config, { redirect_uri, scope: 'openid' });
    while (url.pathname === '/openid/authorize')
      url = new URL((await authorize(url.host, token, url.searchParams)).location);
    const { iss, sub } = (await openid.authorizationCodeGrant(config, new URL(redirect_uri + url.search))).claims();
    return { iss, sub, returned: url.origin + url.pathname };
  };
  const known = await signIn(first, callback(first));

  assert.ok((await restart('--port', portOf(second))).includes(`issuer of ${HOST} remains ${known.iss};`));
  for (const returned of [first, second].map(callback))
    assert.deepEqual(await signIn(first, returned), { ...known, returned });
  assert.ok((await admin(`apps show ${HOST}`)).includes(`the app uses the issuer ${known.iss},`));
  const refusal = /^1 .*OpenID sign-in to these apps still needs.*\n +vault.localhost: /;
  assert.match(await machine.run(['server', '--dir', dir, '--close-port', portOf(first)]), refusal);
  assert.match(await admin(`addresses rm ${first}`), refusal);

  const moved = { ...known, iss: `https://${second}/openid`, returned: callback(second) };
  assert.deepEqual(await signIn(second, callback(second)), moved);
  assert.match(await admin(`addresses rm ${first}`), /^0 /);
  assert.deepEqual(await signIn(second, callback(first)), moved);
});
