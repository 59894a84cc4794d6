import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { formatEvent } from '../../index.ts';
import { Bucket } from '@xylem/net/s3';
import { S3Mock } from '@xylem/testkit';
import type { ArchiveListing, RecordingSearchResult } from '../messages.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { RecordingStore } from '../storage/recordings.ts';
import { RecordingUploader } from '../storage/uploader.ts';
import { openLonePlayback } from '../testing/playback.ts';
import { sendErrorResponse } from '@xylem/proxy/http/respond';
import { RecordingsApi } from './recordings-api.ts';

test("another root proxy's recording is served from the bucket to its owner and administrators only", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-recordings-api-'));
  const mock = await S3Mock.start();
  const bucket = new Bucket(mock.options);
  const openStore = (name: string): RecordingStore =>
    new RecordingStore({
      directory: join(directory, name),
      maxBytes: 1e6,
      onProblem: (detail: string) => assert.fail(detail),
      auditRemoval: async (id) => assert.fail(id),
    });
  const [first, second] = [openStore('p1'), openStore('p2')];
  const opened: string[] = [];
  const api = new RecordingsApi(
    openLonePlayback({
      recordings: second,
      bucket,
      authorizer: { mayAudit: (user) => user === 'admin' },
      onOpened: ({ user }) => opened.push(user),
    }),
  );
  const server = createServer((request, response) => {
    const principal = { user: request.headers['user'], userCreatedAtMs: 0 } as UserPrincipal;
    api.serve(request.url?.split('?')[0] ?? '', request, response, principal).catch((error: unknown) => {
      sendErrorResponse(response, error);
    });
  });
  t.after(async () => {
    await Promise.all([first.close(), second.close()]);
    server.close().closeAllConnections();
    mock.close();
    rmSync(directory, { recursive: true });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const get = (user: string, path: string): Promise<Response> =>
    fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`, { headers: { user } });

  const recording = await first.start(
    { user: 'ann', login: 'root', address: 'db.berlin:22' },
    { columns: 80, rows: 24 },
  );
  recording.append(formatEvent(0, 'o', 'a secret\r\n'));
  await recording.end();
  await new RecordingUploader(first, bucket, 'p1').flush(new AbortController().signal);
  const file = `/${(await first.list())[0]?.id}.cast`;
  mkdirSync(join(directory, 'p2'));
  writeFileSync(second.pathOf('20260401T120001-0000dead'), '');
  for (const [user, visible] of [
    ['ann', 1],
    ['admin', 1],
    ['bob', 0],
  ] as const) {
    const listed = (await (await get(user, '/archive')).json()) as ArchiveListing;
    const found = (await (await get(user, '/archive/search?text=SECRET')).json()) as RecordingSearchResult;
    const played = (await (await get(user, file)).text()).includes('a secret');
    assert.deepEqual(
      [listed.recordings.length, found.recordings.length, Number(played)],
      [visible, visible, visible],
      user,
    );
  }
  assert.deepEqual(opened, ['ann', 'admin']);
  for (const [filter, count] of Object.entries({ 'user=ann&sinceMs=1': 1, 'user=bob': 0, 'untilMs=1': 0 })) {
    const found = (await (await get('admin', `/archive/search?text=secret&${filter}`)).json()) as RecordingSearchResult;
    assert.equal(found.recordings.length, count, filter);
  }
  assert.equal((await get('admin', '/search?text=secret&sinceMs=soon')).status, 400);
  assert.equal((await get('admin', '/unknown.cast')).status, 404);
  assert.match(await (await get('admin', '/20260401T120001-0000dead.cast')).text(), /This recording is lost/);
  assert.match(await (await get('admin', '/20260401T120000-s0000000.cast')).text(), /is probably lost/);

  mock.fault = { status: 403, code: 'AccessDenied' };
  assert.match(await (await get('admin', '/archive')).text(), /AccessDenied/);
  const refused = await get('ann', file);
  assert.equal(refused.status, 502);
  assert.match(await refused.text(), /ask an administrator/);
});
