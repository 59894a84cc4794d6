import assert from 'node:assert/strict';
import { test } from 'node:test';
import { suggestHttp2 } from './http2.ts';

test('a command is suggested only for an app whose browsers get HTTP/1.1', () => {
  const own = (isEnabled, host = 'a.test') => [{ host, isEnabled }];
  for (const [setting, protocol, expected] of [
    [undefined, 'http1', undefined],
    [{ isEnabled: false, hosts: [] }, 'http1', 'on'],
    [{ isEnabled: false, hosts: [] }, 'http2', undefined],
    [{ isEnabled: false, hosts: own(true) }, 'http1', undefined],
    [{ isEnabled: true, hosts: own(false) }, 'http2', 'default a.test'],
    [{ isEnabled: true, hosts: own(false, 'b.test') }, 'http1', undefined],
  ]) {
    const [line] = suggestHttp2({ host: 'a.test', options: [{ name: 'protocol', values: [protocol] }] }, setting);
    assert.equal(line?.split('xylem apps http2 ')[1], expected, JSON.stringify([setting, protocol]));
  }
});
