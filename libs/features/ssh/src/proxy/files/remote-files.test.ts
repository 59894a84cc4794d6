import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { queryObjects } from 'node:v8';
import ssh2 from 'ssh2';
import { Archive } from './archive.ts';
import { RemoteFiles } from './remote-files.ts';
import { Uploads } from './uploads.ts';

test('A43: an endless listing is truncated, and entries that name other directories are dropped', async (t) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const hostKeys = [privateKey.export({ type: 'sec1', format: 'pem' })];
  const stalled = Promise.withResolvers<void>();
  let stallingRequests = 0;
  const server = new ssh2.Server({ hostKeys }, (client) => {
    client.on('error', () => undefined);
    client.on('authentication', (context) => context.accept());
    client.on('session', (accept) =>
      accept().on('sftp', (acceptSftp) => {
        const sftp = acceptSftp();
        const attrs = { mode: 0o100644, uid: 0, gid: 0, size: 1, atime: 1, mtime: 1 };
        const own = Array.from({ length: 500 }, () => 'own');
        const names = ['../../up', 'a/b', '..', '', ...own].map((filename) => ({ filename, longname: '', attrs }));
        sftp.on('REALPATH', (id, filename) => sftp.name(id, [{ filename, longname: '', attrs }]));
        sftp.on('OPENDIR', (id, path) => sftp.handle(id, Buffer.from(path)));
        const none = [{ filename: '..', longname: '', attrs }];
        sftp.on('READDIR', (id, folder) => {
          if (folder.toString() === '/stalling' && (stallingRequests += 1) > 50) stalled.resolve();
          else sftp.name(id, folder.toString() === '/empty' ? none : names);
        });
        sftp.on('STAT', (id, path) => (path === '/own' ? sftp.attrs(id, attrs) : sftp.status(id, 2)));
        sftp.on('CLOSE', (id) => sftp.status(id, 0));
      }),
    );
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = new ssh2.Client();
  t.after(() => {
    client.destroy();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  client.connect({ host: '127.0.0.1', port, username: 'root', password: 'any' });
  await once(client, 'ready');
  const files = await RemoteFiles.open(client);
  const { entries, isCut } = await files.list('');
  assert.deepEqual([entries.length, isCut], [10_000, true]);
  assert.ok(entries.every(({ name }) => name === 'own'));
  assert.deepEqual(await files.list('/empty'), { path: '/empty', entries: [], isCut: true });
  // Entries beyond the limit must not stay in memory while other answers are outstanding.
  files.list('/stalling').catch(() => undefined);
  await stalled.promise;
  const held = queryObjects((await files.stat('/own')).constructor, { format: 'count' });
  assert.ok(held < 11_000, `${held} entries are in memory`);
  // Pending requests must settle when the node disconnects.
  const closing = assert.rejects(files.read('/own', 0).next(), /connection to the node was lost/);
  client.destroy();
  await closing;
});

test('A43: archiving endlessly nested directories stops at a limit', async () => {
  const own = { isLink: false, bytes: 0, modifiedMs: 0 };
  const entries = Array.from({ length: 5_000 }, () => ({ ...own, name: 'a', kind: 'folder' as const }));
  const list = async (path: string) => {
    await new Promise(setImmediate);
    return { path, entries, isCut: false };
  };
  const { output } = new Archive({ list } as unknown as RemoteFiles, await list('/home'));
  await assert.rejects(once(output.resume(), 'end'), /contains too many files/);
});

test('an archive has no two entries of one name, even if the node lists a name twice', async () => {
  const entry = { name: 'twice', kind: 'file', isLink: false, bytes: 1, modifiedMs: 0 };
  const list = (path: string) => Promise.resolve({ path, entries: [entry, entry], isCut: false });
  const files = { list, read: () => Readable.from([Buffer.from('x')]).iterator() } as unknown as RemoteFiles;
  const packed = await text(new Archive(files, await list('/FILES THAT ARE MISSING HERE.txt')).output);
  assert.ok(packed.includes('files/twice') && packed.includes('files/(1) twice'));
});

test('an upload fails, and replaces nothing, when the node reports an error at close', async (t) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const changes: string[] = [];
  const serve = (sftp: ssh2.SFTPWrapper): void => {
    sftp.on('STAT', (id) => sftp.status(id, 2));
    sftp.on('OPEN', (id) => sftp.handle(id, Buffer.from('part')));
    sftp.on('CLOSE', (id) => sftp.status(id, 4, 'Disk quota exceeded'));
    for (const request of ['WRITE', 'SETSTAT', 'RENAME', 'REMOVE']) {
      sftp.on(request, (id: number) => {
        changes.push(request);
        sftp.status(id, 0);
      });
    }
  };
  const server = new ssh2.Server({ hostKeys: [privateKey.export({ type: 'sec1', format: 'pem' })] }, (client) => {
    client.on('error', () => undefined);
    client.on('authentication', (context) => context.accept());
    client.on('session', (accept) => accept().on('sftp', (acceptSftp) => serve(acceptSftp())));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = new ssh2.Client();
  t.after(() => {
    client.destroy();
    server.close();
  });
  await once(
    client.connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, username: 'a' }),
    'ready',
  );
  const files = await RemoteFiles.open(client);
  const uploaded = new Uploads(files).write(
    { path: '/a', bytes: 1, id: '', isNew: false },
    0,
    Readable.from([Buffer.from('x')]),
  );
  await assert.rejects(uploaded, /Disk quota exceeded/);
  assert.deepEqual(changes, ['WRITE', 'REMOVE']);
});
