import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LoopbackPeers } from './loopback-peers.ts';
import type { LoopbackPeer } from './loopback-peers.ts';
import { failedProgram, fakeSystem } from './testing/fake-system.ts';

function tcp(port: number, address = '127.0.0.1'): LoopbackPeer {
  return { address, port, connectedTo: { address, port: 1080 } };
}

function udp(port: number): LoopbackPeer {
  return { address: '127.0.0.1', port };
}

test('macOS accepts only the sockets that lsof lists for this user', async () => {
  const fields = [
    // The listener's own ends of the connections must not count as their other ends.
    'p10 u501 f3 PTCP n127.0.0.1:1080->127.0.0.1:5002 f4 PTCP n127.0.0.1:1080->127.0.0.1:5003',
    'p11 u501 f3 PTCP n127.0.0.1:5000->127.0.0.1:1080 f4 PTCP n[::1]:5001->[::1]:1080 f5 PUDP n*:6000',
    'p12 u502 f3 PTCP n127.0.0.1:5002->127.0.0.1:1080 f4 PUDP n127.0.0.1:6001',
    'p13 u501 f3 PTCP n127.0.0.1:5003->127.0.0.1:80 f4 PTCP n[::127.0.0.1]:5004->[::127.0.0.1]:1080',
  ];
  const system = fakeSystem('darwin', () => `${fields.join(' ').replaceAll(' ', '\n')}\n`);
  const peers = new LoopbackPeers(system, 501);
  const own = [tcp(5000), tcp(5001, '::1'), tcp(5004), udp(6000)];
  const others = [tcp(5002), tcp(5003), udp(6001), udp(5000)];
  const verdicts = await Promise.all([...own, ...others].map((peer) => peers.isOwn(peer)));
  assert.deepEqual(verdicts, [...own.map(() => true), ...others.map(() => false)]);
  assert.equal(system.commands.length, 1, 'concurrent checks share one listing');
  await peers.isOwn(tcp(5000));
  assert.equal(system.commands.length, 2, 'a later check does not reuse it');
  const accounts = await Promise.all([5000, 5002, 5003].map((port) => peers.accountOf(tcp(port))));
  assert.deepEqual(accounts, ['501', '502', undefined]);
});

test('Windows accepts only the sockets of processes with the same account', async () => {
  const netstat = [
    'TCP 127.0.0.1:5000 127.0.0.1:1080 ESTABLISHED 1',
    'TCP 127.0.0.1:5001 127.0.0.1:1080 ESTABLISHED 2',
    'TCP 127.0.0.1:5002 127.0.0.1:1080 ESTABLISHED 3',
    'TCP 127.0.0.1:5003 127.0.0.1:1080 TIME_WAIT 0',
    `TCP 127.0.0.1:1080 127.0.0.1:5004 ESTABLISHED ${process.pid}`,
    'UDP 0.0.0.0:6000 *:* 1',
    'UDP 0.0.0.0:6001 *:* 1',
    'UDP 127.0.0.1:6001 *:* 2',
  ];
  const accounts: Record<string, string> = { 1: 'PC\\ann', 2: 'PC\\bob', 3: 'N/A', [process.pid]: 'PC\\ann' };
  const system = fakeSystem('win32', (name, args) => {
    if (name === 'netstat') return netstat.map((line) => `  ${line}\r\n`).join('');
    const pid = args.at(-1)?.split(' ').at(-1) ?? '';
    return `"a.exe","${pid}","Console","1","9,000 K","Running","${accounts[pid]}","0:00:01","x","PC\\ann"\r\n`;
  });
  const peers = new LoopbackPeers(system);
  const all = [tcp(5000), udp(6000), tcp(5001), tcp(5002), tcp(5003), tcp(5004), udp(6001)];
  const verdicts = await Promise.all(all.map((peer) => peers.isOwn(peer)));
  assert.deepEqual(verdicts, [true, true, false, false, false, false, false]);
  const owners = await Promise.all([tcp(5001), tcp(5003), udp(6001)].map((peer) => peers.accountOf(peer)));
  assert.deepEqual(owners, ['PC\\bob', undefined, undefined]);
});

test('rejects every peer if the sockets cannot be listed', async () => {
  for (const platform of ['win32', 'darwin'] as const)
    assert.equal(await new LoopbackPeers(fakeSystem(platform, () => failedProgram('no'))).isOwn(tcp(5000)), false);
});
