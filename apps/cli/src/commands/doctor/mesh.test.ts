import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import type { Finding } from '@xylem/client/terminal/finding';
import { diagnoseMesh } from './mesh.ts';

/** Returns the component that is blamed when the root proxy has no registry session. */
function blamed(control: Partial<access.ControlPlane>): string | undefined {
  const findings: Finding[] = [];
  diagnoseMesh(access.GetStatusResponse.fromPartial({ answeredBy: 'p1', control }), 0, (each) => findings.push(each));
  return findings[0]?.what;
}

test('an outage is attributed by the reason code, whatever the text', () => {
  assert.equal(blamed({ reason: 'store-unavailable', detail: 'reworded' }), 'store');
  assert.equal(blamed({ reason: 'unreachable', detail: 'store-unavailable.example:7100: refused' }), 'registry');
});

test('an outage that an older root proxy reports is attributed by its text', () => {
  assert.equal(blamed({ detail: '10.0.0.1:7100: store-unavailable: no response' }), 'store');
  assert.equal(blamed({ detail: '10.0.0.1:7100: connection refused' }), 'registry');
});
