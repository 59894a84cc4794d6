import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { checkMesh } from './mesh.ts';

/** Returns the component that is blamed when the root proxy has no registry session. */
function blamed(control: Partial<access.ControlPlane>): string | undefined {
  const findings = checkMesh(access.GetStatusResponse.fromPartial({ answeredBy: 'p1', control }), 0);
  return findings[0]?.what;
}

test('an outage is attributed by the reason code, whatever the text', () => {
  assert.equal(blamed({ reason: 'store-unavailable', detail: 'reworded' }), 'store');
  assert.equal(blamed({ reason: 'unreachable', detail: 'store-unavailable.example:7100: refused' }), 'registry');
});

test('two machines with one name fail the check even if they use different root proxies', () => {
  const failures = (...machines: readonly string[]): readonly string[] => {
    const proxies = machines.map((machine) => ({
      tunnels: [{ leaf: 'berlin', agent: 'a1', state: 'claimed', nodes: [{ name: 'web', machine }] }],
    }));
    const findings = checkMesh(access.GetStatusResponse.fromPartial({ registryConnected: true, proxies }), 0);
    return findings.filter(({ state }) => state === 'fail').map(({ what }) => what);
  };
  assert.deepEqual(failures('one', 'one'), []);
  assert.deepEqual(failures('one', 'two'), ['agent berlin/a1']);
});

test('a service certificate is reported in the last sixth of its lifetime, which leaves time for a notification', () => {
  const isReported = (minute: bigint): boolean => {
    const proxies = [{ notBeforeMs: 0n, notAfterMs: 3_600_000n }];
    const findings = checkMesh(access.GetStatusResponse.fromPartial({ clockMs: minute * 60_000n, proxies }));
    return findings.some(({ problem }) => problem === 'certificate-expiring');
  };
  assert.deepEqual([49n, 51n].map(isReported), [false, true]);
});

test('a tunnel that has outlived its certificate does not show that the agent failed to renew', () => {
  const proxies = [{ tunnels: [{ leaf: 'berlin', agent: 'a1', notAfterMs: 3_600_000n }] }];
  const findings = checkMesh(access.GetStatusResponse.fromPartial({ clockMs: 7_200_000n, proxies }));
  assert.deepEqual(
    findings.filter(({ what }) => what === 'certificate'),
    [],
  );
});
