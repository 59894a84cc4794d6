/** Compares uploads with what scp does, on a real sshd and as an account without privileges. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import ssh2 from 'ssh2';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { Archive } from './archive.ts';
import { DirectoryDeletion } from './file-changes.ts';
import type { BatchIndex } from './messages.ts';
import { RemoteFiles } from './remote-files.ts';
import { countRoundTrips } from './testing/round-trips.ts';
import { uploadBatch } from './upload-batch.ts';
import { Uploads } from './uploads.ts';

const IS_ROOT = process.getuid?.() === 0;
const ACCOUNT = IS_ROOT ? 'nobody' : userInfo().username;
/** An attribute, and an ACL that lets the user 4242 read. A file system that has neither is compared without them. */
const SET_ATTRIBUTES = `python3 -c "
import os, struct
os.setxattr('f', 'user.origin', b'kept')
entries = (1, 6, -1), (2, 4, 4242), (4, 0, -1), (16, 4, -1), (32, 0, -1)
os.setxattr('f', 'system.posix_acl_access', struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *e) for e in entries))
" || true`;
const DESCRIBE = `import os, stat
for name in sorted(os.listdir()):
  s = os.lstat(name)
  more = stat.S_ISREG(s.st_mode) and (open(name).read(), [(a, os.getxattr(name, a)) for a in os.listxattr(name)])
  print(name, oct(s.st_mode), s.st_uid, s.st_gid, s.st_nlink, more)`;

const CLOSED_FOLDER = 'chmod 555 .';
/** Each script prepares the destination `f`. The flag tells whether scp succeeds. */
const DESTINATIONS: readonly (readonly [name: string, script: string, isWritten: boolean])[] = [
  ['no file', 'true', true],
  ['the same size', 'printf OLD >f; own f; chmod 751 f', true],
  ['a longer file', 'echo much longer >f; own f; chmod 600 f', true],
  ["another user's writable file", 'printf o >f; chmod 666 f', true],
  ['a symbolic link', 'echo old >real; own real; ln -s real f', true],
  ['a link to nothing', 'ln -s real f', true],
  ['a hard link', 'echo old >f; own f; ln f second', true],
  ['an ACL and an attribute', `echo old >f; own f; ${SET_ATTRIBUTES}`, true],
  ['a folder that is not writable', `echo old >f; own f; ${CLOSED_FOLDER}`, true],
  ['no file in such a folder', 'chmod 555 .', false],
  ['a read-only file', 'echo old >f; own f; chmod 444 f', false],
];

for (const [server, flags] of Object.entries({ 'copies on the node': '', 'cannot copy': '-P copy-data' })) {
  describe(`uploads to a server that ${server}`, () => {
    let sshd: SshdProcess;
    const clients: ssh2.Client[] = [];
    const inside = (name: string): string => join(sshd.directory, name);

    before(async () => {
      sshd = await startSshd({ config: [`ForceCommand internal-sftp ${flags}`] });
      chmodSync(sshd.directory, 0o755);
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', inside('key')]);
      copyFileSync(inside('key.pub'), inside('authorized_keys'));
      writeFileSync(inside('source'), 'new');
      chmodSync(inside('source'), 0o666);
    });
    after(async () => {
      for (const client of clients) client.destroy();
      execFileSync('chmod', ['-R', 'u+rwx', sshd.directory]);
      await sshd.dispose();
    });

    async function connect(
      observe?: (client: ssh2.Client) => void,
    ): Promise<{ client: ssh2.Client; files: RemoteFiles; uploads: Uploads }> {
      const client = new ssh2.Client().on('error', () => undefined);
      clients.push(client);
      const [port, privateKey] = [Number(sshd.address.split(':')[1]), readFileSync(inside('key'))];
      await once(client.connect({ host: '127.0.0.1', port, username: ACCOUNT, privateKey }), 'ready');
      observe?.(client);
      const files = await RemoteFiles.open(client.setNoDelay(true));
      return { client, files, uploads: new Uploads(files) };
    }

    function prepare(script: string): string {
      const cwd = mkdtempSync(inside('case-'));
      const own = `own() { ${IS_ROOT ? `chown ${ACCOUNT}:4243 "$@"` : 'true'}; }`;
      execFileSync('sh', ['-ec', `${own}; chmod 777 .; ${script}`], { cwd, stdio: 'ignore' });
      return cwd;
    }

    const uploadTo = (folder: string, bytes = 3) => ({ path: `${folder}/f`, bytes, id: randomUUID(), isNew: false });
    const source = (content: string | Buffer): Readable => Readable.from([Buffer.from(content)]);

    /** Uploads a batch, and returns each entry's failure, or an empty string. */
    async function sendBatch(
      session: { files: RemoteFiles; uploads: Uploads },
      path: string,
      tree: Readonly<Record<string, string>>,
      {
        isNew = true,
        step = 'start',
        signal = new AbortController().signal,
      }: Partial<BatchIndex & { signal: AbortSignal }> = {},
    ): Promise<string[]> {
      const entries = Object.entries(tree).map(([name, content]) => ({ name, bytes: content.length, id: name }));
      const body = `${JSON.stringify({ entries, isNew, step })}\n${step === 'stop' ? '' : Object.values(tree).join('')}`;
      const { failures } = await uploadBatch(
        { ...session, path, note: () => Promise.resolve() },
        Buffer.from(body),
        signal,
      );
      return failures.map((failure) => failure?.message ?? '');
    }

    test('the result is that of scp', async () => {
      const { files, uploads } = await connect();
      const options = ['-F', 'none', '-i', inside('key'), '-P', sshd.address.split(':')[1] ?? ''];
      options.push(
        '-oStrictHostKeyChecking=no',
        `-oUserKnownHostsFile=${inside('known')}`,
        '-oKexAlgorithms=curve25519-sha256',
      );
      const describeFolder = (cwd: string): string => execFileSync('python3', ['-c', DESCRIBE], { cwd }).toString();
      for (const [name, script, isWritten] of DESTINATIONS) {
        if (flags !== '' && script.endsWith(CLOSED_FOLDER)) continue;
        const [theirs, ours, batched] = [prepare(script), prepare(script), prepare(script)];
        const scp = spawnSync('scp', [...options, inside('source'), `${ACCOUNT}@127.0.0.1:${theirs}/f`]);
        const [{ status }] = await Promise.allSettled([uploads.write(uploadTo(ours), 0, source('new'))]);
        assert.deepEqual(
          [scp.status === 0, status === 'fulfilled'],
          [isWritten, isWritten],
          `${name} ${scp.stderr.toString()}`,
        );
        const [failure] = await sendBatch({ files, uploads }, batched, { f: 'new' }, { isNew: false });
        assert.equal(failure === '', isWritten, name);
        const expected = describeFolder(theirs);
        assert.deepEqual([describeFolder(ours), describeFolder(batched)], [expected, expected], name);
      }
    });

    test('an interrupted replacement leaves the old file whole, is private, and resumes on a new connection', async () => {
      const content = randomBytes(300_000);
      for (const script of flags === '' ? ['true', CLOSED_FOLDER] : ['true']) {
        const folder = prepare(`echo old >f; own f; ${script}`);
        const [upload, first] = [uploadTo(folder, content.length), await connect()];
        await first.uploads.write(upload, 0, source(content.subarray(0, 100_000)));
        first.client.destroy();
        await assert.rejects(first.uploads.write(upload, 100_000, source('x')), { status: 503 });
        assert.equal(readFileSync(upload.path, 'utf8'), 'old\n');
        for (const name of readdirSync(folder))
          assert.ok(name === 'f' || (statSync(join(folder, name)).mode & 0o77) === 0);
        const { uploads } = await connect();
        assert.equal((await uploads.progress({ ...upload, id: 'another upload of this size' })).bytes, 0);
        assert.deepEqual(await uploads.progress(upload), { bytes: 100_000, isDone: false });
        await uploads.write(upload, 100_000, source(content.subarray(100_000)));
        assert.deepEqual([readFileSync(upload.path).equals(content), readdirSync(folder)], [true, ['f']]);
        assert.equal((await uploads.progress(upload)).isDone, true);
      }
    });

    if (flags !== '') {
      test('a connection that is lost while the old inode is written leaves a whole file, and no wider access', async (t) => {
        const folder = prepare(`echo old >f; own f; chmod 640 f; ${SET_ATTRIBUTES}`);
        const [upload, first] = [uploadTo(folder), await connect()];
        const { ino, mode } = statSync(upload.path);
        t.mock.method(first.files, 'read', async function* () {
          yield Buffer.from('n');
          await first.files.stat(folder);
          first.client.destroy();
        });
        await assert.rejects(first.uploads.write(upload, 0, source('new')), { status: 503 });
        assert.deepEqual([readFileSync(upload.path, 'utf8'), statSync(upload.path).mode & 0o777], ['new', 0o600]);

        await (await connect()).uploads.write(upload, 0, source('new'));
        assert.deepEqual([readFileSync(upload.path, 'utf8'), readdirSync(folder)], ['new', ['f']]);
        assert.partialDeepStrictEqual(statSync(upload.path), { ino, mode });
      });

      test('a file that could only be written in place is refused, and one without hard links keeps its mode', async (t) => {
        const { files, uploads } = await connect();
        const closed = prepare(`echo old >f; own f; ${CLOSED_FOLDER}`);
        await assert.rejects(uploads.write(uploadTo(closed), 0, source('new')), /The file is unchanged/);
        assert.deepEqual([readFileSync(`${closed}/f`, 'utf8'), readdirSync(closed)], ['old\n', ['f']]);

        const folder = prepare('true');
        await uploads.write(uploadTo(folder), 0, source('old'));
        chmodSync(`${folder}/f`, 0o640);
        t.mock.method(files, 'hardLink', () => Promise.reject(new Error('not supported')));
        await uploads.write(uploadTo(folder), 0, source('new'));
        assert.deepEqual([readFileSync(`${folder}/f`, 'utf8'), statSync(`${folder}/f`).mode & 0o777], ['new', 0o640]);
      });
      return;
    }

    test('a connection that is lost during the last step leaves the new file whole', async () => {
      const folder = prepare('truncate -s 50M f; own f');
      const content = randomBytes(20_000_000);
      const [upload, { client, uploads }] = [uploadTo(folder, content.length), await connect()];
      const pieces = Array.from({ length: 400 }, (_, index) => content.subarray(index * 50_000, (index + 1) * 50_000));
      const writing = uploads.write(upload, 0, Readable.from(pieces));
      const hasBegun = (): boolean => statSync(upload.path).size === content.length;
      while (!hasBegun()) await Promise.race([writing, new Promise(setImmediate)]);
      client.destroy();
      await writing.catch(() => undefined);
      await eventually('the whole file', () => readFileSync(upload.path).equals(content));
    });

    test('an upload that is refused, stopped or abandoned leaves no partial file', async () => {
      const { uploads } = await connect();
      for (const [script, refusal] of [
        ['mkdir f', /A folder has this name/],
        ['mkfifo f', /A special file has this name/],
        ['echo theirs >f; own f', /created in the meantime/],
      ] as const) {
        const [early, late] = [prepare(script), prepare('true')];
        await assert.rejects(uploads.write({ ...uploadTo(early), isNew: true }, 0, source('n')), refusal);
        const upload = { ...uploadTo(late), isNew: true };
        await uploads.write(upload, 0, source('n'));
        execFileSync('sh', ['-c', script.replace('; own f', '')], { cwd: late });
        await assert.rejects(uploads.write(upload, 1, source('ew')), refusal);
        assert.deepEqual([readdirSync(early), readdirSync(late)], [['f'], ['f']]);
      }
      const folder = prepare('true');
      const [stopped, abandoned] = [uploadTo(folder), uploadTo(folder)];
      await assert.rejects(uploads.write(uploadTo(folder), 0, source('too long')), /exceeds/);
      for (const upload of [stopped, abandoned]) await uploads.write(upload, 0, source('n'));
      await uploads.discard(stopped);
      assert.equal(readdirSync(folder).length, 1);
      await uploads.discardUnfinished();
      assert.deepEqual(readdirSync(folder), []);
      await assert.rejects(uploads.write(abandoned, 1, source('ew')), /no longer on the node/);
    });

    test('a replacement for which the disk has no room leaves the old file whole', async (t) => {
      const [folder, { files, uploads }] = [prepare('printf o >f; own f'), await connect()];
      const { bavail, bfree, bsize } = statfsSync(folder);
      // Other programs write to this disk meanwhile.
      for (const [isRoot, blocks] of [
        [false, bavail],
        [true, bfree],
      ] as const)
        assert.ok(Math.abs((await files.measureFreeBytes(folder, isRoot)) - blocks * bsize) < 2 ** 28);
      t.mock.method(files, 'measureFreeBytes', (_path: string, isRoot: boolean) => Promise.resolve(isRoot ? 9 : 1));
      await assert.rejects(uploads.write(uploadTo(folder), 0, source('new')), /no room/);
      assert.deepEqual([readFileSync(`${folder}/f`, 'utf8'), readdirSync(folder)], ['o', ['f']]);
    });

    test('each entry of a batch has its own outcome, and replaces nothing', async () => {
      const folder = prepare('echo theirs >taken; own taken; touch file; mkdir -m 777 there');
      const expected = [
        ['there/', /^$/],
        ['there/a', /^$/],
        ['taken', /created in the meantime/],
        ['file/', /A file has the name/],
        ['file/b/', /A file has the name/],
        ['file/b/c', /A file has the name/],
        ['../up', /Invalid path/],
        ['/top', /Invalid path/],
        ['there', /A folder has this name/],
        ['last', /^$/],
      ] as const;
      const tree = Object.fromEntries(expected.map(([name]) => [name, name.endsWith('/') ? '' : name]));
      const failures = await sendBatch(await connect(), folder, tree);
      for (const [index, [name, failure]] of expected.entries()) assert.match(failures[index] ?? '?', failure, name);
      assert.deepEqual(readdirSync(folder, { recursive: true, encoding: 'utf8' }).toSorted(), [
        'file',
        'last',
        'taken',
        'there',
        'there/a',
      ]);
      assert.deepEqual(
        ['taken', 'last'].map((name) => readFileSync(join(folder, name), 'utf8')),
        ['theirs\n', 'last'],
      );
    });

    test("a batch that loses its connection is repeated or stopped on another, and spares someone else's file", async (t) => {
      const tree = { done: 'one', cut: 'two', theirs: 'six' };
      for (const step of ['repeat', 'stop'] as const) {
        const [folder, first] = [prepare('true'), await connect()];
        await sendBatch(first, folder, { done: 'one' });
        t.mock.method(first.files, 'writeAndClose', () => (first.client.destroy(), first.files.closed));
        assert.match((await sendBatch(first, folder, { cut: 'two' })).join(), /lost/);
        assert.match(readdirSync(folder).toSorted().join(), /^\.\w+\.part,done$/);
        writeFileSync(join(folder, 'theirs'), 'ten');
        const failures = await sendBatch(await connect(), folder, tree, { step });
        assert.deepEqual(failures.map(Boolean), [false, false, step === 'repeat']);
        const contents = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'utf8'));
        assert.deepEqual(contents.toSorted(), step === 'repeat' ? ['one', 'ten', 'two'] : ['one', 'ten']);
      }
    });

    test('a batch that is aborted leaves the old files, and no partial file', async (t) => {
      const [folder, session, stop] = [prepare('printf old >f; own f'), await connect(), new AbortController()];
      t.mock.method(
        session.files,
        'writeAndClose',
        (handle: Buffer) => (stop.abort(), session.files.closeHandle(handle)),
      );
      await assert.rejects(sendBatch(session, folder, { f: 'new', g: 'new' }, { isNew: false, signal: stop.signal }));
      assert.deepEqual([readdirSync(folder), readFileSync(`${folder}/f`, 'utf8')], [['f'], 'old']);
    });

    test('the round trips of an operation do not grow with each file or folder, and its handles are bounded', async () => {
      const counter = countRoundTrips();
      const session = await connect(counter.observe);
      const { files } = session;
      const folder = prepare('mkdir many; cd many; seq 3000 | xargs touch; ln -s 1 a; ln -s 2 b; chmod 777 .');
      const flat = Object.fromEntries(Array.from({ length: 250 }, (_, index) => [`f${index}`, 'x'.repeat(4_096)]));
      const grown = Object.fromEntries(Object.keys(flat).map((name) => [name, 'y'.repeat(5_000)]));
      const nested: Record<string, string> = { 'tree/': '' };
      for (let index = 0; index < 30; index += 1) {
        const [upper, lower] = [`tree/${index}/`, `tree/${index}/sub/`];
        Object.assign(nested, { [upper]: '', [lower]: '', [`${upper}empty`]: '', [`${lower}f`]: 'z'.repeat(40_000) });
      }
      const upload = async (tree: Record<string, string>, isNew = true): Promise<void> =>
        assert.equal((await sendBatch(session, folder, tree, { isNew })).join(''), '');
      const operations: Record<string, readonly [most: number, run: () => Promise<unknown>]> = {
        'the first file': [5, () => upload({ first: 'x' })],
        'one file': [4, () => upload({ second: 'x' })],
        'new files': [6, () => upload(flat)],
        'replaced files': [24, () => upload(grown, false)],
        'nested folders': [5, () => upload(nested)],
        'a small listing': [2, () => files.list(`${folder}/tree`)],
        'a large listing': [4, async () => assert.equal((await files.list(`${folder}/many`)).entries.length, 3_002)],
        'an archive': [9, async () => buffer(new Archive(files, await files.list(`${folder}/tree`)).output)],
        'a nested deletion': [11, () => new DirectoryDeletion(files).run(`${folder}/tree`)],
        'a large deletion': [11, () => new DirectoryDeletion(files).run(`${folder}/many`)],
      };
      for (const [name, [most, run]] of Object.entries(operations)) {
        const rounds = await counter.measure(run);
        assert.ok(rounds <= most, `${name}: ${rounds} round trips`);
      }
      assert.equal(readFileSync(`${folder}/f249`, 'utf8'), grown['f249']);
      assert.deepEqual([counter.handles.most, counter.handles.open], [200, 0]);
    });

    test('an archive names the entries that cannot be read, and holds no empty stand-ins for them', async () => {
      const folder = prepare(`echo a >open; echo b >secret; truncate -s 1M large; mkdir closed listed; touch listed/c
        chmod 000 secret large closed; chmod 444 listed`);
      const { files } = await connect();
      writeFileSync(inside('zip'), await buffer(new Archive(files, await files.list(folder)).output));
      const unpacked = inside('unpacked');
      execFileSync('python3', ['-m', 'zipfile', '-e', inside('zip'), unpacked]);
      assert.deepEqual(readdirSync(folder.replace(sshd.directory, unpacked)), ['open']);
      assert.deepEqual(
        readFileSync(join(unpacked, 'FILES THAT ARE MISSING HERE.txt'), 'utf8').trim().split('\n').toSorted(),
        ['closed', 'large', 'listed', 'secret'].map((name) => `${folder}/${name}: permission denied`),
      );
    });
  });
}
