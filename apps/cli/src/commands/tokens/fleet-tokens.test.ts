import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fleetTokenRequest } from './fleet-tokens.ts';
import type { FleetTokenFlags } from './fleet-tokens.ts';

const BASE = { role: 'agent', ttl: '90d' };

test('--uses selects a fleet token with one site per device', () => {
  assert.equal(fleetTokenRequest({ ...BASE, leaf: 'berlin' }), undefined);
  const request = fleetTokenRequest({ ...BASE, uses: '500', ephemeral: true });
  assert.deepEqual(
    [request?.leaf, request?.shared, request?.maxUses, request?.ttlSeconds, request?.ephemeralSeconds],
    ['device-{hostname}', false, 500, 90 * 86_400, 600],
  );
});

test('fleet token options are never silently ignored', () => {
  const cases: readonly (readonly [Partial<FleetTokenFlags>, RegExp])[] = [
    [{ leaf: 'berlin', requireApproval: true }, /add --uses/],
    [{ leaf: 'berlin', ephemeral: '5m' }, /add --uses/],
    [{ leaf: 'kiosk-{hostname}' }, /add --uses/],
    [{ uses: '0' }, /invalid --uses "0"/],
    [{ uses: '1e3' }, /invalid --uses "1e3"/],
    [{ uses: '5', role: 'proxy' }, /only to agent tokens/],
    [{ uses: '5', name: 'a1' }, /omit --name/],
    [{ uses: '5', shared: true }, /--shared requires a site/],
    [{ uses: '5', ephemeral: 'soon' }, /invalid --ephemeral "soon"/],
  ];
  for (const [flags, message] of cases) assert.throws(() => fleetTokenRequest({ ...BASE, ...flags }), message);
});
