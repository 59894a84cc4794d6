import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { joinByToken, joinFleet, renewIdentity } from '@xylem/api';
import type { EnrolmentError } from '@xylem/api';
import { installIdentity, listRootNames, parseJoinToken } from '@xylem/pki';
import { VERSION } from '@xylem/service/version';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { finishJoin, joinOrResume } from '../join/rejoin.ts';
import { runCommand, runXylem, startXylem } from '../../testing/run.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-machines-'));
const stops: (() => Promise<unknown>)[] = [];
let port = 0;
let pin = '';

const run = (...args: readonly string[]) => runCommand([...args, '--admin-dir', join(directory, 'server', 'admin')]);

async function succeed(...args: readonly string[]): Promise<string> {
  const { status, out, err } = await run(...args);
  assert.equal(status, 0, err);
  return out;
}

const json = async (...args: readonly string[]) => JSON.parse(await succeed('machines', ...args, '--json'));
const listNames = async (...args: readonly string[]) => (await json('ls', ...args)).machines.map(({ name }) => name);

async function refuse(args: readonly string[], status: number, message: RegExp): Promise<void> {
  const result = await run('machines', ...args);
  assert.deepEqual([result.status, result.out], [status, ''], result.err);
  assert.match(result.err, message);
}

function start(args: readonly string[], input = ''): () => string {
  const child = startXylem(args, { HOME: directory });
  const closed = once(child, 'close');
  stops.push(() => (child.kill('SIGKILL'), closed));
  child.stdin.end(input);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  return () => output;
}

function stopIfPending(error: EnrolmentError): void {
  if (error.code === 'approval-pending') throw error;
}

/** Joins without starting an agent. Resolves with the identity, or with the device ID if it needs approval. */
function joinDevice(name: string, text: string): Promise<string> {
  const token = parseJoinToken(text.trim()) ?? assert.fail(text);
  const cluster = { addresses: [{ host: '127.0.0.1', port }], domain: 'xylem.internal', token };
  const device = { directory: join(directory, name), name, hardware: [name.padEnd(22, '_')] };
  return joinFleet({ ...cluster, ...device, onRetry: stopIfPending }).then(
    ({ facts }) => facts.identity,
    (error: unknown) => /device (\w{12}) is waiting/.exec(String(error))?.[1] ?? assert.fail(String(error)),
  );
}

before(async () => {
  port = Number((await freeAddress()).split(':')[1]);
  writeFileSync(join(directory, 'password'), 'a long enough password', { mode: 0o600 });
  const user = ['--user', 'alice', '--password-file', join(directory, 'password')];
  const address = ['--address', '127.0.0.1', '--port', String(port)];
  const server = start(['server', '--dir', join(directory, 'server'), ...address, ...user, '--site', 'first']);
  await eventually(() => server().includes('more machines'), { describe: server });
  pin = /--pin (\S+)/.exec(server())?.[1] ?? assert.fail(server());
  const token = await succeed('tokens', 'add', '--site', 'berlin', '--label', 'env=prod');
  const agent = start(['join', '--name', 'a1', '--dir', join(directory, 'a1'), '--node', 'web:80=127.0.0.1:9'], token);
  const shared = await succeed('tokens', 'add', '--uses', '2', '--site', 'tokyo', '--shared');
  for (const name of ['t1', 't2']) await joinDevice(name, shared);
  await eventually(async () => (await json('ls')).machines[0]?.nodes.length === 1, { describe: agent });
});

after(async () => {
  await Promise.all(stops.map((stop) => stop()));
  rmSync(directory, { recursive: true, force: true });
});

describe('a closed site', () => {
  it('is marked by machines ls, machines show, policy check and login', async () => {
    const site = (verb: string) => runXylem(['site', verb, '--dir', join(directory, 'a1')], { HOME: directory });
    await site('close');
    await eventually(() => succeed('machines', 'ls'), /^berlin\/a1 +online \(closed by its owner\) /m);
    assert.match(await succeed('machines', 'show', 'berlin/a1'), /^web\.berlin \(closed\) /m);
    assert.partialDeepStrictEqual((await json('ls')).machines[0], {
      state: 'online',
      nodes: [{ restriction: 'closed' }],
    });
    assert.match(
      await succeed('policy', 'check', 'alice', 'web.berlin:80'),
      /^allowed: .*; however, web\.berlin is closed by its owner, and refuses everyone/,
    );
    const login = start([
      'login',
      `--pin=${pin}`,
      '--root',
      `127.0.0.1:${port}`,
      '--user',
      'alice',
      '--password-file',
      join(directory, 'password'),
    ]);
    await eventually(login, /^closed by their owners: web\.berlin$/m);
    assert.doesNotMatch(login(), /available nodes/);
    await site('open');
    await eventually(() => succeed('machines', 'ls'), /^berlin\/a1 +online +\d/m);
  });
});

describe('the local administrator', () => {
  it('lists access requests and publications without a login', async () => {
    const env = { HOME: join(directory, 'nobody'), XYLEM_ADMIN_DIR: join(directory, 'server', 'admin') };
    for (const [command, expected] of [
      ['access', /^no open access requests/],
      ['publish', /^nothing is published/],
    ] as const) {
      const { out, err } = await runXylem([command, 'ls'], env);
      assert.match(out, expected, err);
    }
  });
});

describe('xylem machines', () => {
  it('lists machines with their state, version, nodes and labels', async () => {
    const text = await succeed('machines', 'ls');
    assert.match(text, new RegExp(`^berlin/a1 +online +${VERSION} +web +env=prod$`, 'm'));
    assert.match(text, /^tokyo\/t1 +joined .* ago +- +- +-$/m);
    const { lastSeenAt, ...berlin } = (await json('ls')).machines[0];
    assert.ok(Date.parse(lastSeenAt) > 0);
    assert.deepEqual(berlin, {
      name: 'berlin/a1',
      site: 'berlin',
      agent: 'a1',
      state: 'online',
      version: VERSION,
      labels: { env: 'prod' },
      nodes: [{ name: 'web', ports: [80], labels: {} }],
    });
    assert.deepEqual(await listNames('Tokyo'), ['tokyo/t1', 'tokyo/t2']);
    assert.deepEqual(await listNames('tokyo/t2'), ['tokyo/t2']);
    assert.deepEqual(await listNames('--label', 'env=prod'), ['berlin/a1']);
    await refuse(['ls', 'berlni'], 68, /did you mean berlin\?/);
    await refuse(['ls', 'berlin', '--pending'], 2, /--pending cannot be used with names/);
  });

  it('shows one machine, named by its site if it is the only one', async () => {
    await eventually('the claim', async () => (await json('show', 'berlin/a1')).tunnels[0]?.state === 'claimed');
    const text = await succeed('machines', 'show', 'berlin');
    for (const line of [/^machine: +berlin\/a1$/m, /^remote upgrades: +not opted in/m, /^certificate: +expires in/m])
      assert.match(text, line);
    assert.match(text, /^web\.berlin +80 [^]*^p1 +active /m);
    const offline = await json('show', 'tokyo/t1');
    assert.deepEqual([offline.state, offline.tunnels, offline.device.shared], ['joined', [], true]);
    assert.equal((await json('show', offline.device.id)).name, 'tokyo/t1');
    await refuse(['show', 'tokyo'], 2, /site tokyo has 2 machines; choose one: tokyo\/t1, tokyo\/t2/);
    await refuse(['show', 'berlin/a2'], 68, /no such machine: berlin\/a2; did you mean berlin\/a1/);
  });

  it("prints the registry's part, and fails, if no root proxy answers", async () => {
    const file = join(directory, 'server', 'root-proxy.yaml');
    const original = readFileSync(file, 'utf8');
    writeFileSync(file, original.replaceAll(`:${port}`, `:${(await freeAddress()).split(':')[1]}`));
    try {
      for (const args of [['ls'], ['show', 'berlin']]) {
        const { status, out, err } = await run('machines', ...args);
        assert.equal(status, 69, err);
        assert.match(out, /berlin\/a1/);
        assert.match(err, /^warning: .* are not shown: /);
      }
    } finally {
      writeFileSync(file, original);
    }
  });

  it('lists every machine on a registry that knows no root proxy, but cannot show one whole', async () => {
    const files = ['root-proxy.yaml', 'registry.yaml'].map((name) => join(directory, 'server', name));
    const originals = files.map((file) => readFileSync(file, 'utf8'));
    for (const [index, file] of files.entries())
      writeFileSync(file, originals[index].replace(index === 0 ? /^listen:/m : /^root:/m, 'unused:'));
    try {
      for (const [expected, ...args] of [
        [0, 'machines', 'ls'],
        [0, 'sites', 'ls'],
        [69, 'machines', 'show', 'berlin'],
      ]) {
        const { status, out, err } = await run(...args);
        assert.equal(status, expected, err);
        assert.match(out, /berlin/);
        assert.match(err, /contains no root proxy address; add --root/);
      }
    } finally {
      for (const [index, file] of files.entries()) writeFileSync(file, originals[index]);
    }
  });

  it('sets and removes labels of sites and nodes', async () => {
    const changed = await json('label', 'berlin/a1', 'ring=canary', '--remove', 'env');
    assert.deepEqual(changed, { site: 'berlin', node: null, labels: { ring: 'canary' }, changed: true });
    await succeed('machines', 'label', 'web.berlin', 'role=web');
    assert.deepEqual((await json('show', 'berlin')).nodes[0].labels, { role: 'web' });
    await refuse(['label', 'tokyo/t1', 'env=dev'], 2, /the 2 machines of site tokyo share its labels/);
    await refuse(['label', 'berlin/a2', 'env=dev'], 68, /no such machine/);
    await refuse(['label', 'berlin', 'ring=x', '--remove', 'ring'], 2, /cannot both set and remove ring/);
    await refuse(['label', 'berlin'], 2, /give labels to set/);
    assert.deepEqual(await listNames('--label', 'env'), []);
  });

  it('plans an upgrade as xylem agents does', async () => {
    const sums = join(directory, 'SHA256SUMS');
    writeFileSync(sums, `${'0'.repeat(64)}  xylem-90.0.0-linux-x64.gz\n`);
    const args = ['upgrade', 'berlin/a1', '--from', sums, '--dry-run'];
    const text = await succeed('machines', ...args);
    assert.match(text, /^berlin\/a1 .* skipped +not opted in/m);
    assert.equal(text, await succeed('agents', ...args));
  });

  it('lists, approves and denies waiting devices', async () => {
    const token = await succeed('tokens', 'add', '--uses', '2', '--require-approval');
    const [till, stray] = [await joinDevice('till', token), await joinDevice('stray', token)];
    assert.match(await succeed('machines', 'ls'), new RegExp(`^berlin/a1[^]*^${till} +pending`, 'm'));
    const waiting = await json('ls', '--pending');
    assert.deepEqual([waiting.machines, waiting.pending.map(({ id }) => id)], [[], [till, stray]]);
    assert.equal((await json('show', till)).state, 'pending');
    assert.equal((await json('deny', stray)).devices[0].state, 'denied');
    const partial = await run('machines', 'approve', till, '0'.repeat(12), '--json');
    assert.notEqual(partial.status, 0);
    assert.deepEqual(
      JSON.parse(partial.out).devices.map(({ id, state }) => [id, state]),
      [[till, 'approved']],
    );
    assert.deepEqual(await json('approve', '--all', '--yes'), { devices: [] });
    assert.equal(await joinDevice('till', token), 'leaf/device-till/agent/till');
  });

  it('lists and forgets whatever xylem devices, agents and labels do', async () => {
    for (const [own, other, expected] of [
      ['ls --devices', 'devices ls', /"denied"/],
      ['ls --devices --pending', 'devices ls --pending', /"devices": \[\]/],
      ['ls --upgrades berlin', 'agents ls berlin', /not opted in/],
      ['ls --all-labels', 'labels ls', /"role": "web"/],
      ['ls --all-labels Berlin/a1 tokyo', 'labels ls berlin', /"ring": "canary"/],
      ['ls --all-labels tokyo', 'labels ls tokyo', /"sites": \[\]/],
      ['ls --all-labels --label ring=none', 'labels ls --label ring=none', /"sites": \[\]/],
    ] as const) {
      const text = await succeed('machines', ...own.split(' '), '--json');
      assert.match(text, expected);
      assert.equal(text, await succeed(...other.split(' '), '--json'));
    }
    for (const flags of [
      '--devices --label=a',
      '--devices --all-labels',
      '--upgrades --all-labels',
      '--upgrades --pending',
    ])
      await refuse(['ls', ...flags.split(' ')], 2, /cannot be used with/);
    await refuse(['ls', '--devices', 'berlin'], 2, /--devices takes no names/);
    const { id } = (await json('ls', '--devices')).devices.find(({ state }) => state === 'denied');
    assert.equal(await succeed('machines', 'forget', id), `device ${id} removed from the list\n`);
    assert.doesNotMatch(await succeed('machines', 'ls', '--devices'), /denied/);
  });

  it('removes one machine or a whole site, and nothing for a malformed name', async () => {
    for (const name of ['tokyo/', '/t1', 'tokyo/t1/x', '']) await refuse(['rm', name, '--yes'], 2, /invalid machine/);
    await refuse(['rm', 'tokyo/x9', '--yes'], 68, /run: xylem machines rm tokyo\/x9 --force/);
    assert.deepEqual((await json('rm', 'tokyo/x9', '--yes', '--force')).agents, ['x9']);
    assert.deepEqual((await json('rm', 'Tokyo/T1', '--yes')).agents, ['t1']);
    assert.deepEqual(await listNames('tokyo'), ['tokyo/t2']);
    await refuse(['show', 'tokyo/t1'], 68, /is revoked .*xylem tokens add --site tokyo --name t1/);
    assert.match(await succeed('machines', 'rm', 'tokyo', '--yes'), /^site tokyo removed\n {2}revoked agents: t2/);
    assert.deepEqual(await listNames(), ['berlin/a1', 'device-till/till']);
  });

  it('marks a machine for unattended return, and doctor prints the approval of its earlier key', async () => {
    const token = parseJoinToken((await succeed('tokens', 'add', '--site', 'pi', '--unattended-return')).trim());
    const [disk, addresses] = [join(directory, 'pi'), [{ host: '127.0.0.1', port }]];
    const image = await joinByToken({
      directory: disk,
      addresses,
      domain: 'xylem.internal',
      token,
      as: { role: 'agent', name: 'a1' },
    });
    await eventually(async () => /unattended return: +allowed/.test((await run('machines', 'show', 'pi/a1')).out));
    assert.match(await succeed('machines', 'set', 'pi/a1', '--no-unattended-return'), /needs approval/);
    assert.match((await run('machines', 'set', 'pi/a1')).err, /nothing to change/);
    assert.match((await run('machines', 'set', 'pi/a2', '--unattended-return')).err, /has not joined/);
    await renewIdentity(disk, addresses);
    installIdentity(disk, image);
    await assert.rejects(renewIdentity(disk, addresses), { code: 'approval-pending' });
    const { out } = await run('doctor');
    const command = /pi\/a1 .*earlier key.* run: xylem (machines approve \w+)$/m.exec(out)?.[1] ?? assert.fail(out);
    await succeed(...command.split(' '));
    assert.equal((await renewIdentity(disk, addresses)).facts.generation, 3);
  });

  for (const [moment, from, to, isGranted] of [
    ['before', 'oslo', 'bergen', false],
    ['after', 'malmo', 'lund', true],
  ])
    it(`repeats a rename killed ${moment} its token was spent, although the agent has renewed since`, async (t) => {
      const [disk, addresses] = [join(directory, from), [{ host: '127.0.0.1', port }]];
      const request = { directory: disk, addresses, domain: 'xylem.internal', as: { role: 'agent', name: 'a1' } };
      await joinByToken({ ...request, token: parseJoinToken((await succeed('tokens', 'add', '--site', from)).trim()) });
      const token = parseJoinToken((await succeed('tokens', 'add', '--site', to)).trim());
      // A join that waits for a silent server has left the same files as one that was killed.
      const silent = createServer().listen(0, '127.0.0.1');
      await once(silent, 'listening');
      const waiting = joinOrResume({
        ...request,
        token,
        addresses: [{ host: '127.0.0.1', port: silent.address().port }],
      });
      const [socket] = await once(silent, 'connection');
      t.after(() => (silent.close(), socket.destroy(), assert.rejects(waiting)));
      if (isGranted)
        await assert.rejects(joinByToken({ ...request, token, onIssued: () => assert.fail('killed') }), /killed/);
      await renewIdentity(disk, addresses);
      for (const attempt of ['repeated', 'resumed']) {
        const { facts, formerLeaf } = await joinOrResume({ ...request, token });
        assert.deepEqual([facts.identity, formerLeaf], [`leaf/${to}/agent/a1`, from], attempt);
      }
      finishJoin(disk);
      await assert.rejects(joinOrResume({ ...request, token }), { code: 'token-refused' });
      assert.equal((await renewIdentity(disk, addresses)).facts.identity, `leaf/${to}/agent/a1`);
    });

  it('resumes a rename that release 0.6 left unfinished', async () => {
    const token = parseJoinToken((await succeed('tokens', 'add', '--site', 'turku')).trim());
    const [disk, addresses] = [join(directory, 'unfinished'), [{ host: '127.0.0.1', port }]];
    const request = { directory: disk, addresses, domain: 'xylem.internal', token, as: { role: 'agent', name: 'a1' } };
    const { material } = await joinByToken(request);
    const digest = hash('sha256', `${token.secret.reveal()},a1,${material.key.trim()}`);
    writeFileSync(join(disk, 'join-unfinished'), [digest, 'espoo', ...listRootNames(material.ca)].join('\n'));
    const { facts, formerLeaf } = await joinOrResume(request);
    assert.deepEqual([facts.identity, formerLeaf], ['leaf/turku/agent/a1', 'espoo']);
  });
});
