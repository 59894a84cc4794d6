import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { test } from 'node:test';
import dnsPacket from 'dns-packet';
import { resolveAtAuthority } from './authority.ts';

const record = (type, data) => [{ type, name: 'any', data }];
const FOUND = { answers: record('A', '192.0.2.1') };
const REFERRAL = { authorities: record('NS', 'ns.provider.test') };
const GLUED = { authorities: record('NS', 'ns.home.test'), additionals: record('A', '127.0.0.1') };
const ALIAS = { answers: record('CNAME', 'vm.provider.example') };

for (const [name, responses, expected, host = 'x.home.test', lastAsked = host] of [
  ['a referral is followed', [REFERRAL, FOUND], ['192.0.2.1']],
  ['glue is preferred to the local answer for a name server', [GLUED, FOUND], ['192.0.2.1']],
  ['an alias is looked up afresh', [REFERRAL, ALIAS, FOUND], ['192.0.2.1'], 'x.home.test', 'vm.provider.example'],
  ['a name without an address has none', [REFERRAL, {}, FOUND], []],
  ['an authoritative response is no referral', [{ ...REFERRAL, flags: dnsPacket.AUTHORITATIVE_ANSWER }, FOUND], []],
  ['a truncated response is no answer', [{ ...FOUND, flags: dnsPacket.TRUNCATED_RESPONSE }], []],
  ['an error is no answer', [{ ...FOUND, flags: 5 }], []],
  ['the answer to another query is ignored', [{ ...FOUND, isForOtherQuery: true }], []],
  ['endless referrals end', [...Array(8).fill(REFERRAL), FOUND], []],
  ['a name of one label is not looked up', [FOUND], [], 'server', ''],
])
  test(name, async (t) => {
    const server = createSocket('udp4').bind(0, '127.0.0.1');
    t.after(() => server.close());
    await once(server, 'listening');
    const asked = [''];
    server.on('message', (bytes, { port, address }) => {
      const { id, questions } = dnsPacket.decode(bytes);
      const response = questions[0].type === 'A' ? responses[asked.push(questions[0].name) - 2] : {};
      const header = { type: 'response', id: response.isForOtherQuery ? id ^ 1 : id, questions };
      server.send(dnsPacket.encode({ ...header, ...response }), port, address);
    });
    const found = await resolveAtAuthority(host, {
      findNameServers: async (domain) => (domain.includes('.') ? [] : ['ns.top.test']),
      resolve: async (each) => (each.endsWith('.home.test') ? [] : ['127.0.0.1']),
      port: server.address().port,
    });
    assert.deepEqual([found, asked.at(-1)], [expected, lastAsked]);
  });
