import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isServedHere } from './served-here.ts';

const APP = { leaf: 'home', node: 'nas', port: 80 };

for (const [name, target, state, silentMs, expected, reason] of [
  ['an agent offers it', APP, {}, 0, true],
  ['the registries have been away for 15 minutes', APP, {}, 900_000, true],
  ['the registries have been away for longer', APP, {}, 900_001, false],
  ['the server has refused this site proxy', APP, {}, 1, false, 'denied'],
  ['it is at another site', { ...APP, leaf: 'office' }, {}, 0, false],
  ['it is on a node of an agent without a tunnel', { ...APP, node: 'printer' }, {}, 0, false],
  ['the agent does not offer its port', { ...APP, port: 81 }, {}, 0, false],
  ['the agent is stopping', APP, { isDraining: true }, 0, false],
  ['the agent does not respond', APP, { isUnresponsive: true }, 0, false],
] as const) {
  test(`an app is ${expected ? 'served here' : 'left to the server'} if ${name}`, () => {
    const tunnels = new Map([['home', new Set([{ hello: { nodes: [{ name: 'nas', ports: [80] }] }, ...state }])]]);
    assert.equal(isServedHere(target, tunnels, { silence: () => ({ silentMs, reason }) }), expected);
  });
}
