import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toSample } from './route-probe.ts';
import type { ProbeReadings } from './route-probe.ts';

const via = ['p1', 'p2', 'a1'];
const [RELAY, AGENT] = [
  { proxy: 'p2', roundTripMs: 20 },
  { proxy: '', roundTripMs: 30 },
];
const COMPLETE: ProbeReadings = {
  entry: 'p1',
  entryMs: 10,
  grant: { via, legs: { entries: [RELAY, AGENT] } },
  sealedMs: 61,
  servesProbes: true,
  dialMs: 106,
  nodeMs: 40,
};
const OLD_AGENT = { servesProbes: false, nodeMs: undefined };
const CASES: Readonly<Record<string, readonly [object, string]>> = {
  'every hop measures its leg': [{}, 'p1 10; p2 20; b/a1 30; web.b 40'],
  'the first root proxy is older': [{ grant: { via } }, 'p1 10; p2 b/a1 51 old-proxy; web.b 40'],
  'the second root proxy is older': [
    { grant: { via, legs: { entries: [RELAY] } } },
    'p1 10; p2 20; b/a1 31 old-proxy; web.b 40',
  ],
  'an older agent connects': [OLD_AGENT, 'p1 10; p2 20; b/a1 30; web.b 45 old-agent'],
  'an older agent is not asked': [
    { ...OLD_AGENT, dialMs: undefined },
    'p1 10; p2 20; b/a1 30; web.b would-open-session',
  ],
  'the agent makes no handshake': [{ nodeMs: undefined }, 'p1 10; p2 20; b/a1 30; web.b no-handshake'],
  'a ping is lost': [{ grant: { via }, entryMs: undefined }, 'p1 no-answer; p2 b/a1 no-answer; web.b 40'],
  'a name is invalid': [
    { grant: { via, legs: { entries: [{ ...RELAY, proxy: '\u001b[J' }, AGENT] } } },
    'p1 10; p2 b/a1 51 old-proxy; web.b 40',
  ],
};

for (const [name, [changes, expected]] of Object.entries(CASES))
  test(`the legs of a probe if ${name}`, () => {
    const { legs } = toSample({ ...COMPLETE, ...changes }, { leaf: 'b', node: 'web', port: 80 });
    const described = legs.map(({ through, to, roundTripMs, caveat }) =>
      [...[...through, to].map((hop) => hop.name), roundTripMs, caveat].filter((part) => part !== undefined).join(' '),
    );
    assert.equal(described.join('; '), expected);
  });
