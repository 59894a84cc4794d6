import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatHostPort, parseAddress, quoteAddress } from './host-port.ts';

test('an address may be a host, an IPv6 address or a URL', () => {
  const cases = {
    'root.example': 'root.example:7200',
    ' Root.Example:443 ': 'root.example:443',
    'https://root.example:7200/': 'root.example:7200',
    'HTTPS://root.example/#/nodes': 'root.example:443',
    'tcp://10.0.0.1': '10.0.0.1:7200',
    '2001:DB8::1': '[2001:db8::1]:7200',
    '[::1]': '[::1]:7200',
    'https://[::1]:8443': '[::1]:8443',
    '[fe80::1%Eth0]:22': '[fe80::1%Eth0]:22',
    'münchen.example': 'xn--mnchen-3ya.example:7200',
  };
  for (const [text, expected] of Object.entries(cases))
    assert.equal(formatHostPort(parseAddress(text, 7_200) ?? assert.fail(text)), expected);
});

test('invalid addresses are rejected, and credentials are redacted when quoting them', () => {
  for (const text of [
    '',
    '7200',
    'a:',
    ':1',
    'a:65536',
    'a b',
    'a/b',
    'ftp://a',
    'https://u:p@a',
    'u@a',
    '0x7f.1',
    '::1:80',
    `[::1%${'a'.repeat(250)}]:80`,
  ])
    assert.equal(parseAddress(text, 7_200), undefined, text);
  assert.equal(parseAddress('root.example'), undefined);
  assert.equal(quoteAddress('https://u:secret@a/'), '"https://...@a/"');
});
