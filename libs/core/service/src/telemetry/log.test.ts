import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import * as fc from 'fast-check';
import { createLog } from './log.ts';
import type { Log } from './log.ts';
import { EVENT } from './names.ts';
import { formatLogLine } from './log-format.ts';

function capture(level: 'debug' | 'info' | 'warn' = 'info'): { readonly log: Log; readonly lines: string[] } {
  const lines: string[] = [];
  const log = createLog({
    service: 'registry',
    instance: 'r1',
    level,
    destination: { write: (line) => void lines.push(line) },
  });
  return { log, lines };
}

describe('log', () => {
  it('reports the result of a handover at the level that xylem join configures', () => {
    const { log, lines } = capture('warn');
    log.info(EVENT.handoverCollected, { connections: 1, reset: 2 });
    assert.equal(lines.length, 1);
  });

  it('writes one JSON line with time, level, service, instance, event and fields', () => {
    const { log, lines } = capture();
    log
      .child({ proxy: 'p1' })
      .warn(EVENT.claimLost, { fencing_token: 12n, error: new Error('no', { cause: new Error('why') }) });
    log.debug(EVENT.gossipSent);
    assert.equal(lines.length, 1);
    const { time, ...rest }: Record<string, unknown> = JSON.parse(lines[0] ?? '');
    assert.ok(Math.abs(Date.parse(String(time)) - Date.now()) < 60_000);
    assert.deepEqual(rest, {
      level: 'warn',
      service: 'registry',
      instance: 'r1',
      proxy: 'p1',
      event: 'claim.lost',
      fencing_token: 12,
      error: { message: 'no', cause: { message: 'why' } },
    });
  });

  it('logs a registry reconnection at every log level', () => {
    const { log, lines } = capture('warn');
    log.warn(EVENT.registryLost);
    log.info(EVENT.claimRecorded);
    log.info(EVENT.registryConnected);
    assert.deepEqual(
      lines.map((line) => JSON.parse(line).event),
      ['registry.lost', 'registry.connected'],
    );
  });

  it('A24: writes one line of printable text for any field value', async () => {
    const { log, lines } = capture();
    const nasty = fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.constantFrom('\n{"level":"error"}', '\u001b]52;c;AA\u0007', '\u202Eabc', '\u009b2J', '\u2028'),
    );
    await fc.assert(
      fc.property(nasty, nasty, (name, value) => {
        lines.length = 0;
        log.info(EVENT.requestRejected, { [`x${name}`]: value, list: [value], deep: { value } });
        assert.equal(lines.length, 1);
        const [line] = lines;
        assert.match(line ?? '', /^[^\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]*\n$/u);
        assert.equal(JSON.parse(line ?? '').list[0], value);
      }),
    );
  });

  it('A58: rate limits warnings per source address', () => {
    const { log, lines } = capture();
    const fail = (source: string): void => log.warn(EVENT.handshakeFailed, { source, cause: 'malformed' });
    for (let port = 1; port <= 5_000; port += 1) fail(`192.0.2.66:${port}`);
    assert.ok(lines.length >= 500 && lines.length < 600, `${lines.length} lines`);
    const before = lines.length;
    fail('192.0.2.1:1');
    log.warn(EVENT.requestRejected, { source: '192.0.2.66:1' });
    assert.equal(lines.length, before + 2);
  });

  it('A25: redacts secrets by name and private keys by content', () => {
    const { log, lines } = capture();
    log.info(EVENT.identityRenewed, {
      key: 'canary-1',
      tls: { key: 'canary-2' },
      authorization: 'Bearer canary-3',
      text: '-----BEGIN EC PRIVATE KEY-----\ncanary-4\n-----END EC PRIVATE KEY----- rest',
      cut: '-----BEGIN PRIVATE KEY-----\ncanary-5',
      fencing_token: 7,
    });
    assert.doesNotMatch(lines.join(), /canary/);
    const line: Record<string, unknown> = JSON.parse(lines[0] ?? '');
    assert.deepEqual([line['key'], line['text'], line['fencing_token']], ['[redacted]', '[redacted] rest', 7]);
  });

  it('formats lines as text and escapes terminal control characters', () => {
    const { log, lines } = capture();
    log.warn(EVENT.tunnelClosed, {
      detail: 'it stopped\n  \u001b[2J\n',
      remedy: 'look there',
      tookMs: 5.04,
      leaf: 'berlin',
    });
    const text = stripVTControlCharacters(formatLogLine(lines[0] ?? ''));
    assert.match(
      text,
      /^\d\d:\d\d:\d\d r1 WARN tunnel closed: it stopped; \\u\{1b\}\[2J; look there \(took 5 ms, leaf berlin\)\n$/,
    );
  });

  it('truncates long strings', () => {
    const { log, lines } = capture();
    log.info(EVENT.requestRejected, { name: 'x'.repeat(1_000_000) });
    assert.ok((lines[0]?.length ?? 0) < 5_000);
  });
});
