import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ServiceRoster } from './roster.ts';

const PROXY = {
  identity: 'proxy/p2',
  generation: 1,
  key: '',
  previousKey: '',
  root: '',
  trust: 1,
  issuedAtMs: 0,
  notAfterMs: 1,
};

for (const [
  name,
  { beatMs, hasHeartbeat = true, isStoreDown, proxy, isReplica, storage, kind = 'etcd' },
  warning,
  stoppedByMs,
] of [
  ['a registry with a recent heartbeat', { beatMs: 20_000 }, /^$/],
  ['a silent registry', { beatMs: 1_000 }, /^registry r2 is not running, so .* rm registry\/r2$/, 31_000],
  [
    'a registry of release 0.8',
    { beatMs: 1_000, hasHeartbeat: false },
    /^(?!.* rm ).*0\.8 are running: r2; .*xylem audit/,
  ],
  [
    'a registry that was restored into the embedded store',
    { beatMs: 1_000, kind: 'embedded' },
    /rm registry\/r2$/,
    31_000,
  ],
  ['a silent registry while the store fails', { beatMs: 1_000, isStoreDown: true }, /^$/],
  ['a stopped root proxy', { beatMs: 20_000, proxy: PROXY }, /^root proxy p2 is stopped, so .* rm proxy\/p2$/],
  ['a stopped root proxy with a bucket', { beatMs: 20_000, proxy: PROXY, storage: {} }, /^$/],
  ['a stopped replica', { beatMs: 20_000, proxy: PROXY, isReplica: true }, /^$/],
  ['a revoked root proxy', { beatMs: 20_000, proxy: { ...PROXY, revoked: { atMs: 1, reason: '', by: '' } } }, /^$/],
])
  test(name, async (t) => {
    t.mock.timers.enable({ apis: ['Date', 'setInterval'], now: 0 });
    const other = { id: 'r2', address: '127.0.0.1:1', ...(hasHeartbeat && { hasHeartbeat }) };
    const under = (prefix) =>
      [prefix.includes('registries') ? other : (proxy ?? [])].flat().map((each) => JSON.stringify(each));
    const roster = new ServiceRoster({
      settings: {
        id: 'r1',
        listen: { host: '127.0.0.1', port: 1 },
        enrol: { advertise: '127.0.0.1:1' },
        store: { kind },
        storage,
      },
      store: {
        mirror: { get: (key) => (key.endsWith('/replicas/p2') && !isReplica ? undefined : ''), under },
        commit: () => (isStoreDown && Date.now() > 0 ? Promise.reject(new Error('down')) : Promise.resolve(true)),
        list: async () => [{ record: { id: 'r2', atMs: beatMs } }],
      },
      replica: { listRunning: () => [], rollbackError: '' },
      confirmations: { listLost: () => [] },
    });
    t.after(() => roster.close());
    await roster.join(1);
    assert.deepEqual(roster.listWarnings(), []);
    t.mock.timers.tick(35_000);
    await new Promise(setImmediate);
    assert.match(
      roster
        .listWarnings()
        .map(({ detail }) => detail)
        .join(),
      warning,
    );
    assert.equal(roster.listOtherRegistries()[0].stoppedByMs, stoppedByMs);
  });
