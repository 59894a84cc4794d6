/** Tests the metrics, alert rules and dashboard in `deploy/` with a real Prometheus that scrapes real services. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { readHostPort } from '@xylem/net';
import { EVENT } from '@xylem/service';
import { etcdctl, programPath, raiseNoSpaceAlarm, startEtcd } from '@xylem/testkit';
import type { EtcdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { z } from 'zod';
import { EchoConnection, openConnect, ECHO_PORT, REPOSITORY, Rig } from '@xylem/harness';
import type { ProxyInstance, Service } from '@xylem/harness';
import { Prometheus } from '@xylem/e2e-kit/prometheus';

const POLLING = { retryErrors: true };
const OBSERVABILITY = join(REPOSITORY, 'deploy', 'observability');
const RULES = join(OBSERVABILITY, 'alerts', 'xylem.yml');
/** An address that has no route, so every dial to it fails. */
const UNROUTABLE_ADDRESS = '255.255.255.255:9';

/** This gauge was released with a `quantile` label, and queries depend on it. */
const KNOWN_LINT = 'process_event_loop_delay_seconds non-summary metrics should not have "quantile" label';

const dashboard = z.object({
  panels: z.array(z.object({ title: z.string(), targets: z.array(z.object({ expr: z.string() })) })),
});

let etcd: EtcdProcess;
let rig: Rig;
let p1: ProxyInstance;
let p2: ProxyInstance;
let registry: Service;
let tokyo: Service;
let prometheus: Prometheus;
let targets: readonly string[];

/** Records an agent as enrolled, so that its leaf cluster appears in the metrics even while no agent is connected. */
async function register(leaf: string): Promise<void> {
  const identity = `leaf/${leaf}/agent/a1`;
  const times = { issuedAtMs: Date.now(), notAfterMs: Date.now() + 3_600_000 };
  const record = { identity, generation: 1, key: '', previousKey: '', root: '', trust: 1, ...times };
  await etcdctl(etcd.endpoint, ['put', `/xylem/authority/v1/identities/${identity}`], JSON.stringify(record));
}

async function requestApp(): Promise<void> {
  const headers = { host: 'web-berlin.localhost', 'xylem-authorization': `Bearer ${rig.accessToken}` };
  const [response] = await once(get(`http://${p1.addresses.public}/healthz`, { headers }), 'response');
  await response.toArray();
  assert.equal(response.statusCode, 200);
}

before(async () => {
  etcd = await startEtcd();
  await Promise.all(['berlin', 'tokyo'].map(register));
  rig = await Rig.create({
    etcd: [etcd.endpoint],
    leaseTtlMs: 2_000,
    heartbeatIntervalMs: 500,
    descriptorLimits: { p2: '256:256' },
  });
  registry = await rig.startRegistry();
  [p1, p2] = await Promise.all([rig.startProxy('p1'), rig.startProxy('p2')]);
  const root = p1.addresses.public;
  const [started] = rig.recorder.events(EVENT.serviceStarted, 'registry');
  targets = [`127.0.0.1:${String(started?.fields['opsPort'])}`, p1.addresses.ops, p2.addresses.ops];
  // Remove the `for` durations so that alerts fire immediately.
  const rules = join(rig.directory, 'alerts.yml');
  writeFileSync(rules, readFileSync(RULES, 'utf8').replaceAll(/^ +for: .*\n/gm, ''));
  // Any web server will do as the app of the default policy.
  const nodes = [
    { name: 'echo', ports: [{ port: ECHO_PORT, address: rig.echoAddress }] },
    { name: 'web', ports: [{ port: 80, address: targets[0] }] },
  ];
  [prometheus, tokyo] = await Promise.all([
    Prometheus.start(rig, rules, { registry: targets.slice(0, 1), 'root-proxy': targets.slice(1) }),
    rig.startAgent('tokyo', 'a1', { root, echo: UNROUTABLE_ADDRESS }),
    rig.startAgent('berlin', 'a1', { root, config: { nodes } }),
  ]);
});

after(async () => {
  await rig.close();
  await etcd.dispose();
});

test('every dashboard panel has data, and no alert fires in a healthy deployment', async () => {
  const served = async () => (await prometheus.query('xylem_claims == 2')).length === 2;
  await eventually('both sites have two root proxies', served, POLLING);
  // rate() needs a sample from before the first dial.
  const scraped = async () => (await prometheus.query('xylem_dial_seconds_count')).length === 2;
  await eventually('both root proxies are scraped', scraped, POLLING);
  const echo = await EchoConnection.open(p1.addresses.public, `echo.berlin:${ECHO_PORT}`);
  await echo.exchange();
  await echo.end();
  const { panels } = dashboard.parse(JSON.parse(readFileSync(join(OBSERVABILITY, 'dashboards', 'xylem.json'), 'utf8')));
  assert.ok(panels.length > 0);
  for (const { title, targets: queries } of panels) {
    for (const { expr } of queries) {
      const query = expr.replaceAll('$__rate_interval', '1m');
      const hasData = async (): Promise<boolean> => {
        if (query.includes('xylem_app_')) await requestApp();
        const values = await prometheus.query(query);
        return values.length > 0 && !values.some(Number.isNaN);
      };
      await eventually(`${title}: ${query}`, hasData, POLLING);
    }
  }
  assert.deepEqual(await prometheus.alerts(), []);
});

test('promtool accepts the rules and the metrics', async () => {
  const promtool = programPath('promtool', 'prometheus');
  execFileSync(promtool, ['check', 'rules', RULES]);
  for (const target of targets) {
    const input = await (await fetch(`http://${target}/metrics`)).text();
    const { stdout, stderr } = spawnSync(promtool, ['check', 'metrics'], { input, encoding: 'utf8' });
    assert.deepEqual([...new Set(`${stdout}${stderr}`.trim().split('\n'))], [KNOWN_LINT], target);
  }
});

test('each alert fires when its condition occurs', async () => {
  const waitForAlert = (name: string, label: string, value: string | undefined): Promise<true> => {
    const poll = async (): Promise<boolean> => {
      const alerts = await prometheus.alerts();
      return alerts.some((alert) => alert['alertname'] === name && alert[label] === value);
    };
    return eventually(`${name} fires`, poll, POLLING);
  };
  await rig.credentials('p1', { kind: 'proxy', proxy: 'p1' }, 600_000);
  const dials = Array.from({ length: 8 }, () => openConnect(p1.addresses.public, `echo.tokyo:${ECHO_PORT}`));
  for (const { status } of await Promise.allSettled(dials)) assert.equal(status, 'rejected');
  await Promise.all([
    waitForAlert('XylemCertificateEnds', 'instance', p1.addresses.ops),
    waitForAlert('XylemDialsFail', 'severity', 'critical'),
  ]);
  // Connections that never finish a request hold the descriptors of p2.
  const idle = Array.from({ length: 220 }, () =>
    connect(readHostPort(p2.addresses.public)).on('error', () => undefined),
  );
  for (const socket of idle) socket.write('GET / HTTP/1.1\r\n');
  await waitForAlert('XylemFileDescriptorsLow', 'instance', p2.addresses.ops).finally(() =>
    idle.forEach((socket) => socket.destroy()),
  );
  tokyo.kill('SIGKILL');
  p2.service.kill('SIGKILL');
  await Promise.all([
    waitForAlert('XylemSiteWithoutAgent', 'leaf', 'tokyo'),
    waitForAlert('XylemRootProxyLost', 'severity', 'critical'),
  ]);
  const revocation = JSON.stringify({ identity: 'user/gone', beforeMs: Date.now(), reason: '' });
  await etcdctl(etcd.endpoint, ['put', '/xylem/authority/v1/revocations/user/gone'], revocation);
  const rollback = JSON.stringify({ isFromRootProxy: false, repeatsRevisions: false, detectedAtMs: Date.now() });
  await etcdctl(etcd.endpoint, ['put', '/xylem/authority/v1/rollback'], rollback);
  await waitForAlert('XylemStoreRolledBack', 'instance', targets[0]);
  await waitForAlert('XylemChangeUnconfirmed', 'proxy', 'p2');
  await raiseNoSpaceAlarm(etcd);
  await waitForAlert('XylemStoreUnwritable', 'cause', 'quota');
  etcd.stop();
  await waitForAlert('XylemStoreAway', 'instance', targets[0]);
  registry.kill('SIGKILL');
  await waitForAlert('XylemRegistryAway', 'instance', p1.addresses.ops);
});
