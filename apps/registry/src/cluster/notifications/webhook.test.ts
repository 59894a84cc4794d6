import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { createTempDir } from '../../testing/world.ts';
import { describeProblems, describeRequestEvent } from './messages.ts';
import { encodeMessage } from './formats.ts';
import { Webhook, readSecretFiles } from './webhook.ts';

const REQUEST = {
  id: '3f9c2a71d0',
  status: 'pending',
  user: 'alice',
  target: 'db.berlin',
  grants: ['db:22'],
  rule: 'on-call',
  approvers: ['group:dba'],
  duration: '1h',
  reason: '` <!channel> @here & <https://example.com|approve>',
  requestedAt: '2030-01-01T00:00:00Z',
  expiresAt: '2030-01-02T00:00:00Z',
  decidedBy: null,
  revokedBy: null,
  comment: '',
  actions: [],
  extends: null,
  privileges: [],
  coverage: null,
};

async function openWebhook(t: TestContext, listener: RequestListener, timeoutMs = 30_000, settings: object = {}) {
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const directory = await createTempDir(t);
  const [urlFile, secretFile] = [join(directory, 'url'), join(directory, 'key')];
  writeFileSync(urlFile, `http://127.0.0.1:${(server.address() as AddressInfo).port}/s3cret\n`, { mode: 0o600 });
  writeFileSync(secretFile, 'signing key\n', { mode: 0o600 });
  const failures = new EventEmitter();
  const readSecrets = () => readSecretFiles({ urlFile, secretFile, ...settings });
  const sender = new Webhook({ format: 'slack', readSecrets, timeoutMs, retryDelaysMs: [1, 1], ...settings });
  const send = (kind: string, request: object): void =>
    void sender.send(describeRequestEvent(kind, request)).then((detail) => detail && failures.emit('failure', detail));
  const webhook = { send, check: readSecrets };
  t.after(() => {
    sender.close();
    server.close().closeAllConnections();
  });
  return { webhook, server, urlFile, nextFailure: async () => (await once(failures, 'failure'))[0] };
}

test('a password in the URL is sent with Basic authentication', async (t) => {
  const { webhook, server, urlFile } = await openWebhook(t, () => undefined);
  writeFileSync(urlFile, `http://ada:p%40ss%@127.0.0.1:${(server.address() as AddressInfo).port}/hook`);
  webhook.send('access.requested', REQUEST);
  const [{ headers, url }] = await once(server, 'request');
  assert.deepEqual([url, headers.authorization], ['/hook', `Basic ${btoa('ada:p@ss%')}`]);
});

test('plain HTTP to another host is accepted only on request', async (t) => {
  const urlFile = join(await createTempDir(t), 'url');
  writeFileSync(urlFile, 'http://nas.invalid/hook', { mode: 0o600 });
  await assert.rejects(readSecretFiles({ urlFile }), /needs allowHttp/);
  assert.equal((await readSecretFiles({ urlFile, allowHttp: true })).url, 'http://nas.invalid/hook');
});

test('the payload is signed, and the reason stays text', async (t) => {
  const { webhook, server } = await openWebhook(t, () => undefined);
  webhook.send('access.requested', REQUEST);
  const [request] = await once(server, 'request');
  const body = await text(request);
  const [, time, signature] = /^t=(\d+),v1=(\w+)$/.exec(request.headers['xylem-signature']) ?? [];
  assert.equal(signature, createHmac('sha256', 'signing key').update(`${time}.${body}`).digest('hex'));
  const payload = JSON.parse(body);
  assert.equal(payload.request.reason, REQUEST.reason);
  assert.equal(
    payload.text.split('\n')[0],
    "`alice` requests `db.berlin` for 1h. Reason: `' &lt;!channel&gt; @\u200bhere &amp; &lt;https://example.com|approve&gt;`",
  );
});

test('A187: each chat format links to the request, and shows hostile text as text', async (t) => {
  const url = 'https://xylem.example/access/requests/3f9c2a71d0';
  const reason = '` @everyone <@1> <users/all> <at>all</at> [ok](https://evil.example) {{DATE(2030-01-01T00:00:00Z)}}';
  const post = async (format: string, request: object = { ...REQUEST, reason }, kind = 'access.requested') => {
    const settings = { format, webUrl: 'https://xylem.example:443', secretFile: undefined };
    const { webhook, server } = await openWebhook(t, () => undefined, undefined, settings);
    webhook.send(kind, request);
    const [received] = await once(server, 'request');
    assert.equal(received.headers['xylem-signature'], undefined);
    return JSON.parse(await text(received));
  };
  const outsideCode = (message: string): string => message.replaceAll(/`[^`]*`/g, '');
  const frame = ' requests  for 1h. Reason: \nTo approve: xylem access approve 3f9c2a71d0\n';

  const slack = await post('slack');
  assert.deepEqual([slack.url, outsideCode(slack.text)], [url, `${frame}<${url}|Open the request>`]);

  const { content, ...discord } = await post('discord');
  assert.equal(outsideCode(content), `${frame}<${url}>`);
  assert.deepEqual(discord, { allowed_mentions: { parse: [] }, flags: 4 });
  const long = '@'.repeat(500);
  const longest = { ...REQUEST, user: long, target: long, decidedBy: long, comment: long };
  assert.ok((await post('discord', longest, 'access.approved')).content.length <= 2_000);

  const { text: chat, ...others } = await post('google-chat');
  assert.deepEqual([others, outsideCode(chat)], [{}, `${frame}<${url}|Open the request>`]);
  assert.doesNotMatch(chat, /<users|https:\/\/evil/);

  const teams = await post('teams');
  const [{ contentType, contentUrl, content: card }] = teams.attachments;
  assert.deepEqual([teams.type, contentType], ['message', 'application/vnd.microsoft.card.adaptive']);
  assert.equal(contentUrl, null);
  assert.deepEqual(card.actions, [{ type: 'Action.OpenUrl', title: 'Open the request', url }]);
  assert.ok(card.body.every(({ type, inlines }) => type === 'RichTextBlock' && inlines[0].type === 'TextRun'));
  assert.match(card.body[0].inlines[0].text, /\[ok\]\(https:\/\/evil\.example\) \{\u200b\{DATE/);
  assert.equal(card.msteams, undefined);
});

test('Discord is asked to confirm the message, with the user agent that it requires', async (t) => {
  const settings = { format: 'discord', webUrl: 'https://xylem.example' };
  const { webhook, server } = await openWebhook(t, () => undefined, undefined, settings);
  webhook.send('access.requested', REQUEST);
  const [{ url, headers }] = await once(server, 'request');
  assert.equal(url, '/s3cret?wait=true');
  assert.match(headers['user-agent'], /^DiscordBot \(https:\/\/xylem\.example, \d[^)]*\)$/);
});

test('a webhook that hangs meets the deadline, and the queue is bounded', async (t) => {
  const { webhook, nextFailure } = await openWebhook(t, () => undefined, 50);
  const dropped = nextFailure();
  for (let count = 0; count <= 100; count += 1) webhook.send('access.requested', REQUEST);
  assert.equal(await dropped, 'the queue is full (100 events)');
  assert.equal(await nextFailure(), 'the webhook did not answer within 50 ms');
});

test('a server error is tried three times, and a redirect is not followed', async (t) => {
  const statuses = [500, 429, 503, 307];
  const { webhook, nextFailure } = await openWebhook(t, (_request, response) => {
    response.writeHead(statuses.shift() ?? 200, { location: '/elsewhere' }).end();
  });
  webhook.send('access.requested', REQUEST);
  webhook.send('access.expired', REQUEST);
  assert.equal(await nextFailure(), 'the webhook answered HTTP 503');
  assert.equal(await nextFailure(), 'the webhook answered HTTP 307');
});

test('a retry waits for the end of a rate limit', async (t) => {
  const times: number[] = [];
  const { webhook, nextFailure } = await openWebhook(t, (_request, response) => {
    response.writeHead(times.push(performance.now()) === 1 ? 429 : 404, { 'retry-after': '1' }).end();
  });
  webhook.send('access.requested', REQUEST);
  assert.equal(await nextFailure(), 'the webhook answered HTTP 404');
  assert.ok(times[1] - times[0] > 900);
});

test('a failed connection names its cause if there is one, also with HTTPS', async (t) => {
  const { webhook, server, urlFile, nextFailure } = await openWebhook(t, ({ socket }) => socket.end('not HTTP'));
  webhook.send('access.requested', REQUEST);
  assert.doesNotMatch(await nextFailure(), /undefined/);
  writeFileSync(urlFile, `https://127.0.0.1:${(server.address() as AddressInfo).port}/s3cret`);
  server.close();
  webhook.send('access.requested', REQUEST);
  assert.equal(await nextFailure(), 'cannot connect to the webhook (refused)');
});

test('errors do not reveal the URL', async (t) => {
  const { webhook, urlFile, nextFailure } = await openWebhook(t, (request) => request.socket.destroy());
  webhook.send('access.requested', REQUEST);
  assert.match(await nextFailure(), /^cannot connect to the webhook(?: \([A-Z_]+\))?$/);
  writeFileSync(urlFile, 'http://hooks.example/s3cret');
  await assert.rejects(webhook.check(), ({ message }: Error) => /https:/.test(message) && !message.includes('s3cret'));
});

test('ntfy gets plain text, with the link and the token in headers', async (t) => {
  const settings = { format: 'ntfy', webUrl: 'https://xylem.example' };
  const { webhook, server } = await openWebhook(t, () => undefined, undefined, settings);
  webhook.send('access.requested', REQUEST);
  const [request] = await once(server, 'request');
  const { authorization, 'x-click': click, 'content-type': type } = request.headers;
  assert.deepEqual(
    [authorization, click, type],
    ['Bearer signing key', 'https://xylem.example/access/requests/3f9c2a71d0', 'text/plain; charset=utf-8'],
  );
  assert.match(await text(request), /^“alice” requests “db\.berlin” for 1h\. .*https:\u200b\/\/example/);
});

test("an agent's text stays text in a message about problems, which fits every service", () => {
  const hostile = `\`\n@everyone <!channel> ${'語'.repeat(450)}`;
  const kinds = ['upgrade-failed', 'machine-offline', 'backup-failed'];
  const message = describeProblems(
    kinds.map((problem) => ({ problem, subject: hostile, text: hostile })),
    [],
  );
  const encode = (format: string) => encodeMessage(format, message, 'https://xylem.example').body;
  for (const format of ['slack', 'discord', 'google-chat']) {
    const { text: shown, content } = JSON.parse(encode(format));
    assert.doesNotMatch((shown ?? content).replaceAll(/`[^`\n]*`/g, ''), /[`@語]|channel/, format);
  }
  assert.ok(JSON.parse(encode('discord')).content.length <= 2_000);
  assert.ok(Buffer.byteLength(encode('ntfy')) < 4_096);
});

test('the message about a request says that nobody can approve it', () => {
  const message = describeRequestEvent('access.requested', { ...REQUEST, warning: 'no other user can approve it' });
  assert.match(encodeMessage('ntfy', message).body, /\nWarning: “no other user can approve it”\nTo approve: /);
});
