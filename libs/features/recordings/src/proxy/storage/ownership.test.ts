import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { formatEvent } from '../../index.ts';
import { GrpcChannel } from '@xylem/grpc';
import { Bucket } from '@xylem/net/s3';
import { S3Mock } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { admin, AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { TokenSessions } from '@xylem/root-proxy/auth/token-sessions';
import type { AuthenticatedUser } from '@xylem/proxy/auth/principal';
import { sendErrorResponse } from '@xylem/proxy/http/respond';
import { RecordingsApi } from '../playback/recordings-api.ts';
import { DOMAIN } from '@xylem/root-proxy/testing/credentials';
import { openLonePlayback } from '../testing/playback.ts';
import { World } from '@xylem/root-proxy/testing/world';
import { RecordingStore } from './recordings.ts';
import { RecordingUploader } from './uploader.ts';

test("A105: a new user with a removed user's name cannot list, search or play that user's recordings", async (t) => {
  const [world, mock] = await Promise.all([World.create(), S3Mock.start()]);
  const [administrator, registry] = await Promise.all(
    (
      [
        { kind: 'user', user: 'admin@r1' },
        { kind: 'proxy', proxy: 'p1' },
      ] as const
    ).map(async (identity) => {
      const [address, tls] = [`127.0.0.1:${world.registryPort}`, await world.credentials.source(identity)];
      return new GrpcChannel({ address, serverName: `registry.${DOMAIN}`, tls });
    }),
  );
  const sessions = new TokenSessions({
    proxy: 'p1',
    domain: DOMAIN,
    trust: () => world.credentials.authority.ca,
    fetchStatement: (request) => registry.unary(RegistryService.getSession, request, WAIT_MS),
    refusal: () => undefined,
    authorizer: { served: { apps: new Map() }, groupsOf: () => [] },
  });
  const enter = async (): Promise<AuthenticatedUser> => {
    // Tokens have whole seconds, and the previous holder of the name was revoked in this one.
    await sleep(1_100 - (Date.now() % 1_000));
    const entered = await sessions.enter(world.login('alice'));
    return entered.kind === 'entered' ? entered : assert.fail(entered.detail);
  };
  const bucket = new Bucket(mock.options);
  const stores: RecordingStore[] = [];
  const openStore = (name: string): RecordingStore => {
    const hooks = { onProblem: (detail: string) => assert.fail(detail), auditRemoval: async () => undefined };
    stores.unshift(new RecordingStore({ directory: join(world.tempDir, name), maxBytes: 1e6, ...hooks }));
    return stores[0];
  };
  const server = createServer();
  t.after(async () => {
    for (const each of [sessions, administrator, registry, mock]) each.close();
    server.close().closeAllConnections();
    await Promise.all(stores.map((store) => store.close()));
    await world.close();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');

  /** Records one shell with the user's ID, and one without, as an earlier release does. */
  const record = async ({ user, userId }: AuthenticatedUser): Promise<string[]> => {
    const store = openStore('p1');
    for (const owner of [{ user, userId }, { user }]) {
      const recording = await store.start(
        { ...owner, login: 'root', address: 'db.berlin:22' },
        { columns: 80, rows: 24 },
      );
      recording.append(formatEvent(0, 'o', 'a secret\r\n'));
      await recording.end();
    }
    await new RecordingUploader(store, bucket, 'p1').flush(t.signal);
    return (await store.list()).slice(0, 2).map(({ id }) => id);
  };
  /** Returns what the user gets on each path, from a restarted root proxy's disk and from another one's bucket. */
  const listVisible = async (user: AuthenticatedUser, all: readonly string[]): Promise<string[][]> => {
    const visible: string[][] = [];
    for (const [proxy, prefix] of [
      ['p1', ''],
      ['p2', '/archive'],
    ]) {
      const sources = { recordings: openStore(proxy), bucket };
      const api = new RecordingsApi(openLonePlayback({ ...sources, authorizer: { mayAudit: () => false } }));
      server.removeAllListeners('request').on('request', (request, response) => {
        const [path = ''] = (request.url ?? '').slice('/api'.length).split('?');
        const principal = { ...user, token: '', source: '', traceparent: '' };
        api.serve(path, request, response, principal).catch((error: unknown) => sendErrorResponse(response, error));
      });
      const get = async (path: string): Promise<string> =>
        (await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/api${path}`)).text();
      const played = await Promise.all(all.map((id) => get(`/${id}.cast`)));
      visible.push(all.filter((_, index) => played[index]?.includes('a secret')));
      for (const text of [await get(prefix), await get(`${prefix}/search?text=secret`)])
        visible.push(all.filter((id) => text.includes(id)));
    }
    return visible;
  };

  const first = await enter();
  const earlier = await record(first);
  assert.deepEqual(await listVisible(first, earlier), Array(6).fill(earlier));
  await administrator.unary(AdminService.removeUser, { name: 'alice' }, WAIT_MS);
  await administrator.unary(AdminService.putUser, admin.PutUserRequest.fromPartial({ name: 'alice' }), WAIT_MS);
  const second = await enter();
  const later = await record(second);
  assert.deepEqual(await listVisible(second, [...earlier, ...later]), Array(6).fill(later));
  // The ID decides, whatever the clocks say.
  assert.deepEqual(await listVisible({ ...second, userCreatedAtMs: 0 }, earlier.slice(1)), Array(6).fill([]));
});
