import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FileTlsSource } from '@xylem/pki';
import { warnBeforeLoginExpiry } from './login-expiry.ts';

const MINUTE_MS = 60_000;

test('warns ten minutes before each login expires', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const said: string[] = [];
  let endMs = 60 * MINUTE_MS;
  let renewed = (): void => undefined;
  const tls: Pick<FileTlsSource, 'notAfterMs' | 'onChange'> = {
    notAfterMs: () => endMs,
    onChange: (listener) => {
      renewed = () => listener({ ca: '', cert: '', key: '' });
      return () => undefined;
    },
  };
  const stop = warnBeforeLoginExpiry(tls, (text) => said.push(text));
  t.mock.timers.tick(49 * MINUTE_MS);
  assert.deepEqual(said, []);
  t.mock.timers.tick(2 * MINUTE_MS);
  assert.equal(said.length, 1);
  assert.match(said[0] ?? '', /your login expires at \d\d:\d\d; run xylem login in another terminal/);
  endMs += 60 * MINUTE_MS;
  renewed();
  t.mock.timers.tick(60 * MINUTE_MS);
  assert.equal(said.length, 2);
  stop();
});

test('the warning for a delegated login says whom to ask', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const said: string[] = [];
  const tls = { notAfterMs: () => 60 * MINUTE_MS, onChange: () => () => undefined };
  warnBeforeLoginExpiry(tls, (text) => said.push(text), 'alice');
  t.mock.timers.tick(50 * MINUTE_MS);
  assert.match(said.join(), /^xylem: this delegated login expires at \d\d:\d\d, .*; ask alice for another\n$/);
});
