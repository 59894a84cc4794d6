import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { findDownload } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { createTempDir } from '../../testing/world.ts';
import { TEST_MESSAGE } from './messages.ts';
import { Webhook } from './webhook.ts';

test('ntfy accepts the longest message for a protected topic as plain text', async (t) => {
  const ntfy = join(await findDownload('conda:ntfy=2.21'), 'ntfy');
  const probe = createServer();
  await once(probe.listen(0, '127.0.0.1'), 'listening');
  const address = `127.0.0.1:${probe.address().port}`;
  await once(probe.close(), 'close');
  const env = {
    NTFY_AUTH_FILE: join(await createTempDir(t), 'users.db'),
    NTFY_AUTH_DEFAULT_ACCESS: 'read-only',
    NTFY_PASSWORD: 'test',
  };
  const server = spawn(ntfy, ['serve', '--listen-http', address], { env, stdio: 'ignore' });
  t.after(() => server.kill('SIGKILL'));
  await eventually(() => fetch(`http://${address}/v1/health`).catch(() => false));
  execFileSync(ntfy, ['user', 'add', '--role=admin', 'xylem'], { env });
  const [token] = /tk_\w+/.exec(execFileSync(ntfy, ['token', 'add', 'xylem'], { env, encoding: 'utf8' }));

  const url = `http://${address}/alerts`;
  const message = { ...TEST_MESSAGE, text: (quote) => quote(`**a** ${'語'.repeat(5_000)}`) };
  const send = (secret: string) =>
    new Webhook({ format: 'ntfy', webUrl: 'https://xylem.example', readSecrets: async () => ({ url, secret }) }).send(
      message,
    );
  assert.deepEqual([await send(''), await send(token)], ['the webhook answered HTTP 403', undefined]);
  const stored = await (await fetch(`${url}/json?poll=1`)).json();
  assert.deepEqual(
    [stored.title, stored.click, stored.content_type, stored.attachment],
    ['Xylem', 'https://xylem.example/overview', undefined, undefined],
  );
  assert.match(stored.message, /^“\*\*a\*\* 語{1000}/);
});
