import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { listCheckedUpstreams } from '../rules/apps.ts';
import type { Policy } from '../rules/types.ts';
import { decodeAppsWithOptions, encodeAppsWithOptions } from './apps.ts';
import { distribute } from '../testing/rules.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from './distribution.ts';
import { formatPolicyProblem, readNewPolicy } from './read-policy.ts';

function parse(text: string): Policy {
  const result = readNewPolicy(text);
  assert.ok(result.ok, result.ok ? '' : result.problems.map(formatPolicyProblem).join('\n'));
  return result.policy;
}

const POLICY = `apps:
  old.example: wiki.berlin:3000
  url.example: http://wiki.berlin/
  pve.example: https://PVE.berlin:8006
  all.example:
    upstream: https://pve.berlin
    pin: ${'AB:'.repeat(31)}AB
    hostHeader: localhost:8006
    requestHeaders: { X-Team: ops }
    corsOrigins: https://UI.example:443
`;

describe('apps in a policy', () => {
  it('send a title and signInTtl in a form with which an older root proxy still serves the app', () => {
    const policy = parse('apps: { a.example: { upstream: "wiki.berlin:80", title: Fotos für alle, signInTtl: 2w } }');
    const { apps, appExtras } = decodeDistributedPolicy(encodeDistributedPolicy(policy));
    assert.deepEqual([...apps], [['a.example', { node: 'wiki', leaf: 'berlin', port: 80 }]]);
    assert.deepEqual([...appExtras], [['a.example', { title: 'Fotos für alle', signInTtlMs: 1_209_600_000 }]]);
    assert.equal(encodeAppsWithOptions(policy.apps), '');
  });

  it('tell agents the name with which to check an HTTPS upstream', () => {
    const checkedUpstreams = listCheckedUpstreams(parse(POLICY), 'berlin');
    const received = decodeDistributedPolicy(encodeDistributedPolicy({ ...parse('rules: []'), checkedUpstreams }));
    assert.deepEqual(
      received.checkedUpstreams.map(({ port, serverName }) => `${port} ${serverName}`),
      ['3000 undefined', '80 undefined', '8006 pve.example', '443 localhost'],
    );
  });

  it('refuse a title or signInTtl that cannot be used', () => {
    const titles = ['" "', '"a\\nb"', '"a\\u202eb"', 'x'.repeat(61)].map((text) => `title: ${text}`);
    for (const entry of [...titles, ...['31d', '0', '30', 'long'].map((text) => `signInTtl: ${text}`)]) {
      const { problems = [] } = readNewPolicy(`apps: { a.example: { upstream: "wiki.berlin:80", ${entry} } }`);
      assert.match(problems.map(formatPolicyProblem).join(), /invalid (?:title|signInTtl) .*; write/, entry);
    }
  });

  it('may be written as a target, a URL or a mapping', () => {
    const pve = { node: 'pve', leaf: 'berlin' };
    const options = {
      trust: { kind: 'pin', fingerprints: [`sha256:${'ab'.repeat(32)}`] },
      hostHeader: 'localhost:8006',
      requestHeaders: { 'X-Team': 'ops' },
      corsOrigins: ['https://ui.example'],
    };
    assert.deepEqual(Object.fromEntries(parse(POLICY).apps ?? []), {
      'old.example': { node: 'wiki', leaf: 'berlin', port: 3000 },
      'url.example': { node: 'wiki', leaf: 'berlin', port: 80 },
      'pve.example': { ...pve, port: 8006, options: { trust: { kind: 'first-use' } } },
      'all.example': { ...pve, port: 443, options },
    });
  });

  it('with options are sent apart from the rest of the policy', () => {
    const policy = parse(POLICY);
    assert.deepEqual([...(distribute(policy).apps?.keys() ?? [])], ['old.example', 'url.example']);
    const { apps } = decodeAppsWithOptions(encodeAppsWithOptions(policy.apps));
    assert.deepEqual([...apps], [...(policy.apps ?? [])].slice(2));
  });

  it('keep the options for programs out of what an older root proxy must understand', () => {
    const policy = parse('apps:\n  a.example: { upstream: "a.berlin:80", webdav: true, missingKeyStatus: 400 }\n');
    assert.equal(encodeAppsWithOptions(policy.apps), '');
  });

  it('with an option from a later release are not served', () => {
    const text = JSON.stringify([['a.example', { upstream: 'a.berlin:80', later: 'x' }]]);
    assert.deepEqual(decodeAppsWithOptions(text), { apps: new Map(), unreadable: ['a.example'] });
  });

  const https = 'upstream: "https://a.berlin"';
  for (const [app, message] of [
    ['https://a.berlin/path', /URL without a path/],
    ['ftp://a.berlin:21', /http:\/\/ or https:\/\//],
    [`{ ${https}, cookieDomain: com }`, /invalid cookieDomain/],
    [`{ ${https}, embedOrigins: 'https://*.example' }`, /invalid entry in embedOrigins/],
    ['{ hostHeader: a }', /"upstream" is missing/],
    [`{ ${https}, insecure: true }`, /unknown key "insecure"; valid keys are upstream, ca, pin/],
    ['{ upstream: "a.berlin:80", ca: system }', /need HTTPS/],
    [`{ ${https}, ca: system, pin: ${'a'.repeat(64)} }`, /both ca and pin/],
    [`{ ${https}, ca: /etc/ca.pem }`, /invalid ca/],
    [`{ ${https}, pin: abc }`, /invalid pin "abc"/],
    [`{ ${https}, hostHeader: "a\\r\\nb: c" }`, /invalid hostHeader/],
    [`{ ${https}, requestHeaders: { A: "b\\r\\nc: d" } }`, /invalid value for the header A/],
    [`{ ${https}, requestHeaders: { Host: b } }`, /use hostHeader/],
    [`{ ${https}, responseHeaders: { Content-Length: 1 } }`, /cannot be set/],
    [`{ ${https}, corsOrigins: ["*"] }`, /invalid CORS origin/],
    [`{ ${https}, corsOrigins: "moz-extension://*" }`, /invalid CORS origin/],
    [`{ ${https}, corsOrigins: "file://a" }`, /invalid CORS origin/],
    [`{ ${https}, corsOrigins: "null" }`, /invalid CORS origin/],
    [`{ ${https}, embedOrigins: "capacitor://localhost" }`, /invalid entry in embedOrigins/],
    [`{ ${https}, missingKeyStatus: 200 }`, /400.*401/],
  ] as const) {
    it(`rejects ${app}`, () => {
      const result = readNewPolicy(`apps:\n  a.example: ${app}\n`);
      assert.match(result.ok ? '' : result.problems.map(formatPolicyProblem).join('\n'), message);
    });
  }
});
