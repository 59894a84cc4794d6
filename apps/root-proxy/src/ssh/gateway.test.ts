import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { on, once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import ssh2 from 'ssh2';
import type { Recording } from '../recordings/recording.ts';
import { RecordingStore } from '../recordings/recordings.ts';
import type { TerminalDimensions } from '../recordings/recordings.ts';
import { eventually } from '../testing/world.ts';
import { SshGateway } from './gateway.ts';
import type { SshGatewayDeps } from './gateway.ts';
import { relaySession } from './relay.ts';

const DEADLINE_MS = 10_000;

test('A44: strangers who never log in keep nobody out, nor their connections', { timeout: 60_000 }, async (t) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const hostKey = String(privateKey.export({ type: 'sec1', format: 'pem' }));
  const refusals: string[] = [];
  const parts = {
    proxy: 'p1',
    link: { unary: () => Promise.resolve({ hostKey, root: '' }) },
    refused: (_source: string, _cause: string, detail: string) => void refusals.push(detail),
  };
  // No stranger gets as far as to the other parts.
  const gateway = new SshGateway(parts as unknown as SshGatewayDeps);
  let open = 0;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    open += 1;
    socket.once('close', () => (open -= 1));
    void gateway.accept({ socket, source: '192.0.2.1:1', leave: () => undefined });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const clients: Socket[] = [];
  t.after(() => {
    for (const client of clients) client.destroy();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  const greeted = async (): Promise<void> => {
    const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
    clients.push(client);
    client.write('SSH-2.0-any\r\n');
    // The second line is for a client whose own greeting was read.
    for await (const [piece] of on(client, 'data', { signal: AbortSignal.timeout(DEADLINE_MS) })) {
      if (/\n./.test(String(piece)) || !String(piece).startsWith('SSH-')) return;
    }
  };
  for (let round = 0; round <= 20; round += 1) await Promise.all(Array.from({ length: 100 }, greeted));
  assert.deepEqual([open, refusals], [2_100, []]);
  const costly = new ssh2.Client();
  costly.connect({
    host: '127.0.0.1',
    port,
    username: 'any',
    algorithms: { kex: ['diffie-hellman-group18-sha512'] },
  });
  await assert.rejects(once(costly, 'ready'), /no matching key exchange algorithm/);
  gateway.close();
  await eventually('all are gone, though none closes its end', () => open === 0);
});

test('A44: a client that asks twice for a shell harms nobody, and a session that the node refuses is recorded no longer', async (t) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const hostKeys = [privateKey.export({ type: 'sec1', format: 'pem' })];
  const folder = mkdtempSync(join(tmpdir(), 'xylem-recordings-'));
  const recordings = new RecordingStore({
    folder,
    maxBytes: 1_000_000,
    onProblem: () => undefined,
    onRemoved: () => undefined,
  });
  const started: Recording[] = [];
  const serve = async (onSession: (client: ssh2.Connection) => void): Promise<ssh2.Client> => {
    const server = new ssh2.Server({ hostKeys }, (client) => {
      client.on('error', () => undefined);
      client.on('authentication', (context) => context.accept());
      onSession(client);
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = new ssh2.Client();
    t.after(() => {
      client.destroy();
      server.close();
    });
    const { port } = server.address() as AddressInfo;
    client.connect({ host: '127.0.0.1', port, username: 'any', password: 'any' });
    await once(client, 'ready');
    return client;
  };
  t.after(() => rmSync(folder, { recursive: true }));
  const node = await serve((client) => client.on('session', (_accept, reject) => reject()));
  const record = async (size: TerminalDimensions): Promise<Recording> => {
    const recording = await recordings.start({ user: 'alice', login: 'any', address: 'web.berlin:22' }, size);
    started.push(recording);
    return recording;
  };
  const login = {
    user: 'alice',
    client: node,
    login: 'any',
    address: 'web.berlin:22',
    tunnel: () => undefined,
    isRecorded: true,
    record,
    end: () => undefined,
  };
  const { signal } = new AbortController();
  const user = await serve((client) =>
    client.on('session', (accept) =>
      relaySession(accept(), new PassThrough(), Promise.resolve(login), signal, () => undefined),
    ),
  );
  // A hostile client asks for two shells in one session, which has nowhere to run the second.
  const protocol = Reflect.get(user, '_protocol') as Record<'session' | 'shell', (...values: unknown[]) => void>;
  protocol.session(99, 65_536, 32_768);
  protocol.shell(0, false);
  protocol.shell(0, false);
  user.shell(() => undefined);
  await eventually('the recording is over', () => started[0]?.isRunning === false);
});
