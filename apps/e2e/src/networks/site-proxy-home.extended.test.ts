/**
 * What a home does to its site proxy: a wildcard record in local DNS, power cuts, new addresses and Docker. The file runs
 * itself again in a network namespace, which holds the server and the public DNS.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { NatSite, Rig, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { requirePackages } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { findObstacle } from '../lifecycle-model/isolation.ts';
import { IS_IN_NAMESPACE, runInNamespace } from './in-namespace.ts';

const SERVER = 'xylem.home.test';
const [ATTIC, ATTIC_LATER, SERVER_LATER, PUBLIC_DNS] = ['10.0.0.2', '10.1.0.2', '192.0.2.2', '192.0.2.53'];
const SHELL = ['sh', '-ec', 'PATH="$PATH:/usr/sbin:/sbin"; eval "$0"'];
const DNSMASQ = 'exec dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces';
/** `test. NS ns.test.` */
const TOP_LEVEL = `--dns-rr=test,2,${Buffer.from('\x02ns\x04test\0').toString('hex')} --host-record=ns.test,${PUBLIC_DNS}`;

if (IS_IN_NAMESPACE) testInside();
else
  test('a site proxy and its agent cope with a home', { skip: findObstacle() }, async (t) => {
    await requirePackages('nftables', 'iproute2', 'dnsmasq-base');
    await runInNamespace(t, import.meta.filename);
  });

function testInside() {
  const running = {};
  let rig, home, deployment;
  const shell = (script, [program, ...args] = SHELL) => promisify(execFile)(program, [...args, script]);
  const atHome = (script) => shell(script, [...home.launcher, ...SHELL]);
  const directoryOf = (name) => join(deployment.directory, `${name}.d`);

  /** Returns a function that waits for an event after this moment. */
  function expectEvent(event, source, matches = () => true) {
    const earlier = deployment.recorder.events(event, source).length;
    const find = () =>
      deployment.recorder
        .events(event, source)
        .slice(earlier)
        .find(({ fields }) => matches(fields));
    const describe = () => readFileSync(join(deployment.directory, `${source}.log`), 'utf8').slice(-3_000);
    return () => eventually(`${event} at ${source}`, find, { ...LONG_WAIT, describe });
  }

  async function startDns(name, launcher, flags) {
    const [program, ...args] = [...launcher, ...SHELL];
    running[name] = rig.run(name, program, [...args, `${DNSMASQ} ${flags}`]);
    await eventually(() => shell('ss -Hlun sport = :53', [program, ...args]).then(({ stdout }) => stdout !== ''));
  }
  const startPublicDns = (address) =>
    startDns('public-dns', [], `--listen-address=${PUBLIC_DNS} --local=/test/ --host-record=${SERVER},${address}`);
  const startLocalDns = () =>
    startDns(
      'local-dns',
      home.launcher,
      `--listen-address=127.0.0.1 --address=/home.test/${ATTIC} --local=/home.test/ --local=/test/ ${TOP_LEVEL}`,
    );

  async function kill(...names) {
    for (const name of names) running[name].kill('SIGKILL');
    await Promise.all(names.map((name) => running[name].exited));
  }

  function restart(name) {
    deployment.restart(name);
    running[name] = deployment.services.at(-1);
  }

  async function xylemAtHome(words, input) {
    deployment.program = [...home.launcher, ...xylemCommand()];
    return deployment.xylem(words, input).finally(() => (deployment.program = xylemCommand()));
  }
  const joinAtHome = (name, token, ...flags) =>
    xylemAtHome(['join', '--name', name, '--dir', directoryOf(name), '--no-start', ...flags], token);
  const doctor = async () => (await xylemAtHome(['doctor', '--dir', directoryOf('attic')])).out;

  function start(name, service) {
    const file = join(deployment.directory, `${name}.yaml`);
    writeFileSync(file, readFileSync(join(directoryOf(name), `${service}.yaml`)));
    setConfigKeys(file, { log: { level: 'info' } });
    deployment.program = [...home.launcher, ...xylemCommand()];
    running[name] = deployment.startFromFile(name, service);
    deployment.program = xylemCommand();
  }

  before(async () => {
    const addresses = [NatSite.ROOT_HOST, SERVER_LATER, PUBLIC_DNS].map((each) => `ip address add ${each}/32 dev lo`);
    await shell(`ip link set lo up; ${addresses.join('; ')}`);
    rig = await Rig.create();
    writeFileSync(join(rig.directory, 'resolv.conf'), 'nameserver 127.0.0.1\n');
    await shell(`mount --bind ${join(rig.directory, 'resolv.conf')} /etc/resolv.conf`);
    home = await NatSite.create(rig, 'home', 3_600);
    await atHome('ip link add docker0 type veth peer name veth0; ip address add 172.17.0.1/16 dev docker0');
    await atHome('ip link set docker0 up; ip link set veth0 up');
    const registry = { keys: { root: `${SERVER}:7200` }, env: {} };
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, registry });
    await deployment.startRegistry();
    await deployment.startProxy('p1', '0.0.0.0:7200');
    await startLocalDns();
  });
  after(() => Promise.all([deployment?.close(), rig?.close()]));

  test('a site proxy joins under a wildcard record, and doctor warns that it has no agent', async () => {
    const token = await deployment.token('--role', 'proxy', '--site', 'home');
    assert.match(
      (await joinAtHome('attic', token)).err,
      /local DNS sends xylem\.home\.test to this site proxy.*exempt/,
    );
    await startPublicDns(NatSite.ROOT_HOST);
    const joined = await joinAtHome('attic', token);
    assert.equal(joined.status, 0, joined.err);
    const registered = expectEvent(EVENT.registryConnected, 'attic');
    start('attic', 'root-proxy');
    await registered();
    assert.match(await doctor(), /warn +site proxy\W+no agent uses it/);
  });

  test('an agent that joins through the site proxy does not depend on it', async () => {
    const joined = await joinAtHome('nas', await deployment.token('--site', 'home'), '--node', 'nas=127.0.0.1:7007');
    assert.equal(joined.status, 0, joined.err);
    const used = expectEvent(EVENT.siteProxyConnected, 'nas');
    start('nas', 'leaf-agent');
    await used();
    await eventually(doctor, /ok +site proxy\W+an agent of its site uses it/);
    await kill('nas', 'attic');
    const connected = expectEvent(EVENT.claimGranted, 'nas');
    restart('nas');
    await connected();
  });

  test('after a power cut, both return before any DNS server does', async () => {
    await kill('nas', 'local-dns', 'public-dns');
    const used = expectEvent(EVENT.siteProxyConnected, 'nas');
    for (const name of ['nas', 'attic']) restart(name);
    await used();
    await startLocalDns();
  });

  test('both restart under the wildcard record, although public DNS cannot be asked', async () => {
    await kill('nas', 'attic');
    const used = expectEvent(EVENT.siteProxyConnected, 'nas');
    for (const name of ['nas', 'attic']) restart(name);
    await used();
  });

  test("the agent follows the site proxy to a new address, which is not that of Docker's bridge", async () => {
    const used = expectEvent(EVENT.siteProxyConnected, 'nas', ({ address }) => address === `${ATTIC_LATER}:7200`);
    await atHome(`ip address flush dev uplink; ip link add wifi type veth peer name ap netns ${process.pid}`);
    await shell('ip address add 10.1.0.1/24 dev ap; ip link set ap up');
    await atHome(`ip address add ${ATTIC_LATER}/24 dev wifi; ip link set wifi up; ip route add default via 10.1.0.1`);
    await used();
  });

  test("both follow the server to a new IP address, although the wildcard record hides the server's name", async () => {
    await startPublicDns(SERVER_LATER);
    await atHome(`ip route add blackhole ${NatSite.ROOT_HOST}`);
    const hasMoved = (name) => readFileSync(join(directoryOf(name), 'server-ips.json'), 'utf8').includes(SERVER_LATER);
    await eventually(() => hasMoved('attic') && hasMoved('nas'), LONG_WAIT);
  });
}
