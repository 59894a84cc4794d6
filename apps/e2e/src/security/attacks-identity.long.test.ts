/**
 * Attacks on the identities of a deployment whose services enrolled with join tokens. The invalid certificates are
 * signed by the deployment's own CA, so that each one can be rejected only for its specific flaw.
 */
import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { connect as connectTls } from 'node:tls';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { StatusError, GrpcChannel } from '@xylem/grpc';
import { readIdentityDirectory } from '@xylem/pki';
import { EVENT } from '@xylem/service';
import { readRootCa } from '@xylem/testkit/authority';
import { PROMPT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { TunnelService } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import { PeerService } from '@xylem/wire/peer';
import { parse } from 'yaml';
import * as z from 'zod';
import { EchoConnection, DOMAIN, ECHO_PORT } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { CertificateForger } from '@xylem/e2e-kit/certificate-forger';
import type { ForgedCertificateOptions, CertificateAndKey } from '@xylem/e2e-kit/certificate-forger';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';
import { assertOthersServed } from '@xylem/e2e-kit/probe';

const HOUR_MS = 3_600_000;
const HOUR_S = 3_600;
const VICTIM = `echo.berlin:${ECHO_PORT}`;
const LEAVES = ['berlin', 'mallory'] as const;

let deployment: JoinedDeployment;
let p1: JoinedProxy;
let forger: CertificateForger;
let trust: string;
let registryAddress: string;
const services: Service[] = [];
/** Secrets that must never appear in any output, keyed by description. */
const canaries = new Map<string, string>();

before(async () => {
  deployment = await JoinedDeployment.create({ certificateTtlMs: HOUR_MS });
  services.push(await deployment.startRegistry());
  const config = z
    .object({ listen: z.string() })
    .parse(parse(readFileSync(join(deployment.directory, 'r1.yaml'), 'utf8')));
  registryAddress = config.listen;
  trust = readIdentityDirectory(deployment.adminDir).material.ca;
  forger = await CertificateForger.fromStore(deployment.storeEndpoint);
  p1 = await deployment.startProxy('p1');
  services.push(p1.service);
  for (const leaf of LEAVES) await joinAgent(leaf);
});
after(() => deployment.close());

async function joinAgent(leaf: string): Promise<void> {
  const root = p1.addresses.public;
  const line = await deployment.token('--leaf', leaf);
  canaries.set(`join token of ${leaf}`, line.split('.')[1] ?? '');
  await deployment.joinAgent(leaf, 'a1', root, line);
  services.push(await deployment.startAgent(leaf, 'a1', root));
  const claimed = (): true | undefined =>
    deployment.recorder.events(EVENT.claimRecorded, `${leaf}/a1`).length > 0 || undefined;
  await deployment.recorder.until(`${leaf} has its claim`, claimed, WAIT_MS);
}

/** Opens a channel that presents the given certificate and does not verify the server, as an attacker would. */
function openAttackerChannel(address: string, serverName: string, { cert, key }: CertificateAndKey): GrpcChannel {
  const tls = { current: () => ({ ca: trust, cert, key }), verify: () => undefined, onChange: () => () => undefined };
  return new GrpcChannel({ address, serverName, tls });
}

interface Port {
  readonly name: string;
  /** An identity that is allowed to call this port. */
  readonly uri: string;
  readonly address: () => string;
  readonly serverName: string;
  /** Makes a call and resolves when a handler responds. */
  readonly call: (channel: GrpcChannel) => Promise<unknown>;
}

const PORTS: readonly Port[] = [
  {
    name: 'tunnel',
    uri: `spiffe://${DOMAIN}/leaf/mallory/agent/a9`,
    address: () => p1.addresses.public,
    serverName: `p1.${DOMAIN}`,
    call: (channel) => attach(channel, 'mallory'),
  },
  {
    name: 'peer',
    uri: `spiffe://${DOMAIN}/proxy/p2`,
    address: () => p1.addresses.peer,
    serverName: `p1.${DOMAIN}`,
    call: (channel) => channel.unary(PeerService.describe, {}, WAIT_MS),
  },
  {
    name: 'access',
    uri: `spiffe://${DOMAIN}/user/alice`,
    address: () => p1.addresses.public,
    serverName: `p1.${DOMAIN}`,
    call: (channel) => channel.unary(AccessService.listNodes, { leaf: '' }, WAIT_MS),
  },
  {
    name: 'registry',
    uri: `spiffe://${DOMAIN}/user/admin@r1`,
    address: () => registryAddress,
    serverName: `registry.${DOMAIN}`,
    call: (channel) => channel.unary(AdminService.listTokens, { pageSize: 0, pageToken: '' }, WAIT_MS),
  },
];

async function attach(
  channel: GrpcChannel,
  leaf: string,
  metadata: Readonly<Record<string, string>> = {},
): Promise<unknown> {
  await channel.connect();
  const stream = channel.stream(TunnelService.attach, metadata);
  const value = {
    minVersion: 1,
    maxVersion: 2,
    leaf,
    agent: 'a9',
    instanceNonce: 'n',
    tunnelId: 't1',
    replacesTunnelId: '',
    wantedProxy: 'p1',
    nodes: [],
    software: 'attacker',
    traceparent: '',
    clockMs: 0n,
  };
  stream.send({ kind: { $case: 'hello', value } });
  for await (const { kind } of stream) {
    if (kind?.$case === 'refused') throw new StatusError(7, JSON.stringify(kind.value));
    return kind;
  }
  throw new StatusError(7, 'the stream ended');
}

/** Returns `served`, `handshake` if the TLS handshake failed, or the status code and detail of the rejection. */
async function attempt(port: Port, credentials: CertificateAndKey): Promise<string> {
  const channel = openAttackerChannel(port.address(), port.serverName, credentials);
  try {
    await port.call(channel);
    return 'served';
  } catch (error) {
    if (!(error instanceof StatusError)) return 'handshake';
    return `${error.code} ${error.detail}`;
  } finally {
    channel.close();
  }
}

const PERMISSION_DENIED = /^(handshake|7 .*|14 .*|16 .*)$/s;

const FLAWS: readonly (readonly [string, (uri: string) => ForgedCertificateOptions, ('untrusted' | 'self')?])[] = [
  ['a self-signed certificate', (uri) => ({ uris: [uri] }), 'self'],
  ['a certificate from another CA with the same name', (uri) => ({ uris: [uri] }), 'untrusted'],
  ['CA:TRUE', (uri) => ({ uris: [uri], isCa: true })],
  ['a certificate for server use only', (uri) => ({ uris: [uri], usage: 'server' })],
  ['an expired certificate', (uri) => ({ uris: [uri], fromS: -2 * HOUR_S, toS: -1 })],
  ['a certificate that is not yet valid', (uri) => ({ uris: [uri], fromS: HOUR_S, toS: 2 * HOUR_S })],
  ['a certificate with two identities', (uri) => ({ uris: [uri, `spiffe://${DOMAIN}/user/bob`] })],
  ['a certificate with a duplicated identity', (uri) => ({ uris: [uri, uri] })],
  ['a certificate without an identity', () => ({ uris: [] })],
  ['an identity in the subject only', (uri) => ({ uris: [], subject: `CN="${uri}"` })],
  ['an identity in a DNS name', (uri) => ({ uris: [], hosts: [uri.slice('spiffe://'.length).replaceAll('/', '.')] })],
  ['an identity with a URI fragment', (uri) => ({ uris: [`${uri}#`] })],
  ['an identity with an escaped slash', (uri) => ({ uris: [uri.replace(/\/([^/]+)$/, '%2f$1')] })],
  ['an identity with dot segments', (uri) => ({ uris: [uri.replace(/\/([^/]+)$/, '/x/../$1')] })],
  ['an upper-case identity', (uri) => ({ uris: [uri.toUpperCase().replace('SPIFFE', 'spiffe')] })],
  ['an identity with a NUL byte', (uri) => ({ uris: [`${uri}\0`] })],
  ['an identity in another trust domain', (uri) => ({ uris: [uri.replace(DOMAIN, 'elsewhere')] })],
];

async function forge(
  options: ForgedCertificateOptions,
  signer: 'untrusted' | 'self' | undefined,
): Promise<CertificateAndKey> {
  if (signer === 'self') return CertificateForger.selfSigned(options);
  return (signer === 'untrusted' ? await CertificateForger.withUntrustedCa(forger) : forger).sign(options);
}

/** Waits for a line for each port of the root proxy. The registry's audit log only counts a refusal that repeats. */
async function waitForLoggedRejections(since: number): Promise<void> {
  const all = (): true | undefined => {
    const { recorder } = deployment;
    const atProxy = [EVENT.handshakeFailed, EVENT.requestRejected].flatMap((event) =>
      recorder.events(event, 'p1', since),
    );
    const isAtRegistry =
      recorder.events(EVENT.handshakeFailed, 'r1', since).length > 0 ||
      recorder.events(EVENT.audit, 'r1').some(({ fields }) => fields['kind'] === 'request.denied');
    return (atProxy.length >= PORTS.length - 1 && isAtRegistry) || undefined;
  };
  await deployment.recorder.until('every refusal is logged', all, WAIT_MS);
}

test('A1: every port accepts a valid certificate, which is the control for the forged ones', async () => {
  for (const port of PORTS) {
    assert.equal(await attempt(port, await forger.sign({ uris: [port.uri] })), 'served', port.name);
  }
});

for (const [what, options, signer] of FLAWS) {
  test(`A1: ${what} is rejected on every port and logged`, async (t) => {
    const since = performance.now();
    const report = await assertOthersServed(p1.addresses.public, VICTIM, async () => {
      for (const port of PORTS) {
        const answer = await attempt(port, await forge(options(port.uri), signer));
        assert.match(answer, PERMISSION_DENIED, `${port.name}: ${answer}`);
        t.diagnostic(`${port.name}: ${answer.slice(0, 100)}`);
      }
    });
    t.diagnostic(report);
    await waitForLoggedRejections(since);
    assert.deepEqual(deployment.recorder.events(EVENT.internalError, undefined, since), []);
  });
}

test('A1: a client without a certificate is rejected on every port, on private ones before HTTP/2 starts, and logged', async (t) => {
  const since = performance.now();
  const report = await assertOthersServed(p1.addresses.public, VICTIM, async () => {
    for (const { name, address, serverName } of PORTS) {
      // The public port speaks HTTP/2 for a few seconds, only to answer UNAUTHENTICATED.
      const isAnswered = (await readWithoutCertificate(address(), serverName)) !== '';
      assert.equal(isAnswered, address() === p1.addresses.public, name);
    }
  });
  t.diagnostic(report);
  const refusals = (): true | undefined =>
    deployment.recorder.events(EVENT.handshakeFailed, undefined, since).length >= PORTS.length || undefined;
  await deployment.recorder.until('every refusal is logged', refusals, WAIT_MS);
});

/** Speaks HTTP/2 without a client certificate and returns everything that the server sends before it closes. */
async function readWithoutCertificate(address: string, servername: string): Promise<string> {
  const [host = '', port = ''] = address.split(':');
  const socket = connectTls({ host, port: Number(port), servername, ca: trust, ALPNProtocols: ['h2'] });
  socket.setTimeout(PROMPT_MS, () => socket.destroy(new Error('was not closed')));
  let text = '';
  socket.on('secureConnect', () => socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'));
  socket.on('data', (chunk: Buffer) => (text += chunk.toString('latin1')));
  socket.on('error', () => undefined);
  await new Promise((resolve) => void socket.once('close', resolve));
  return text;
}

test('A2: an agent that requests a leaf cluster not in its certificate gets no tunnel and does not disturb that cluster', async () => {
  const { recorder } = deployment;
  const since = performance.now();
  const claims = (): number =>
    [EVENT.claimReleased, EVENT.claimRecorded].flatMap((event) => recorder.events(event)).length;
  const earlier = claims();
  const credentials = await forger.sign({ uris: [`spiffe://${DOMAIN}/leaf/mallory/agent/a9`] });
  const metadata = {
    'x-leaf-id': 'berlin',
    'x-forwarded-client-cert': `URI=spiffe://${DOMAIN}/leaf/berlin/agent/a1`,
    'x-leaf-bin': 'YmVybGlu',
  };
  for (const more of [{}, metadata]) {
    const channel = openAttackerChannel(p1.addresses.public, `p1.${DOMAIN}`, credentials);
    await assert.rejects(attach(channel, 'berlin', more));
    channel.close();
  }
  const audited = (): true | undefined =>
    recorder
      .events(EVENT.audit, 'p1', since)
      .some(({ fields }) => /"rule":"cross_tenant"/.test(JSON.stringify(fields))) || undefined;
  await recorder.until('the refusal is audited', audited, WAIT_MS);
  assert.equal(claims(), earlier, 'no claim and no token has changed');
  const connection = await EchoConnection.open(p1.addresses.public, VICTIM);
  await connection.exchange();
  await connection.end();
});

test('A21: revoking an agent terminates its open connections and rejects new ones', async (t) => {
  const own = `echo.mallory:${ECHO_PORT}`;
  const open = await EchoConnection.open(p1.addresses.public, own);
  await open.exchange();
  const since = performance.now();
  await deployment.administer('identities', 'revoke', 'leaf/mallory/agent/a1', '--reason', 'attack');
  const commandMs = performance.now() - since;
  await assert.rejects(async () => {
    for (;;) await open.exchange();
  });
  const terminatedMs = performance.now() - since;
  t.diagnostic(
    `the command took ${commandMs.toFixed(0)} ms, the connection was terminated after ${terminatedMs.toFixed(0)} ms`,
  );
  await assert.rejects(EchoConnection.open(p1.addresses.public, own));
});

test('A25: no token, password or key in any log, audit line, metric, command line or environment', async () => {
  const files = listFiles(deployment.directory);
  for (const file of files.filter((name) => /(key\.pem|\.key)$/.test(name))) {
    const [, body = ''] = /PRIVATE KEY-----\n([A-Za-z0-9+/=\n]+)-----END/.exec(readFileSync(file, 'utf8')) ?? [];
    for (const line of body.split('\n').filter(({ length }) => length >= 40)) canaries.set(file, line);
  }
  const root = await readRootCa({ endpoints: [deployment.storeEndpoint] });
  canaries.set('key of the certificate authority', root?.key.split('\n')[1] ?? '');
  assert.ok(canaries.size >= 6, [...canaries.keys()].join());
  const texts = new Map(
    files.filter((name) => /\.(log|yaml)$/.test(name)).map((name) => [name, readFileSync(name, 'utf8')]),
  );
  assert.ok(texts.size >= 6);
  for (const { pid } of services) {
    for (const name of ['cmdline', 'environ'])
      texts.set(`${pid} ${name}`, readFileSync(`/proc/${pid}/${name}`, 'utf8'));
  }
  texts.set('metrics', await (await fetch(`http://${p1.addresses.ops}/metrics`)).text());
  texts.set('lines', JSON.stringify(deployment.recorder.lines));
  for (const [where, text] of texts) {
    for (const [what, canary] of canaries) assert.ok(!text.includes(canary), `${where} contains the ${what}`);
  }
});

function listFiles(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}
