import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  asksForConnectionLogin,
  chooseDowngrade,
  chooseProtocol,
  needsHttp1,
  readHttp2Setting,
} from './browser-protocol.ts';

const [OFF, ON] = [{ deployment: 'http1' }, { deployment: 'http2' }];

test('a host gets only its own setting, and an older registry means HTTP/1.1', () => {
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

test('a browser leaves a connection only for a host that gets HTTP/1.1', () => {
  for (const [serverName, headers, isMultiplexingBrowser, expected] of [
    ['on', { host: 'on' }, true, undefined],
    ['on', { host: 'off' }, true, 'misdirected'],
    ['off', { host: 'off' }, true, 'goaway'],
    ['on', { host: 'off' }, false, undefined],
    ['on', { host: 'off', 'x-forwarded-for': '192.0.2.1' }, true, undefined],
  ])
    assert.equal(
      chooseDowngrade({ headers, isMultiplexingBrowser }, serverName, (host) => host === 'on'),
      expected,
    );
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
