import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { get } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import type { BatchOutcome, Listing, UploadState } from './messages.ts';
import { AccessService } from '@xylem/wire/access';
import { claimedBy, World } from '@xylem/root-proxy/testing/world';
import type { WorldProxy } from '@xylem/root-proxy/testing/world';
import { FilesApi } from './files-api.ts';

const MEBIBYTE = 1_048_576;
const POLICY = `rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }
  - { name: watched, record: [everyone], leaves: ['*'], nodes: ['web:80'] }
`;

describe('file transfers', () => {
  let world: World;
  let sshd: SshdProcess;
  let proxy: WorldProxy;
  let folder: string;
  const headers = (): Record<string, string> => ({ authorization: `Bearer ${world.token('alice')}` });
  const urlOf = (verb: string, path: string, about: Readonly<Record<string, string>> = {}): string => {
    const query = new URLSearchParams({ path: join(folder, path), ...about });
    return `http://127.0.0.1:${proxy.ports.public}/api/files/web.berlin:80/${verb}?${query.toString()}`;
  };

  before(async () => {
    [world, sshd] = await Promise.all([World.create(undefined, POLICY), startSshd()]);
    const key = join(sshd.directory, 'own');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    appendFileSync(join(sshd.directory, 'authorized_keys'), readFileSync(`${key}.pub`));
    folder = join(sshd.directory, 'files');
    mkdirSync(folder);
    world.nodes.set('web', Number(sshd.address.split(':')[1]));
    proxy = await world.proxy('p1');
    await world.agent('berlin', 'a1');
    await eventually('the root proxy is claimed', () => claimedBy(proxy, 'a1'));
    const refused = await fetch(urlOf('list', ''), { headers: headers() });
    assert.equal(refused.status, 409, 'nobody has logged in');
    const proof = { kind: 'key', key: readFileSync(key, 'utf8'), passphrase: '' };
    const body = JSON.stringify({ login: userInfo().username, proof });
    const answer = await fetch(urlOf('log-in', ''), { method: 'POST', headers: headers(), body });
    assert.deepEqual(await answer.json(), { kind: 'open', login: userInfo().username, logins: ['alice'] });
  });
  after(async () => {
    await world.close();
    await sshd.dispose();
  });

  test('uploads in pieces, resumes an interrupted upload, and replaces a file only at the end', async () => {
    const content = randomBytes(3 * MEBIBYTE + 5);
    writeFileSync(join(folder, 'tool'), 'earlier');
    chmodSync(join(folder, 'tool'), 0o751);
    const about = { bytes: String(content.length), id: 'first' };
    const send = (at: number, piece: Buffer<ArrayBuffer>): Promise<Response> =>
      fetch(urlOf('upload', 'tool', { ...about, at: String(at) }), { method: 'POST', headers: headers(), body: piece });
    const state = async (answer: Promise<Response>): Promise<UploadState> =>
      (await (await answer).json()) as UploadState;
    const known = (): Promise<UploadState> => state(fetch(urlOf('upload', 'tool', about), { headers: headers() }));
    assert.deepEqual(await state(send(0, content.subarray(0, MEBIBYTE))), { bytes: MEBIBYTE, isDone: false });
    assert.equal(readFileSync(join(folder, 'tool'), 'utf8'), 'earlier');
    assert.equal((await send(MEBIBYTE + 7, content.subarray(MEBIBYTE + 7))).status, 409);
    assert.deepEqual(await known(), { bytes: MEBIBYTE, isDone: false });
    assert.deepEqual(await state(send(MEBIBYTE, content.subarray(MEBIBYTE))), { bytes: content.length, isDone: true });
    assert.ok(readFileSync(join(folder, 'tool')).equals(content));
    assert.equal(statSync(join(folder, 'tool')).mode & 0o777, 0o751);
    assert.equal((await known()).isDone, true);
    const rest = await fetch(urlOf('file', 'tool'), { headers: { ...headers(), range: `bytes=${MEBIBYTE}-` } });
    assert.equal(rest.status, 206);
    assert.ok(Buffer.from(await rest.arrayBuffer()).equals(content.subarray(MEBIBYTE)));
  });

  test('an upload without an ID never resumes, because the partial file may be that of another', async () => {
    const url = urlOf('upload', 'unnamed', { bytes: '6' });
    const send = async (body: string) => (await fetch(url, { method: 'POST', headers: headers(), body })).json();
    assert.deepEqual(await send('old'), { bytes: 3, isDone: false });
    assert.deepEqual(await (await fetch(url, { headers: headers() })).json(), { bytes: 0, isDone: false });
    assert.deepEqual(await send('newnew'), { bytes: 6, isDone: true });
    assert.equal(readFileSync(join(folder, 'unnamed'), 'utf8'), 'newnew');
  });

  test('audits each entry of a batch, and writes nothing if it cannot or the body is malformed', async (t) => {
    const entries = [
      { name: 'batch/', bytes: 0 },
      { name: 'batch/a', bytes: 1 },
      { name: 'batch/b', bytes: 2 },
    ];
    const index = JSON.stringify({
      entries: entries.map((entry) => ({ ...entry, id: 'x' })),
      isNew: true,
      step: 'start',
    });
    const send = (body: string) => fetch(urlOf('upload-batch', ''), { method: 'POST', headers: headers(), body });
    const statuses = async () =>
      ((await (await send(`${index}\nabb`)).json()) as BatchOutcome).failures.map((failure) => failure?.status);
    for (const body of ['', index, `${index}\nab`, `${index}\nabbc`, '{}\n'])
      assert.equal((await send(body)).status, 400);
    assert.equal((await send('x'.repeat(4 * MEBIBYTE + 1))).status, 413);
    const broken = t.mock.method(FilesApi.prototype, 'auditTransfer', () => Promise.reject(new Error('a full disk')));
    assert.deepEqual([await statuses(), existsSync(join(folder, 'batch'))], [[503, 503, 503], false]);
    broken.mock.restore();
    assert.deepEqual(await statuses(), [undefined, undefined, undefined]);
    assert.equal(readFileSync(join(folder, 'batch/b'), 'utf8'), 'bb');
    assert.deepEqual(
      proxy.log
        .filter((line) => line['kind'] === 'file.uploaded')
        .slice(-3)
        .map((line) => line['subject']),
      entries.map(({ name }) => `web.berlin:80${folder}/${name}`),
    );
  });

  test('audits a transfer before it starts, and rejects it if a required audit record cannot be written', async (t) => {
    writeFileSync(join(folder, 'seen'), 'seen');
    const line = (): Readonly<Record<string, unknown>> | undefined =>
      proxy.log.findLast((each) => each['kind'] === 'file.downloaded');
    assert.equal(await (await fetch(urlOf('file', 'seen'), { headers: headers() })).text(), 'seen');
    assert.deepEqual([line()?.['actor'], line()?.['subject']], ['user/alice', `web.berlin:80${join(folder, 'seen')}`]);
    t.mock.method(FilesApi.prototype, 'auditTransfer', () => Promise.reject(new Error('a full disk')));
    assert.equal((await fetch(urlOf('file', 'seen'), { headers: headers() })).status, 503);
  });

  test('names that are not UTF-8 can be listed, downloaded, replaced and archived', async () => {
    const onDisk = (name: string): Buffer => Buffer.concat([Buffer.from(folder), Buffer.from(name, 'latin1')]);
    mkdirSync(onDisk('/old/Büro'), { recursive: true });
    for (const name of ['é', 'è']) writeFileSync(onDisk(`/old/Büro/${name}`), name);
    const request = (verb: string, path: string): Promise<Response> => fetch(urlOf(verb, path), { headers: headers() });
    const list = async (path: string): Promise<string[]> =>
      ((await (await request('list', path)).json()) as Listing).entries.map(({ name }) => `${path}/${name}`).toSorted();
    const [office = ''] = await list('old');
    const files = await list(office);
    assert.deepEqual(await Promise.all(files.map(async (file) => (await request('file', file)).text())), ['è', 'é']);
    const upload = urlOf('upload', files[0] ?? '', { bytes: '3' });
    assert.equal((await fetch(upload, { method: 'POST', headers: headers(), body: 'new' })).status, 200);
    assert.equal(readFileSync(onDisk('/old/Büro/è'), 'utf8'), 'new');
    const archive = await (await request('archive', 'old')).text();
    assert.ok(files.every((file) => archive.includes(file)) && !archive.includes('MISSING'));
  });

  const change = async (verb: string, path: string, to?: string): Promise<number> => {
    const query = new URLSearchParams({ path: `${folder}/${path}`, ...(to && { to: `${folder}/${to}` }) });
    const url = `${urlOf(verb, '').split('?')[0]}?${query.toString()}`;
    return (await fetch(url, { method: 'POST', headers: headers() })).status;
  };

  test('deletes directories without following symbolic links', async () => {
    mkdirSync(join(folder, 'kept'));
    writeFileSync(join(folder, 'kept/data'), 'data');
    mkdirSync(join(folder, 'tree/a\n b/c'), { recursive: true });
    for (let index = 0; index < 100; index += 1) writeFileSync(join(folder, `tree/${index}`), '');
    for (const link of ['link', 'tree/a\n b/link']) symlinkSync(join(folder, 'kept'), join(folder, link));
    symlinkSync('missing', join(folder, 'tree/dangling'));
    for (const path of ['link/', 'link/.', 'kept/..', 'link\0/x'])
      assert.equal(await change('delete', path), 400, path);
    assert.deepEqual([await change('delete', 'link'), await change('delete', 'tree')], [200, 200]);
    assert.deepEqual(
      ['link', 'tree', 'kept/data'].map((path) => existsSync(join(folder, path))),
      [false, false, true],
    );
    assert.equal(
      proxy.log.findLast((line) => line['kind'] === 'file.deleted')?.['subject'],
      `web.berlin:80${folder}/tree/`,
    );
    assert.equal(await change('delete', 'tree'), 404);
  });

  test('creates and renames entries with unusual names, and never overwrites', async () => {
    assert.deepEqual([await change('new-folder', 'names'), await change('new-folder', 'names')], [200, 409]);
    const names = [' a+b %20&c=#? ', '-rf', 'line\nbreak', 'e\u0301 😀', '..\\*'];
    for (const name of names) {
      writeFileSync(join(folder, 'names/new'), name);
      assert.equal(await change('rename', 'names/new', `names/${name}`), 200);
    }
    assert.deepEqual(readdirSync(join(folder, 'names')).toSorted(), names.toSorted());
    symlinkSync('missing', join(folder, 'dangling'));
    for (const to of ['names/-rf', 'dangling']) assert.equal(await change('rename', 'names/..\\*', to), 409);
    assert.equal(await change('rename', 'names', 'names/inside'), 409);
    const failed = proxy.log.findLast((line) => line['kind'] === 'file.renamed');
    assert.deepEqual([failed?.['outcome'], JSON.stringify(failed).includes('names/inside')], ['failed', true]);
  });

  test('renames and deletes names that are not UTF-8, and tells them from the replacement character', async () => {
    mkdirSync(join(folder, 'latin'));
    writeFileSync(Buffer.concat([Buffer.from(`${folder}/latin/`), Buffer.of(0xe9)]), '');
    writeFileSync(join(folder, 'latin/\ufffd'), '');
    assert.equal(await change('delete', 'latin/\ufffd'), 200);
    assert.equal(await change('rename', 'latin/\uefe9', 'latin/caf\uefe9'), 200);
    assert.deepEqual(readdirSync(join(folder, 'latin'), 'latin1'), ['café']);
    assert.equal(await change('delete', 'latin'), 200);
    assert.equal(existsSync(join(folder, 'latin')), false);
  });

  test('changes nothing if a required audit record cannot be written', async (t) => {
    writeFileSync(join(folder, 'stays'), '');
    t.mock.method(FilesApi.prototype, 'auditTransfer', () => Promise.reject(new Error('a full disk')));
    const statuses = [change('delete', 'stays'), change('rename', 'stays', 'never'), change('new-folder', 'never')];
    assert.deepEqual(await Promise.all(statuses), [503, 503, 503]);
    assert.deepEqual([existsSync(join(folder, 'stays')), existsSync(join(folder, 'never'))], [true, false]);
  });

  test('A43: markup and escape sequences in file names stay text, and no file is rendered as a page', async () => {
    mkdirSync(join(folder, 'odd'));
    const names = ['<img src=x onerror=alert(1)>.html', '\u001b[2J\u001b]0;x\u0007', '..\\..\\up', "it's *"];
    for (const name of names) {
      writeFileSync(join(folder, 'odd', name), name);
      const { status, headers: answered } = await fetch(urlOf('file', `odd/${name}`), { headers: headers() });
      assert.deepEqual([status, answered.get('content-type')], [200, 'application/octet-stream']);
      assert.match(answered.get('content-disposition') ?? '', /^attachment; filename\*=UTF-8''[\w%.~!-]+$/);
    }
    const { entries } = (await (await fetch(urlOf('list', 'odd'), { headers: headers() })).json()) as Listing;
    assert.deepEqual(entries.map(({ name }) => name).toSorted(), names.toSorted());
    const packed = join(sshd.directory, 'odd.zip');
    const archive = await fetch(urlOf('archive', 'odd'), { headers: headers() });
    writeFileSync(packed, Buffer.from(await archive.arrayBuffer()));
    const listed = execFileSync('python3', ['-m', 'zipfile', '-l', packed], { encoding: 'utf8' });
    assert.match(listed, /^odd\/\.\._\.\._up /m);
    assert.doesNotMatch(listed, /\u001b/);
  });

  test('an archive names what it leaves out, and no two of its entries have one name', async () => {
    const path = (name: string) => join(folder, 'whole', name);
    mkdirSync(path(''));
    for (const name of ['a:b', 'a_b', 'a\\b']) writeFileSync(path(name), name);
    symlinkSync(folder, path('linked'));
    symlinkSync('nowhere', path('broken'));
    execFileSync('mkfifo', [path('pipe')]);
    const [packed, unpacked] = [join(sshd.directory, 'whole.zip'), join(sshd.directory, 'unpacked')];
    const archive = await fetch(urlOf('archive', 'whole'), { headers: headers() });
    writeFileSync(packed, Buffer.from(await archive.arrayBuffer()));
    execFileSync('python3', ['-m', 'zipfile', '-e', packed, unpacked]);
    const read = (...names: string[]) => readFileSync(join(unpacked, ...names), 'utf8');
    const contents = readdirSync(join(unpacked, 'whole')).map((name) => read('whole', name));
    assert.deepEqual([contents.toSorted(), read('whole', 'a_b')], [['a:b', 'a\\b', 'a_b'], 'a_b']);
    assert.deepEqual(read('FILES THAT ARE MISSING HERE.txt').trim().split('\n').toSorted(), [
      `${path('broken')}: a link to no regular file`,
      `${path('linked')}: a link to a folder`,
      `${path('pipe')}: not a regular file`,
    ]);
  });

  test('A43: a browser that stops reading a download pauses reads from the node', async () => {
    writeFileSync(join(folder, 'large'), '');
    truncateSync(join(folder, 'large'), 1_000 * MEBIBYTE);
    const request = get(urlOf('file', 'large'), { headers: headers() });
    const [answer] = (await once(request, 'response')) as [IncomingMessage];
    answer.pause();
    const carried = async (): Promise<number> => {
      const url = `http://127.0.0.1:${proxy.ports.public}/rpc${AccessService.listConnections.path}`;
      const listed = await fetch(url, { method: 'POST', headers: headers() });
      const { connections } = AccessService.listConnections.responseDeserialize(
        Buffer.from(await listed.arrayBuffer()),
      );
      return Math.max(...connections.map(({ downBytes }) => Number(downBytes)));
    };
    let [earlier, now] = [-1, await carried()];
    while (earlier !== now) {
      [earlier, now] = [now, await carried()];
      assert.ok(now < 32 * MEBIBYTE, `${now} bytes were read for nobody`);
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    request.destroy();
  });
});
