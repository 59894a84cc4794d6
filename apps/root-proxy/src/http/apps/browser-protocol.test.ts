import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  asksForConnectionLogin,
  chooseMove,
  chooseMoveToSiteProxy,
  chooseProtocol,
  needsHttp1,
  readHttp2Setting,
} from './browser-protocol.ts';

const [OFF, ON] = [{ deployment: 'http1' }, { deployment: 'http2' }];
const SAFARI = { 'user-agent': 'Mozilla/5.0 AppleWebKit/605.1.15 Version/14.1 Safari/605.1.15' };
const CHROME = { 'user-agent': 'Mozilla/5.0 AppleWebKit/537.36 Chrome/140.0.0.0 Safari/537.36' };
const PAGE = { ...CHROME, 'sec-fetch-site': 'none', 'sec-fetch-dest': 'document', cookie: '__Host-xylem=a' };
const [OWN, OTHER] = ['same-origin', 'same-site'].map((site) => ({ ...CHROME, 'sec-fetch-site': site }));

test('a host gets only its own setting, and no setting means HTTP/1.1', () => {
  for (const [setting, deployment, host] of [
    [undefined, 'http1', undefined],
    [{ isEnabled: true, hosts: [{ host: 'b', isEnabled: false }] }, 'http2', undefined],
    [{ isEnabled: true, hosts: [{ host: 'a', isEnabled: false }] }, 'http2', 'http1'],
    [{ isEnabled: false, hosts: [{ host: 'a', isEnabled: true }] }, 'http1', 'http2'],
  ])
    assert.deepEqual(readHttp2Setting(setting, 'a'), { deployment, host });
});

test('a browser is offered the protocol of the host, or else of the deployment', () => {
  for (const [settings, expected] of [
    [OFF, 'http1'],
    [ON, 'http2'],
    [{ ...OFF, host: 'http2' }, 'http2'],
    [{ ...ON, host: 'http1' }, 'http1'],
    [{ ...ON, bindsConnections: true }, 'http1'],
    [{ ...OFF, upstream: 'http2', bindsConnections: true }, 'http2'],
    [{ ...ON, upstream: 'http2', host: 'http1' }, 'http1'],
  ])
    assert.equal(chooseProtocol(settings), expected, JSON.stringify(settings));
});

test('a browser leaves a connection only for a host that it does not suit, in a way that the browser follows', () => {
  const hosts = {
    prefersHttp2: (host) => !host.startsWith('off'),
    asksForCertificate: (host) => host.startsWith('keyed'),
  };
  for (const [serverName, host, others, expected, wasAsked = false] of [
    ['on', 'on', PAGE, undefined],
    ['on', 'other', { ...PAGE, ...SAFARI }, undefined],
    ['on', 'off', PAGE, 'misdirected'],
    ['off', 'off', PAGE, 'goaway'],
    ['off', 'off', SAFARI, 'goaway'],
    ['off', 'off2', PAGE, 'goaway'],
    ['on', 'off', { 'user-agent': 'curl/8' }, undefined],
    ['on', 'off', { ...PAGE, 'x-forwarded-for': '192.0.2.1' }, undefined],
    ['on', 'off', SAFARI, 'redirect'],
    ['on', 'off', { ...OWN, ...SAFARI }, 'redirect'],
    ['on', 'off', { ...OTHER, ...SAFARI }, 'misdirected'],
    ['on', 'keyed', PAGE, 'misdirected'],
    ['on', 'keyed', OWN, 'misdirected'],
    ['on', 'keyed', OTHER, undefined],
    ['on', 'keyed', { ...PAGE, ...SAFARI }, 'redirect'],
    ['on', 'keyed', { ...PAGE, 'xylem-key': 'k' }, undefined],
    ['keyed2', 'keyed', PAGE, 'misdirected', true],
    ['keyed', 'keyed:8443', PAGE, undefined, true],
    ['keyed', 'keyed', PAGE, 'redirect'],
    ['keyed', 'keyed', OWN, 'goaway'],
  ]) {
    const headers = { host, ...others };
    const exchange = { headers, isMultiplexingBrowser: headers['user-agent'].startsWith('Mozilla/') };
    assert.equal(
      chooseMove(exchange, { serverName, wasAsked }, hosts),
      expected,
      JSON.stringify([serverName, headers]),
    );
  }
});

test('the server sends a browser to look for the site proxy, but only with requests that it is sure to repeat', () => {
  for (const [serverName, others, ageMs, expected] of [
    ['photos', PAGE, 60_000, undefined],
    ['photos', PAGE, 60_001, 'goaway'],
    ['wiki', PAGE, 0, 'misdirected'],
    ['wiki', OTHER, 0, 'misdirected'],
    ['wiki', CHROME, 0, undefined],
    ['wiki', { ...PAGE, ...SAFARI }, 0, 'redirect'],
    ['wiki', { ...OWN, ...SAFARI }, 0, 'redirect'],
    ['wiki', { ...OTHER, ...SAFARI }, 0, undefined],
    ['wiki', { ...PAGE, 'x-forwarded-for': '192.0.2.1' }, 0, undefined],
    ['photos', { 'user-agent': 'grpc-go/1' }, 60_001, undefined],
  ]) {
    const headers = { host: 'photos:8443', ...others };
    const exchange = { headers, isMultiplexingBrowser: headers['user-agent'].startsWith('Mozilla/') };
    assert.equal(chooseMoveToSiteProxy(exchange, serverName, ageMs), expected, JSON.stringify([serverName, headers]));
  }
});

test('a client is sent back to HTTP/1.1 only if it can follow', () => {
  const headers = { authorization: 'NTLM abc' };
  for (const [request, settings, expected] of [
    [{}, ON, false],
    [{ headers }, ON, true],
    [{ headers }, OFF, false],
    [{ headers }, { ...ON, upstream: 'http2' }, false],
    [{ headers, isGrpc: true }, ON, false],
    [{ headers: { ...headers, 'x-forwarded-for': '192.0.2.1' } }, ON, false],
  ]) {
    const exchange = { headers: {}, isMultiplexingBrowser: true, ...request };
    assert.equal(needsHttp1(exchange, settings), expected, JSON.stringify([request, settings]));
  }
});

test('NTLM and Negotiate are the logins that are bound to a connection', () => {
  for (const [status, challenge, expected] of [
    [401, 'NTLM', true],
    [401, 'Basic realm="a", Negotiate abc', true],
    [401, 'Basic realm="ntlm"', false],
    [200, 'NTLM', false],
  ])
    assert.equal(asksForConnectionLogin(status, [['WWW-Authenticate', challenge]]), expected, challenge);
});
