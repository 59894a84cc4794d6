/** A release creates a deployment, and this checkout opens it: store, identities, configuration and audit files. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { freeAddress, readReleases, shippedReleaseCommand, startEtcd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import type { Release } from '@xylem/testkit';
import { SERVER_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { xylemCommand } from '@xylem/harness';
import { jsonFields } from './json-fields.ts';
import { CompatibilityDeployment } from './site.ts';

const DENIED = 77;
/** Fields of the latest release whose removal the changelog announces. */
const REMOVED_FIELDS = /^status: (?:\.stamp\.|.*\.(?:dials|wastedDials)\b)/;
/** Also protects the fields that were added since the last release. */
const SNAPSHOT_FIELDS = readFileSync(
  new URL('../../../../tools/compatibility/json-fields.txt', import.meta.url),
  'utf8',
)
  .trim()
  .split('\n');

function policy(format: number, port: string): string {
  return `admins: [alice]
rules:
  - name: staff
    allow: [group:dba]
    leaves: [berlin]
    nodes: ['*']${format === 1 ? '' : `\n    publish: [${port}]`}
  - name: never-the-vault
    deny: [everyone${format === 1 ? ', anonymous' : ''}]
    leaves: ['*']
    nodes: [vault]
`;
}

/** Creates users, agents, a revocation, two policy versions and an unused token with the released version. */
async function populate(site: CompatibilityDeployment, isEmbedded: boolean): Promise<{ pin: string; token: string }> {
  const { format, addresses } = site;
  // Release 0.1's embedded store always listened; this keeps it off the default port.
  await site.start('registry', format === 1 && isEmbedded ? ['--store-listen', addresses.store] : []);
  site.write('p1.token', await site.administer('tokens', 'add', '--role', 'proxy'));
  await site.start('root-proxy');
  for (const agent of ['a1', 'stolen']) {
    await site.xylem(site.joinAgent(agent), await site.administer('tokens', 'add', '--leaf', 'berlin'));
  }
  await site.administer('identities', 'revoke', 'leaf/berlin/agent/stolen', '--reason', 'laptop lost');
  const port = addresses.frontDoor.split(':')[1] ?? '';
  await site.administer('policy', 'set', site.write('policy-1.yaml', 'admins: [alice]\nrules: []\n'));
  await site.administer('policy', 'set', site.write('policy-2.yaml', policy(format, port)));
  const password = ['--password-file', site.path('password')];
  const added = await site.administer('users', 'add', 'alice', '--group', 'dba', ...password);
  const pin = /sha256:[0-9a-f]{64}/.exec(added)?.[0] ?? assert.fail(added);
  await site.administer('users', 'add', 'carol', '--group', 'Domain Admins', ...password);
  await site.administer('users', 'disable', 'carol');
  const source = format === 1 ? ['--source', '127.0.0.0/8'] : [];
  const token = await site.administer('tokens', 'add', '--leaf', 'tokyo', '--ttl', '24h', ...source);
  await site.start('leaf-agent');
  await site.xylem(site.login('alice', pin));
  if (format > 1) await site.xylem(['publish', 'web.berlin:80']);
  return { pin, token };
}

/** What an administrator sees, as far as an upgrade must not change it. */
async function visibleState(site: CompatibilityDeployment): Promise<object> {
  const json = async (...args: readonly string[]) =>
    JSON.parse(await site.administer(...args, '--json')) as Record<string, readonly Record<string, unknown>[]>;
  const pick = (rows: readonly Record<string, unknown>[] | undefined, ...keys: readonly string[]) =>
    (rows ?? assert.fail('the output has no such list')).map((row) => keys.map((key) => row[key]));
  const { identities = [] } = await json('identities', 'ls');
  return {
    users: pick((await json('users', 'ls'))['users'], 'name', 'groups', 'hasPassword', 'disabled'),
    agents: pick(
      identities.filter(({ identity }) => String(identity).startsWith('leaf/')),
      'identity',
      'state',
    ),
    tokens: pick((await json('tokens', 'ls'))['tokens'], 'fingerprint', 'leaf', 'expiresAt'),
    policies: (await json('policy', 'history'))['versions'],
    roots: pick((await json('ca', 'status'))['roots'], 'fingerprint', 'state'),
  };
}

/** Stores the kinds of record that 0.6 added or changed. */
async function populateSince06(site: CompatibilityDeployment): Promise<void> {
  await site.xylem(
    ['notifications', 'add', 'ops', '--only', 'requests', ...site.adminFlags],
    `http://${await freeAddress()}`,
  );
  await site.administer('addresses', 'add', await freeAddress());
  await site.administer('machines', 'set', 'berlin/a1', '--unattended-return');
  await site.administer('machines', 'replace', 'berlin/a1');
  // `xylem apps add` would look the name up in DNS.
  const withHosts = (await site.administer('policy', 'get')).replace('publish: [', "publish: ['*.apps.test', ");
  const apps = 'apps:\n  wiki.apps.test: web.berlin:80\n';
  await site.administer('policy', 'set', site.write('policy-3.yaml', withHosts + apps));
  await site.xylem(['apps', 'share', 'wiki.apps.test', '--name', 'guest', '--path', '/public']);
  await site.xylem(['publish', 'hooks.apps.test:web.berlin:80', '--key', 'ci', '--path', '/hooks']);
  await site.xylem(['publish', 'tls.apps.test:web.berlin:80', '--passthrough']);
  await site.xylem(['delegate', 'web.berlin:80', '--name', 'job', '--out', site.path('job')]);
}

/** Lists what `populateSince06` stored. */
async function visibleStateSince06(site: CompatibilityDeployment): Promise<readonly unknown[]> {
  const outputs = [await site.xylem(['publish', 'ls', '--json'])];
  for (const list of ['notifications', 'apps', 'users delegations'])
    outputs.push(await site.administer(...list.split(' '), 'ls', '--json'));
  // These two also show live state, which a restart changes.
  assert.match(await site.administer('addresses', 'ls', '--json'), /"state": ?"announced"/);
  // The registry knows no root proxy address, so the live part is missing, and the status depends on the release.
  const machine = await site.tryXylem(['machines', 'show', 'berlin/a1', '--json', ...site.adminFlags]);
  assert.match(machine.out, /"unattendedReturn": ?true/);
  return outputs.map((output): unknown => JSON.parse(output));
}

/** Stores the kinds of record that 0.7 added or changed. */
async function populateSince07(site: CompatibilityDeployment): Promise<void> {
  await site.administer('users', 'set', 'alice', '--email', 'alice@example.com');
  const app = ['--title', 'Team wiki', '--sign-in-ttl', '7d', '--open-to', 'alice'];
  await site.administer('apps', 'set', 'wiki.apps.test', ...app);
  const certificate = ['--certificate', site.path('phone.p12')];
  await site.xylem(['apps', 'share', 'wiki.apps.test', '--name', 'phone', ...certificate]);
  await site.xylem(['publish', 'office.apps.test:web.berlin:80', '--source', '192.0.2.0/24']);
}

/** Lists what 0.7 stores beyond the lists of `visibleStateSince06`. A new deployment has HTTP/2 turned on. */
async function visibleStateSince07(site: CompatibilityDeployment): Promise<readonly unknown[]> {
  assert.match(await site.administer('users', 'ls', '--json'), /"email": ?"alice@example\.com"/);
  const { protocol, fingerprint } = await connectAsBrowser(site);
  assert.equal(protocol, 'h2');
  return [fingerprint, await site.administer('policy', 'get')];
}

/** Stores the kinds of record that 0.8 added or changed. `AccessFixture` has its OpenID client. */
async function populateSince08(site: CompatibilityDeployment): Promise<void> {
  await site.administer('apps', 'set', 'wiki.apps.test', '--webdav', '--cors-origin', 'https://home.apps.test');
  await site.administer('tokens', 'add', '--role', 'proxy', '--site', 'berlin');
}

/** Returns the protocol and the certificate that the root proxy chooses for a browser that opens the app. */
async function connectAsBrowser({
  addresses,
}: CompatibilityDeployment): Promise<{ protocol: string; fingerprint: string }> {
  const [host, port] = addresses.public.split(':');
  const offer = { servername: 'wiki.apps.test', ALPNProtocols: ['h2', 'http/1.1'] };
  const socket = connect({ host, port: Number(port), ...offer, rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const fingerprint = socket.getPeerCertificate().fingerprint256;
  socket.destroy();
  return { protocol: String(socket.alpnProtocol), fingerprint };
}

/** Browsers keep HTTP/1.1 until the command. */
async function checkHttp2IsOptional(site: CompatibilityDeployment): Promise<void> {
  assert.equal((await connectAsBrowser(site)).protocol, 'http/1.1');
  await site.administer('apps', 'http2', 'on');
  assert.equal((await connectAsBrowser(site)).protocol, 'h2');
}

/** CI opens the data of the latest release, and of the oldest one that has an executable, which is quick to make. */
export function isOpenedInCi({ name }: Release): boolean {
  return name === '0.2' || name === readReleases().at(-1)?.name;
}

/** Declares the test for one release and one kind of store. */
export function testStoredData(release: Release, store: 'the embedded store' | 'etcd'): void {
  test(`a deployment of ${release.name} on ${store} runs unchanged`, async (t) => {
    const etcd = store === 'etcd' ? await startEtcd() : undefined;
    const site = await CompatibilityDeployment.create(
      await shippedReleaseCommand(release),
      release.format,
      etcd?.endpoint,
    );
    t.after(async () => {
      await site.close();
      await etcd?.dispose();
    });
    const names = readReleases().map(({ name }) => name);
    const [isSince06, isSince07, isSince08] = ['0.6', '0.7', '0.8'].map(
      (name) => names.indexOf(release.name) >= names.indexOf(name),
    );
    const { pin, token } = await populate(site, etcd === undefined);
    // JSON output does not depend on the store, so one of the two runs compares it.
    const comparesFields = etcd === undefined && SERVER_RELEASES.some(({ name }) => name === release.name);
    const releasedFields = comparesFields ? await jsonFields(site) : [];
    if (isSince06) await populateSince06(site);
    if (isSince07) await populateSince07(site);
    if (isSince08) await populateSince08(site);
    const beforeSince07 = isSince07 ? await visibleStateSince07(site) : [];
    const beforeSince06 = isSince06 ? await visibleStateSince06(site) : [];
    const before = await visibleState(site);
    await site.stop();
    const auditBefore = readFileSync(site.path('registry.audit'), 'utf8');

    site.program = xylemCommand();
    const isOpenEtcd = release.format === 1 && etcd !== undefined;
    await site.start('registry', isOpenEtcd ? ['--store-any-etcd-client-becomes-administrator'] : []);
    await site.start('root-proxy');
    await site.start('leaf-agent');
    assert.deepEqual(await visibleState(site), before);
    if (isSince07) assert.deepEqual(await visibleStateSince07(site), beforeSince07);
    if (isSince06) {
      assert.partialDeepStrictEqual(await visibleStateSince06(site), beforeSince06);
      const asJob = ['--identity-dir', site.path('job'), '--root', site.addresses.public];
      assert.equal(await site.xylem(['connect', 'web.berlin:80', ...asJob], 'delegated'), 'delegated');
    }

    if (release.format === 1) {
      // Certificates of 0.1 logins are not accepted, so users log in once more, with the same password and pin.
      assert.match((await site.tryXylem(['connect', 'web.berlin:80'])).err, /run: xylem login/);
      await site.xylem(site.login('alice', pin));
    }
    assert.equal(await site.xylem(['connect', 'web.berlin:80'], 'with the old login'), 'with the old login');
    assert.equal((await site.tryXylem(['connect', 'vault.berlin:80'])).status, DENIED);
    assert.equal((await site.tryXylem(site.login('carol', pin))).status, DENIED);
    await site.xylem(site.login('alice', pin));
    assert.equal(await site.xylem(['connect', 'web.berlin:80'], 'with a new login'), 'with a new login');

    const flags = ['--agent', 'stolen', '--identity-dir', site.path('stolen'), '--ops-listen', '127.0.0.1:0'];
    const since = performance.now();
    const stolen = site.spawn('leaf-agent', flags);
    const refusal = () => site.recorder.lines.find((line) => line.at > since && /revoked/.test(JSON.stringify(line)));
    await site.recorder.until('the refusal of the revoked agent', refusal, 60_000);
    assert.doesNotMatch(await site.xylem(['status']), /stolen.*(claimed|standby|active|spare)/);
    await stolen.stop(10_000);

    if (comparesFields) {
      const fields = new Set(await jsonFields(site));
      assert.deepEqual(
        [...releasedFields, ...SNAPSHOT_FIELDS].filter((field) => !fields.has(field) && !REMOVED_FIELDS.test(field)),
        [],
        'JSON fields were lost',
      );
    }
    if (release.format === 1) {
      // A token of 0.1 lacks the role that `xylem join` needs, so only the service itself accepts it.
      site.write('t1.token', token);
      const own = [
        '--leaf',
        'tokyo',
        '--agent',
        't1',
        '--identity-dir',
        site.path('t1'),
        '--ops-listen',
        '127.0.0.1:0',
      ];
      site.spawn('leaf-agent', [...own, '--identity-token-file', site.path('t1.token')]);
      await eventually(() => site.xylem(['status']), /t1/);
    } else await site.xylem(site.joinAgent('t1'), token);
    if (release.name === '0.6' && etcd !== undefined) await checkHttp2IsOptional(site);
    await site.stop();
    assert.ok(readFileSync(site.path('registry.audit'), 'utf8').startsWith(auditBefore));
    await site.xylem(['audit', 'verify', site.path('registry.audit')]);
  });
}
