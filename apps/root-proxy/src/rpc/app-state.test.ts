import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { createAppStateFinder } from './app-state.ts';

const WIKI = { name: 'wiki', ports: [80, 81] };
const active = { leaf: 'home', agent: 'a1', state: 'claimed', nodes: [WIKI] };
const spare = { ...active, agent: 'a2', state: 'standby' };
const gateway = { ...active, networks: { entries: [{ pattern: '10.1.0.0/24', ports: ['80-81'] }] } };

// A failed check is written as agent/node:port.
for (const [name, expected, { tunnels, failed = '', node = 'wiki', port = 80, answered = true }] of [
  ['an offered app', true, { tunnels: [active] }],
  ['an app that failed its check', false, { tunnels: [active], failed: 'a1/wiki:80' }],
  ['an app beside a port that failed', true, { tunnels: [active], failed: 'a1/wiki:81' }],
  ['an app beside a node that failed', true, { tunnels: [active], failed: 'a1/db:80' }],
  ['an app that only the spare cannot reach', true, { tunnels: [active, spare], failed: 'a2/wiki:80' }],
  ['an app that only the spare can reach', false, { tunnels: [active, spare], failed: 'a1/wiki:80' }],
  ['an app on the spare', true, { tunnels: [{ ...active, nodes: [] }, spare] }],
  ['a dead app on the spare', false, { tunnels: [{ ...active, nodes: [] }, spare], failed: 'a2/wiki:80' }],
  ['an app on a closed node', false, { tunnels: [{ ...active, nodes: [{ ...WIKI, restriction: 'closed' }] }] }],
  ['an app in an offered network', true, { tunnels: [gateway], node: '10-1-0-5' }],
  ['an app outside the offered networks', false, { tunnels: [gateway], node: '10-2-0-5' }],
  ['an app outside the ports of its network', false, { tunnels: [gateway], node: '10-1-0-5', port: 82 }],
  ['an app of an offline site', false, { tunnels: [] }],
  ['an app that a silent root proxy may reach', undefined, { tunnels: [], answered: false }],
]) {
  test(`${name as string} is ${expected === undefined ? 'unknown' : expected ? 'online' : 'offline'}`, () => {
    const [failedAgent, failedNode, failedPort] = failed.split(/[/:]/);
    const find = createAppStateFinder([access.ProxyStatus.fromPartial({ answered, tunnels })], {
      listFailedAppChecks: (_leaf, agent) =>
        agent === failedAgent ? [{ node: failedNode, port: Number(failedPort), outcome: 'refused' }] : [],
    });
    assert.equal(find({ leaf: 'home', node, port }), expected);
  });
}
