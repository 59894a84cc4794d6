import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { HttpProxy } from './http-proxy.ts';

for (const [challenges, message] of [
  [['NTLM'], /^the HTTP proxy requires NTLM authentication, but Xylem supports only Basic; .*Px/],
  [['Negotiate', 'NTLM'], /requires Negotiate or NTLM authentication/],
  [['Negotiate YII=, NTLM'], /requires Negotiate or NTLM authentication/],
  [['Digest realm="a\\", Basic b", basic = 1, qop="auth,auth-int"'], /requires Digest authentication/],
  [['NTLM', 'BASIC realm="corp"'], /rejected the user name or password; .*if your account needs NTLM/],
  [['Basic realm="a, NTLM", charset=UTF-8'], /rejected the user name or password; set \S+$/],
  [[], /rejected the user name or password; set \S+$/],
] as const)
  test(`explains a 407 that offers ${challenges.join(' and ') || 'no scheme'}`, async (t) => {
    const fields = challenges.map((challenge) => `Proxy-Authenticate: ${challenge}\r\n`).join('');
    const server = createServer((client) => client.once('data', () => client.end(`HTTP/1.1 407 No\r\n${fields}\r\n`)));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    const socket = connect(port, '127.0.0.1');
    t.after(() => void (socket.destroy(), server.close()));
    const proxy = new HttpProxy(`http://bob:secret@127.0.0.1:${port}`);
    const endpoint = { port, tls: false, fallback: false };
    await assert.rejects(proxy.connect(socket, 'root.example:443', endpoint, true), { status: 407, message });
  });
