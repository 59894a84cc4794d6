/** An app that verifies certificates keeps its issuer when the server turns on ACME, and when it changes its name. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { connect } from 'node:tls';
import { CertificateForger } from '@xylem/e2e-kit/certificate-forger';
import { Machine } from '@xylem/e2e-kit/machine';
import { xylemCommand } from '@xylem/harness';
import { NEWER_PEBBLE, startPebble } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { findRelease, releaseCommand } from '@xylem/testkit/releases';
import * as openid from 'openid-client';
import { IS_IN_NAMESPACE, runInNamespace } from '../networks/in-namespace.ts';
import { authorize, discover } from './relying-party.ts';

/** Resolves with the names in the certificate at an address, or with the reason why it is not trusted. */
async function readTrustedNames(host: string, port: number, ca: string): Promise<string> {
  const socket = connect({ host, port, ca, ...(host.endsWith('.test') && { servername: host }) });
  try {
    await once(socket, 'secureConnect');
    return socket.getPeerX509Certificate().subjectAltName.split(', ').toSorted().join(' ');
  } catch (error) {
    return error.code;
  } finally {
    socket.destroy();
  }
}

async function prepare(t: TestContext) {
  const machine = new Machine(t);
  const hosts = machine.secret('hosts', '127.0.0.1 localhost first.test old.test new.test\n');
  execFileSync('sh', ['-ec', 'ip link set lo up; mount --bind "$0" /etc/hosts', hosts]);
  const tls = await CertificateForger.selfSigned({ uris: [], hosts: ['localhost'], usage: 'server' });
  const profiles = { classic: { validityPeriod: 90 * 86_400 }, shortlived: { validityPeriod: 160 * 3_600 } };
  const pebble = await startPebble({ tls, challengePort: 443, build: NEWER_PEBBLE, profiles });
  machine.wrapper = ['env', `NODE_EXTRA_CA_CERTS=${pebble.ca}`];
  const dir = join(machine.home, 'server');
  const password = machine.secret('password', 'a long enough password');
  let server;
  const restart = async (flags) => {
    await server?.stop();
    server = machine.start(['server', '--dir', dir, ...flags.split(' ')]);
    return server.until(/more machines/);
  };
  const admin = async (line) => {
    const output = await machine.run([...line.split(' '), '--admin-dir', join(dir, 'admin')]);
    assert.match(output, /^0 /);
    return output;
  };
  return { machine, pebble, password, restart, admin };
}

async function move(t: TestContext): Promise<void> {
  const { machine, pebble, password, restart, admin } = await prepare(t);
  machine.program = await releaseCommand(findRelease('0.8'));
  const [pin] = /sha256:\w+/.exec(await restart(`--address first.test --user ada --password-file ${password}`));
  const [policy, identity] = ['apps.yaml', 'ada'].map((name) => join(machine.home, name));
  const apps = ['idle.test', 'late.test', 'vault.test'];
  const upstreams = apps.map((host) => `${host}: 'web.home:80'`).join(', ');
  writeFileSync(policy, `rules: [{ name: app, allow: [ada], apps: [vault.test] }]\napps: { ${upstreams} }\n`);
  await admin(`policy set ${policy}`);
  await admin('apps openid add idle.test --redirect /callback');

  machine.program = xylemCommand();
  assert.match(await restart('--address old.test'), /issuer of idle.test remains https:\/\/first.test:7200\/openid;/);
  const login = `login --user ada --password-file ${password} --root old.test:7200 --pin ${pin} --identity-dir ${identity}`;
  assert.match(await machine.run(login.split(' ')), /^0 /);
  const token = readFileSync(join(identity, 'access-token'), 'utf8').trim();
  const [clientSecret] = /xylem-openid\.\S+/.exec(await admin('apps openid add vault.test --redirect /callback'));
  const redirect_uri = 'https://vault.test:7200/callback';
  const signIn = async () => {
    const settings = { issuer: 'https://old.test:7200/openid', clientId: 'vault.test', clientSecret };
    const config = await eventually('the provider', () => discover('old.test:7200', settings), { retryErrors: true });
    let url = openid.buildAuthorizationUrl(config, { redirect_uri, scope: 'openid' });
    while (url.pathname === '/openid/authorize')
      url = new URL((await authorize(url.host, token, url.searchParams)).location);
    const { iss, sub } = (await openid.authorizationCodeGrant(config, new URL(redirect_uri + url.search))).claims();
    return { iss, sub };
  };
  const known = await signIn();
  const waitForNames = (host, port, pattern) =>
    eventually(() => readTrustedNames(host, port, pebble.root), pattern, LONG_WAIT);

  await restart(`--port 443 --acme me@example.org --acme-directory ${pebble.directory}`);
  await waitForNames('old.test', 7200, /^DNS:idle.test DNS:late.test DNS:old.test DNS:vault.test$/);
  assert.deepEqual(await signIn(), known);

  await restart('--address 127.0.0.1');
  await waitForNames('127.0.0.1', 443, /DNS:old.test .*IP Address:127.0.0.1$/);
  await admin('apps openid add late.test --redirect /callback');
  await restart('--address new.test');
  await waitForNames('new.test', 443, /DNS:new.test/);
  const names = 'DNS:idle.test DNS:late.test DNS:new.test DNS:old.test DNS:vault.test IP Address:127.0.0.1';
  assert.equal(await readTrustedNames('old.test', 7200, pebble.root), names);
  assert.equal(await readTrustedNames('127.0.0.1', 443, pebble.root), names);
  assert.deepEqual(await signIn(), known);
}

test('an issuer survives an upgrade, --acme and a new name', (t) =>
  IS_IN_NAMESPACE ? move(t) : runInNamespace(t, import.meta.filename));
