/** Tests that the three services load the configuration keys of earlier releases. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadAgentConfig } from '@xylem/agent/config';
import { loadRegistryConfig } from '@xylem/registry/config';
import { readConfig } from '@xylem/root-proxy/config';
import type { ConfigInput, ConfigResult } from '@xylem/service';

function loader<Config>(load: (input: ConfigInput) => ConfigResult<Config>, common: string) {
  return (file: string, env: Record<string, string> = {}): ConfigResult<Config> =>
    load({ argv: ['--config', 'f.yaml'], env, readFile: () => `${common}\n${file}` });
}

const proxy = loader(readConfig, 'id: p1\nregistries: [r1]\npeer: { advertise: "p1:7201" }\nidentity: { dir: p1 }');
const registry = loader(loadRegistryConfig, 'id: r1');
const agent = loader(
  loadAgentConfig,
  'leaf: berlin\nagent: a1\nroot: "p1:7200"\nidentity: { dir: a1 }\nnodes: [{ name: web, ports: [{ port: 80, address: "web:80" }] }]',
);
const STORE = 'store: { kind: embedded, dataDir: /data }';

function loaded<Config>(outcome: ConfigResult<Config>): { config: Config; warned: readonly string[] } {
  assert.ok(outcome.kind === 'loaded', outcome.kind === 'loaded' ? '' : outcome.text);
  return { config: outcome.config, warned: (outcome.warnings ?? []).map((line) => line.split(' ')[0] ?? '') };
}

const IMPLIED = '0.0.0.0:7202 127.0.0.1:7280';

for (const [file, env, listeners] of [
  ['', {}, '[::]:7200'],
  ['access: { listen: "[::]:7300" }\nextraListen: ["[::]:7301"]', {}, '[::]:7200 [::]:7301 [::]:7300'],
  ['access: { listen: "[::]:7300" }\nextraListen: ["[::]:7300"]', {}, '[::]:7200 [::]:7300'],
  ['access: { listen: "[::]:7300" }', { XYLEM_ACCESS_LISTEN: '[::]:7301' }, '[::]:7200 [::]:7301'],
  ['tunnel: { advertise: "p1:7200" }', {}, `[::]:7200 ${IMPLIED}`],
  ['tunnel: { listen: "[::]:443" }\nfrontDoor: { listen: "[::]:3128" }', {}, '[::]:443 0.0.0.0:7202 [::]:3128'],
  ['listen: "[::]:1"', { XYLEM_TUNNEL_LISTEN: '[::]:2' }, `[::]:2 ${IMPLIED}`],
  ['tunnel: { listen: "[::]:1" }', { XYLEM_LISTEN: '[::]:2' }, `[::]:2 ${IMPLIED}`],
  ['listen: "[::]:1"\ntunnel: { listen: "[::]:2" }', {}, `[::]:1 ${IMPLIED}`],
] as const)
  test(`a root proxy with ${JSON.stringify([file, env])} listens on ${listeners}`, () => {
    const { listen, extraListen } = loaded(proxy(file, env)).config;
    assert.equal([listen, ...extraListen].join(' '), listeners);
  });

test('keys without effect load with a warning, and the key that xylem server wrote loads without one', () => {
  assert.deepEqual(loaded(agent('steering: off')).warned, ['steering']);
  const file = 'access: { listen: "[::]:1" }\nfrontDoor: { anonymous: never }\nclaimsPerProxy: 2\ngeneration: 1';
  assert.deepEqual(loaded(proxy(file)).warned, ['frontDoor.anonymous', 'claimsPerProxy', 'generation']);
  const joined = `${STORE}\nidentity: { dir: /id, tokenFile: /t, enrol: ["r1:7101"] }\ngrants: { offlineMs: 0 }`;
  assert.equal(loaded(registry(joined)).warned.length, 4);
});

test('grants.requireSigned and authority.dir take effect', () => {
  const { config } = loaded(registry(`${STORE}\ngrants: { requireSigned: true }\nauthority: { dir: /ca }`));
  assert.deepEqual([config.grants?.requireSigned, config.authority.dir], [true, '/ca']);
});

for (const [load, file, error] of [
  [proxy, 'frontDoor: { anonymous: loopback }', /frontDoor\.anonymous .*xylem users add/],
  [registry, `${STORE}\ngrants: { offlineMs: 900000 }`, /grants\.offlineMs .*remove the key/],
  [registry, 'store: { kind: embedded, dataDir: /data, listen: "[::]:2379" }', /store\.listen .*use etcd/],
] as const)
  test(`${JSON.stringify(file)} is refused with the upgrade step`, () => {
    const outcome = load(file);
    assert.ok(outcome.kind === 'invalid');
    assert.match(outcome.text, error);
  });

test('--help omits old keys', () => {
  for (const load of [readConfig, loadRegistryConfig, loadAgentConfig]) {
    const help = load({ argv: ['--help'], env: {} });
    assert.ok(help.kind === 'shown');
    assert.doesNotMatch(help.text, /--(?:tunnel-listen|access-listen|steering|grants-|authority-dir)/);
  }
});
