import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { encodePacket } from './packets.ts';
import { Relay } from './relay.ts';
import { MemoryLog } from './testing/memory-log.ts';

for (const failure of [undefined, new Error('disk full')]) {
  test(`holds the command that fills the recording's buffer, and then ${failure ? 'drops' : 'forwards'} it`, async () => {
    const [[client, clientEnd], [server, serverEnd]] = [duplexPair(), duplexPair()];
    const log = new MemoryLog();
    Object.defineProperty(log, 'needsDrain', { get: () => log.entries.length > 0 });
    const dialect = { capabilities: 0, mariadbCapabilities: 0, isMariadb: false };
    const access = new AbortController();
    const over = new Relay(clientEnd, serverEnd, { statements: log, allowsDatabase: () => true }, dialect).run(
      access.signal,
    );
    const received: Buffer[] = [];
    server.on('data', (chunk: Buffer) => received.push(chunk));
    const query = encodePacket(0, Buffer.from('\u0003DELETE FROM orders'));
    client.write(query);
    await nextTurn();
    assert.deepEqual([log.entries.length, received.length], [1, 0]);
    log.drain.resolve(failure);
    await nextTurn();
    assert.deepEqual(received, failure ? [] : [query]);
    access.abort(new Error('revoked'));
    assert.equal((await over).failure?.message, failure ? 'cannot record the session: disk full' : 'revoked');
  });
}
