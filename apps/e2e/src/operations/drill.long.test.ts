/** Runs the commands of "Test a backup" in docs/operate/backup-and-restore.md, beside the running original. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { Machine, setConfigKeys } from '@xylem/e2e-kit/machine';
import { REPOSITORY } from '@xylem/harness';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { fetchThrough } from '../openid/relying-party.ts';

const page = readFileSync(join(REPOSITORY, 'docs/operate/backup-and-restore.md'), 'utf8');
const [restore, listUsers, getPolicy] = [.../## Test a backup.*?\n## /s.exec(page)[0].matchAll(/^xylem (.*)/gm)].map(
  ([, command]) => command.split(' '),
);

async function listOpenIdKeys(address: string): Promise<string[]> {
  const response = await fetchThrough(address, `https://${address}/openid/keys`);
  return (await response.json()).keys.map(({ n }) => n);
}

test('a drill shows what a backup holds, and cannot affect the original', async (t) => {
  let contacts = 0;
  const outside = createServer((socket) => ((contacts += 1), socket.destroy())).listen(0, '127.0.0.1');
  t.after(() => outside.close());
  await once(outside, 'listening');
  const url = `http://127.0.0.1:${outside.address().port}`;
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  const [original, copy] = [dir, 'xylem-drill'].map((each) => ['--admin-dir', join(each, 'admin')]);
  const password = ['--password-file', join(machine.home, 'password')];
  const root = /reachable at ([\d.:]+)/.exec((await machine.server(dir)).text())[1];
  assert.match(await machine.run(['users', 'add', 'bob', ...password, ...original]), /^0 /);
  await machine.agent(dir, 'web');
  // The backup has the node only once the root proxy has reported it to the registry.
  await eventually(
    () => machine.run(['machines', 'ls', '--json', ...original]),
    new RegExp(`\\b${machine.nodePort}\\b`),
    LONG_WAIT,
  );
  for (const words of [`add wiki.localhost web.berlin:${machine.nodePort}`, 'openid add wiki.localhost --redirect /cb'])
    assert.match(await machine.run(['apps', ...words.split(' '), ...original]), /^0 /);
  const originalKeys = await listOpenIdKeys(root);
  const addReceiver = (admin: string[]) =>
    machine.run(['notifications', 'add', 'pager', '--only', 'requests', ...admin], { input: url });
  await addReceiver(original);
  // The running original does not read these settings, but its backup contains them.
  const shared = { storage: { bucket: 'logs', endpoint: url }, telemetry: { otlpEndpoint: url } };
  setConfigKeys(join(dir, 'root-proxy.yaml'), shared);
  setConfigKeys(join(dir, 'registry.yaml'), {
    ...shared,
    acme: { contact: 'ops@example.com', directory: url.replace('http', 'https') },
    oidc: { issuer: url, clientId: 'xylem' },
  });
  const [file, passphrase] = [restore.at(-1), ['--passphrase-file', password[1]]];
  assert.match(await machine.run(['backup', file, ...passphrase, ...original]), /^0 /);
  contacts = 0;

  const wrapper = ['env', `OTEL_EXPORTER_OTLP_ENDPOINT=${url}`];
  const first = machine.start([...restore, ...passphrase], { wrapper });
  const banner = await first.until(/to end the drill/);
  assert.match(banner, /does not test these settings of the backup: acme, oidc, storage, telemetry/);
  assert.match(await machine.run(listUsers), /^0 .*alice.*bob/s);
  assert.match(await machine.run(getPolicy), /^0 .*first-user/s);
  const login = /xylem (login --profile drill .*)/.exec(banner)[1].replace('NAME', 'alice').split(' ');
  assert.match(await machine.run([...login, ...password]), /^0 /);
  for (const profile of ['default', 'drill']) assert.match(await machine.run(['ls', '--profile', profile]), /web/);
  // The first use of a short name binds it to a profile, so each check uses the name anew.
  const binding = join(machine.home, '.config/xylem/ssh-client/short-names/web.berlin');
  const assertOriginalHasNode = async () => {
    assert.doesNotMatch(await machine.run(['ssh-prepare', '--installed', 'alice@web.berlin:22']), /2 profiles/);
    assert.equal(readFileSync(binding, 'utf8'), 'default\n');
    rmSync(binding);
  };
  await assertOriginalHasNode();
  await first.stop();
  await assertOriginalHasNode();
  const removeBob = () => machine.run(['--profile', 'drill', 'users', 'rm', 'bob', '--yes']);
  assert.match(await removeBob(), /^69 /);

  const second = machine.start(['server', '--dir', 'xylem-drill'], { wrapper });
  const address = /the drill is running at (\S+),/.exec(await second.until(/to end the drill/))[1];
  assert.match(await removeBob(), /^0 /);
  assert.match(await machine.run(['users', 'ls', ...original]), /bob/);
  assert.match(await machine.run(['ls', '--profile', 'drill', '--root', root]), /^69 /);
  assert.match(await machine.run(['ls', '--profile', 'default', '--root', address]), /^69 /);
  assert.match(await addReceiver(copy), /a drill sends no notifications/);
  await t.test('A286: the drill signs ID tokens with a key of its own', async () => {
    assert.equal(new Set([...originalKeys, ...(await listOpenIdKeys(address))]).size, 2);
  });
  await second.stop();
  assert.equal(contacts, 0);

  assert.match(await machine.run([...restore, '--force', '--dir', dir]), /^2 .*holds no drill/);
  const real = ['restore', '--force', '--dir', 'xylem-drill', file, ...passphrase];
  assert.match(await machine.run(real), /^2 .*holds a drill/);
});
