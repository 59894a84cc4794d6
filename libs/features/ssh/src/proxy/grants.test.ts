/** Uses of an open connection that make no new connection to the node: each gets the answer that a dial would get. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { createServer, request as httpRequest } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, before, describe, test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { WebSocket } from 'ws';
import { NodeSshClient } from './node-ssh.ts';
import { runScript, SSH_ACCOUNT, SshDeployment } from './testing/ssh-deployment.ts';
import { connectThrough } from '@xylem/root-proxy/testing/world';

const OPEN = `{ name: open, allow: [everyone], leaves: [berlin], nodes: ['*'], logins: [${SSH_ACCOUNT}, other] }`;
const WITHOUT_ACCOUNT = OPEN.replace(`${SSH_ACCOUNT}, `, '');
/** Every node is on loopback, so these keys restrict it by its address. */
const BY_ADDRESS = 'leaves: [berlin], networks: [127.0.0.0/8]';

describe('grants', () => {
  let sshd: SshdProcess;
  let deployment: SshDeployment;
  const app = createServer((_request, response) => response.end('page'));
  const sockets: WebSocket[] = [];

  before(async () => {
    sshd = await startSshd();
    await new Promise<void>((resolve) => app.listen(0, '127.0.0.1', resolve));
    const { port } = app.address() as AddressInfo;
    deployment = await SshDeployment.start({ web: sshd, wiki: port, 'xylem-kubernetes': port }, `rules: [${OPEN}]`);
  });
  after(async () => {
    for (const socket of sockets) socket.terminate();
    await deployment.world.close();
    await sshd.dispose();
    app.close().closeAllConnections();
  });

  const login = (user: string): string => deployment.world.login(user, undefined, randomBytes(16).toString('hex'));

  /** Sets a policy, and waits until the agent has it: a dial that only this policy allows waits for that. */
  async function setPolicy(rules: readonly string[], more = ''): Promise<void> {
    const user = `u${randomBytes(4).toString('hex')}`;
    await deployment.world.addUsers([user]);
    const marker = `{ name: ${user}, allow: [${user}], leaves: [berlin], nodes: [wiki] }`;
    const scoped = rules.map((rule) => rule.replace('[everyone]', '[alice, bob]'));
    await deployment.setPolicy(
      `${more}\napps: { wiki.example: 'wiki.berlin:80' }\nrules: [${[...scoped, marker].join()}]`,
    );
    for (let attempt = 1; ; attempt += 1) {
      const { head, client } = await connectThrough(deployment.proxy, 'wiki.berlin:80', login(user));
      client.socket.destroy();
      if (head.startsWith('HTTP/1.1 200')) return;
      assert.ok(attempt < 20, head);
    }
  }

  function terminal(path: string, token: string) {
    const messages: Record<string, string>[] = [];
    const socket = new WebSocket(`ws://127.0.0.1:${deployment.port}/terminals/${path}`, {
      headers: { authorization: `Bearer ${token}` },
    });
    sockets.push(socket);
    const send = (message: object): void => socket.send(JSON.stringify(message));
    socket.on('open', () => send({ kind: 'start', login: SSH_ACCOUNT, columns: 80, rows: 24 }));
    socket.on('message', (data: Buffer, isBinary) => isBinary || messages.push(JSON.parse(data.toString())));
    const receive = (kinds: string, key = 'kind') =>
      eventually(kinds, () => messages.find((one) => kinds.includes(one['kind'] ?? '') && one[key]));
    return { send, receive, messages };
  }

  async function listFiles(token: string): Promise<{ status: number; error?: string; code?: string }> {
    const base = `http://127.0.0.1:${deployment.port}/api/files/web.berlin:80`;
    const headers = { authorization: `Bearer ${token}` };
    const loggedIn = await fetch(`${base}/log-in`, {
      method: 'POST',
      headers,
      body: JSON.stringify({ login: SSH_ACCOUNT }),
    });
    const answer = await loggedIn.json();
    if (answer.kind !== 'open') return { ...answer, status: loggedIn.ok ? 401 : loggedIn.status };
    const listed = await fetch(`${base}/list?path=${sshd.directory}`, { headers });
    return { ...(await listed.json()), status: listed.status };
  }

  function fetchApp(token: string): Promise<number | undefined> {
    const headers = { host: 'wiki.example', 'proxy-authorization': `Bearer ${token}` };
    return new Promise((resolve, reject) => {
      httpRequest({ port: deployment.port, host: '127.0.0.1', headers, agent: false }, (response) =>
        resolve(response.resume().statusCode),
      )
        .on('error', reject)
        .end();
    });
  }

  test('the file browser asks for an account only on a node that the user can reach', async () => {
    await setPolicy(["{ name: open, allow: [alice], leaves: [berlin], nodes: ['*'] }"]);
    const logIn = async (user: string) => {
      const url = `http://127.0.0.1:${deployment.port}/api/files/web.berlin:80/log-in`;
      const headers = { authorization: `Bearer ${login(user)}` };
      return (await fetch(url, { method: 'POST', headers, body: '{"login":""}' })).json();
    };
    assert.equal((await logIn('alice')).kind, 'login');
    assert.match((await logIn('bob')).error, /no rule of the policy allows web\.berlin:80 to bob/);
  });

  test('A93: with mfa on a subnet, a login without a factor gets neither the terminal nor the files of another', async () => {
    await setPolicy([OPEN]);
    const [first, second] = [login('alice'), login('alice')];
    const opened = terminal('open/web.berlin:80', first);
    const { id } = await opened.receive('open');
    assert.equal((await listFiles(first)).status, 200);
    await setPolicy([OPEN, `{ name: production, allow: [alice], ${BY_ADDRESS}, mfa: 10m }`]);
    const refused = await terminal(`resume/${id}`, second).receive('open ended');
    assert.deepEqual([refused['kind'], refused['code']], ['ended', 'mfa-required']);
    const files = await listFiles(second);
    assert.deepEqual([files.status, files.code], [403, 'mfa-required']);
    assert.ok(!opened.messages.some(({ kind }) => kind === 'moved' || kind === 'ended'));
    await setPolicy([OPEN]);
    assert.equal((await terminal(`resume/${id}`, second).receive('open ended'))['kind'], 'open');
    await deployment.audited(/"dial\.allowed".*"path":"terminal-takeover","grantOnly":true.*"rules":"open"/);
  });

  for (const restriction of [
    `deny: [bob], ${BY_ADDRESS}`,
    `seal: [bob], ${BY_ADDRESS}`,
    `record: [bob], leaves: [berlin], nodes: ['web:80']`,
    'seal: [bob], leaves: [berlin], nodes: [web]',
  ]) {
    test(`A96: "${restriction}" detaches a watcher and keeps the user from watching`, async () => {
      await setPolicy([OPEN]);
      const owner = terminal('open/web.berlin:80', login('alice'));
      await owner.receive('open');
      owner.send({ kind: 'share', isShared: true });
      const { code } = await owner.receive('shared', 'code');
      const watcher = terminal(`watch/${code}`, login('bob'));
      assert.equal((await watcher.receive('watching ended'))['kind'], 'watching');
      await setPolicy([OPEN, `{ name: out, ${restriction} }`]);
      assert.match((await watcher.receive('ended'))['detail'] ?? '', /rule out/);
      assert.equal((await terminal(`watch/${code}`, login('bob')).receive('watching ended'))['kind'], 'ended');
      await eventually(
        'the owner sees no watcher',
        () => owner.messages.findLast(({ kind }) => kind === 'shared')?.['watchers']?.length === 0,
      );
    });
  }

  test('A96: a subnet deny rule detaches a watcher even if the agent is too old to report the end of a grant', async (t) => {
    const hold = Reflect.get(NodeSshClient.prototype, 'holdWatchGrant');
    t.mock.method(NodeSshClient.prototype, 'holdWatchGrant', async function (this: NodeSshClient, ...args) {
      (await Reflect.apply(hold, this, args)).release();
      return { grant: undefined, ended: new Promise(() => undefined), release: () => undefined };
    });
    await setPolicy([OPEN]);
    const owner = terminal('open/web.berlin:80', login('alice'));
    await owner.receive('open');
    owner.send({ kind: 'share', isShared: true });
    const watcher = terminal(`watch/${(await owner.receive('shared', 'code'))['code']}`, login('bob'));
    assert.equal((await watcher.receive('watching ended'))['kind'], 'watching');
    await setPolicy([OPEN, `{ name: out, deny: [bob], ${BY_ADDRESS} }`]);
    assert.equal((await watcher.receive('ended'))['detail'], 'The policy no longer allows you to watch this shell.');
  });

  test('terminals and file sessions list the granted accounts, and say why another needs a password', async () => {
    await setPolicy([OPEN.replace(', other', '')]);
    const token = login('alice');
    const url = `http://127.0.0.1:${deployment.port}/api/files/web.berlin:80/log-in`;
    const request = { method: 'POST', headers: { authorization: `Bearer ${token}` }, body: '{"login":""}' };
    assert.deepEqual((await (await fetch(url, request)).json()).logins, [SSH_ACCOUNT]);
    await setPolicy([OPEN]);
    assert.deepEqual((await (await fetch(url, request)).json()).logins, [SSH_ACCOUNT, 'other'].sort());
    assert.deepEqual(
      (await terminal('open/web.berlin:80', token).receive('open'))['logins'],
      [SSH_ACCOUNT, 'other'].sort(),
    );
    await setPolicy([WITHOUT_ACCOUNT]);
    assert.equal(
      (await terminal('open/web.berlin:80', token).receive('login'))['problem'],
      `The policy does not grant you the account ${SSH_ACCOUNT} on this node. Enter its password or key, or connect as other with an empty password.`,
    );
  });

  test('A94: removing an account from logins closes its terminal and its file session', async () => {
    await setPolicy([OPEN]);
    const token = login('alice');
    const opened = terminal('open/web.berlin:80', token);
    await opened.receive('open');
    assert.equal((await listFiles(token)).status, 200);
    await setPolicy([WITHOUT_ACCOUNT]);
    assert.match((await opened.receive('ended'))['detail'] ?? '', new RegExp(`no longer allows .* as ${SSH_ACCOUNT}`));
    assert.notEqual((await listFiles(token)).status, 200);
    assert.notEqual((await listFiles(login('alice'))).status, 200);
  });

  test('A97: a connection that cutOpenConnections keeps open serves no new request and no other login', async () => {
    const keep = 'cutOpenConnections: false';
    await setPolicy([OPEN], keep);
    const token = login('alice');
    const opened = terminal('open/web.berlin:80', token);
    const { id } = await opened.receive('open');
    assert.deepEqual([(await listFiles(token)).status, await fetchApp(token)], [200, 200]);
    await setPolicy([WITHOUT_ACCOUNT, '{ name: out, deny: [alice], leaves: [berlin], nodes: [wiki] }'], keep);
    assert.equal(await fetchApp(token), 403);
    assert.match((await listFiles(token)).error ?? '', /no longer allows/);
    assert.match(
      (await terminal(`resume/${id}`, login('alice')).receive('open ended'))['detail'] ?? '',
      /no longer allows/,
    );
    assert.ok(!opened.messages.some(({ kind }) => kind === 'ended'));
  });

  test('A97: mfa on a subnet applies to a web app whose connection is already open', async () => {
    await setPolicy([OPEN]);
    const token = login('alice');
    assert.equal(await fetchApp(token), 200);
    await setPolicy([OPEN, `{ name: production, allow: [alice], ${BY_ADDRESS}, mfa: 10m }`]);
    assert.equal(await fetchApp(token), 403);
  });

  test("A98: a gateway forward to the node's localhost obeys the rules for the node's address", async () => {
    const { port } = app.address() as AddressInfo;
    const script = `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | ssh -o LogLevel=INFO -W localhost:${port} ${deployment.destination('web')}`;
    await setPolicy([OPEN]);
    assert.match((await runScript(script)).out, /page/);
    await setPolicy([OPEN, `{ name: out, deny: [alice], leaves: [berlin], networks: ['127.0.0.0/8:${port}'] }`]);
    assert.match((await runScript(script)).err, /rule out denies port/);
  });

  test('a node named xylem-kubernetes is an ordinary node on an agent that offers no cluster', async () => {
    await setPolicy([OPEN]);
    const { head, client } = await connectThrough(deployment.proxy, 'xylem-kubernetes.berlin:80', login('alice'));
    client.socket.destroy();
    assert.match(head, /^HTTP\/1\.1 200/);
  });
});
