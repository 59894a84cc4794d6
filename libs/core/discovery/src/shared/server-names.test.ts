import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ProxyId } from '@xylem/base';
import { routeByServerName } from './server-names.ts';
import type { Destination } from './server-names.ts';

const OWN = 'p1' as ProxyId;
/** One of the members uses a reserved name. */
const MEMBERS: ReadonlySet<string> = new Set(['p1', 'p2', 'registry']);

function of(name: string | undefined): Destination {
  return routeByServerName(name, OWN, 'xylem.internal', (proxy) => MEMBERS.has(proxy));
}

test('routes to the named member, and otherwise locally', () => {
  assert.deepEqual(of('p2.xylem.internal'), { kind: 'proxy', proxy: 'p2' });
  const others = ['p1.xylem.internal', 'xylem.internal', 'p9.xylem.internal', 'p2.other', 'registry.xylem.internal'];
  for (const name of [...others, undefined]) assert.deepEqual(of(name), { kind: 'here' }, name);
});

test('routes only the enrolment name to a registry', () => {
  for (const name of ['enrol.xylem.internal', 'ENROL.xylem.internal.']) {
    assert.deepEqual(of(name), { kind: 'enrolment' });
  }
  for (const name of ['join.xylem.internal', 'x.enrol.xylem.internal', 'enrol.other']) {
    assert.deepEqual(of(name), { kind: 'here' }, name);
  }
});
