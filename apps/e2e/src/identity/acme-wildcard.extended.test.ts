/** Runs "A wildcard certificate beside ACME" in docs/operate/web-apps.md, with lego and Pebble. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import { CertificateForger } from '@xylem/e2e-kit/certificate-forger';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { Machine, setConfigKeys } from '@xylem/e2e-kit/machine';
import { REPOSITORY } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { freeAddress, requirePackages, startPebble } from '@xylem/testkit';
import type { Pebble } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse } from 'yaml';

const page = readFileSync(join(REPOSITORY, 'docs/operate/web-apps.md'), 'utf8');
const [, SCRIPT, KEYS] = /### A wildcard certificate beside ACME.*?```sh\n(.*?)```.*?```yaml\n(.*?)```/s.exec(page);
const POLICY = `apps: { wiki.apps.example: 'web.berlin:80', shop.test: 'web.berlin:81' }
rules: [{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }]
`;
const [WILDCARD, ALL, OTHERS] = [
  '*.apps.example',
  'root.localhost shop.test wiki.apps.example',
  'root.localhost shop.test',
];

/** Makes a process resolve the test's names to 127.0.0.1, as Pebble does. */
const RESOLVER = `for (const dns of [require('node:dns'), require('node:dns/promises')]) {
  const { lookup } = dns;
  dns.lookup = (name, ...rest) => lookup(/[.](test|example|localhost)$/.test(name) ? '127.0.0.1' : name, ...rest);
}`;

async function startCa() {
  await requirePackages('lego', 'curl');
  const address = await freeAddress();
  const port = Number(address.split(':')[1]);
  const tls = await CertificateForger.selfSigned({ uris: [], hosts: ['localhost'], usage: 'server' });
  const pebble = await startPebble({ tls, challengePort: port });
  const keys = { root: `root.localhost:${port}`, acme: { contact: 'me@example.org', directory: pebble.directory } };
  return { pebble, address, keys };
}

/** The options that skip the wait for DNS and force a renewal, in lego 4 and in lego 5. */
const LEGO_4 = { noWait: '--dns.disable-cp', renew: '--days 9999 --no-random-sleep' };
const LEGO_5 = {
  noWait: '--dns.propagation.disable-ans --dns.propagation.disable-rns',
  renew: '--renew-force --no-random-sleep',
};

/**
 * Runs the manual's script with Pebble's DNS server as the provider, and returns the manual's `web` keys. It uses the
 * first lego in PATH, which may be 4 or 5.
 */
async function runLego({ directory, ca, dns }: Pebble, home: string, isRenewal = false): Promise<object> {
  const { stdout: help } = await promisify(execFile)('lego', ['--help']);
  const { noWait, renew } = help.includes('migrate') ? LEGO_5 : LEGO_4;
  const provider = join(home, 'provider');
  const record = String.raw`"{\"host\":\"$2\",\"value\":\"$3\"}"`;
  writeFileSync(provider, `#!/bin/sh\ncurl -sf --noproxy '*' -d ${record} ${dns.management}/set-txt\n`, {
    mode: 0o700,
  });
  const relocate = (text: string): string =>
    text.replaceAll('/var/lib/xylem', home).replaceAll('/var/lib/lego', `${home}/lego`);
  const script = relocate(SCRIPT)
    .replace('--dns cloudflare', `--server ${directory} --dns exec --dns.resolvers ${dns.address} ${noWait}`)
    .replaceAll(/lego (?:run "\$@"|"\$@" renew)/g, (command) => (isRenewal ? `${command} ${renew}` : command));
  const env = { PATH: process.env['PATH'], LEGO_CA_CERTIFICATES: ca, EXEC_PATH: provider };
  await promisify(execFile)('sh', ['-c', script], { env, timeout: WAIT_MS });
  return parse(relocate(KEYS)).web;
}

/** Resolves with the certificate once the address serves a trusted one with exactly these names. */
function awaitNames({ root }: Pebble, address: string, servername: string, names: string): Promise<X509Certificate> {
  const [host, port] = address.split(':');
  const fetchCertificate = async (): Promise<X509Certificate> => {
    const socket = connect({ host, port: Number(port), servername, ca: root });
    try {
      await once(socket, 'secureConnect', { signal: AbortSignal.timeout(WAIT_MS) });
      const certificate = socket.getPeerX509Certificate();
      assert.equal(certificate.subjectAltName.replaceAll('DNS:', '').split(', ').sort().join(' '), names);
      return certificate;
    } finally {
      socket.destroy();
    }
  };
  return eventually(`${names} for ${servername}`, fetchCertificate, { ...LONG_WAIT, retryErrors: true });
}

test('xylem server stops naming the apps that the wildcard covers, and follows its renewal', async (t) => {
  const { pebble, address, keys } = await startCa();
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const trusted = machine.secret('trusted.pem', [readFileSync(pebble.ca, 'utf8'), pebble.root].join('\n'));
  const resolver = machine.secret('resolver.cjs', RESOLVER);
  machine.wrapper = ['env', `NODE_EXTRA_CA_CERTS=${trusted}`, `NODE_OPTIONS=--require=${resolver}`];
  const policy = { file: machine.secret('policy.yaml', POLICY) };
  const first = await machine.server(dir, { ...keys, policy }, { proxyKeys: { listen: address } });
  await awaitNames(pebble, address, 'wiki.apps.example', ALL);
  await first.stop();

  setConfigKeys(join(dir, 'root-proxy.yaml'), { web: await runLego(pebble, machine.home) });
  await machine.start(['server', '--dir', dir]).until(/reachable at/);
  const { serialNumber } = await awaitNames(pebble, address, 'wiki.apps.example', WILDCARD);
  await awaitNames(pebble, address, 'shop.test', OTHERS);
  const administer = (...args: string[]) => machine.run([...args, '--admin-dir', join(dir, 'admin')]);
  assert.match(
    await administer('apps', 'show', 'wiki.apps.example'),
    /ok +certificate: covered by web.cert, and trusted/,
  );
  assert.match(await administer('apps', 'show', 'shop.test'), /ok +certificate: issued through ACME/);
  const doctor = await machine.run(['doctor']);
  assert.match(doctor, /ok +web certificate: \d+ days left/);
  assert.match(doctor, /ok +web certificate of p1: \d+ days left.*; it serves only \*\.apps\.example$/m);

  await runLego(pebble, machine.home, true);
  await eventually(
    async () => (await awaitNames(pebble, address, 'wiki.apps.example', WILDCARD)).serialNumber !== serialNumber,
  );
});

test('with two registries, a name is ordered only while some root proxy does not cover it', async (t) => {
  const { pebble, address, keys } = await startCa();
  const registry = { keys, env: { NODE_EXTRA_CA_CERTS: pebble.ca } };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
  t.after(() => deployment.close());
  mkdirSync(join(deployment.directory, 'server/p1'), { recursive: true });
  const web = await runLego(pebble, deployment.directory);
  await deployment.startRegistry();
  const registries = [await deployment.startReplica('r2')];
  await deployment.startProxy('p1', address, web);
  await awaitNames(pebble, address, 'shop.test', OTHERS);

  const own = { ...web, cert: join(deployment.directory, 'p2.crt'), key: join(deployment.directory, 'p2.key') };
  const install = ({ cert, key }): void => {
    writeFileSync(own.key, key, { mode: 0o600 });
    writeFileSync(own.cert, cert);
  };
  install(await CertificateForger.selfSigned({ uris: [], hosts: ['other.test'], usage: 'server' }));
  const second = (await deployment.startProxy('p2', undefined, own, { registries })).addresses.public;
  await awaitNames(pebble, second, 'wiki.apps.example', ALL);
  await awaitNames(pebble, address, 'wiki.apps.example', WILDCARD);

  install({ cert: readFileSync(web.cert), key: readFileSync(web.key) });
  await awaitNames(pebble, second, 'wiki.apps.example', WILDCARD);
  for (const each of [address, second]) await awaitNames(pebble, each, 'root.localhost', OTHERS);
  // The registry logs a renewal after it has stored the certificate.
  const countRenewals = (): number => deployment.recorder.events(EVENT.pageCertificateRenewed).length;
  await eventually(() => countRenewals() >= 3);
  assert.equal(countRenewals(), 3);
});

test('without web.onlyCoveredNames, apps show judges web.cert, and not the unused ACME certificate', async (t) => {
  const { pebble, address, keys } = await startCa();
  const registry = { keys, env: { NODE_EXTRA_CA_CERTS: pebble.ca } };
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
  t.after(() => deployment.close());
  const web = { cert: join(deployment.directory, 'web.crt'), key: join(deployment.directory, 'web.key') };
  const { cert, key } = await CertificateForger.selfSigned({ uris: [], hosts: ['other.test'], usage: 'server' });
  writeFileSync(web.cert, cert);
  writeFileSync(web.key, key, { mode: 0o600 });
  await deployment.startRegistry();
  await deployment.startProxy('p1', address, web);
  const resolver = join(deployment.directory, 'resolver.cjs');
  writeFileSync(resolver, RESOLVER);
  deployment.program = ['env', `NODE_OPTIONS=--require=${resolver}`, ...deployment.program];
  const show = async () => JSON.parse((await deployment.administer('apps', 'show', 'shop.test', '--json')).out);
  const { findings } = await eventually(show, ({ certificateState }) => certificateState === 'issued', LONG_WAIT);
  const { state, text } = findings.find(({ what }) => what === 'certificate');
  assert.match(`${state} ${text}`, /^warn web\.cert is served instead.*not trusted.*web\.onlyCoveredNames/);
});
