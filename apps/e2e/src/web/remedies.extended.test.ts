/** Provokes the messages about apps, runs the commands that they print, and checks that the problem is gone. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { join } from 'node:path';
import { test } from 'node:test';
import { CertificateForger } from '@xylem/e2e-kit/certificate-forger';
import { Machine, setConfigKeys } from '@xylem/e2e-kit/machine';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';

const POLICY = `admins: [alice]
rules: [{ name: all, allow: [alice], sites: ['*'], nodes: ['*'], publish: ['*.localhost'] }]
`;
const WORKS = /^ok +upstream: .* status 200$/m;
const makeCertificate = () => CertificateForger.selfSigned({ uris: [], hosts: ['inside.test'], usage: 'server' });

/** Answers like an app that allows only the host `localhost`, if `isChoosy` is set. */
const createApp = (isChoosy) => (request, response) =>
  response.writeHead(isChoosy && request.headers.host !== 'localhost' ? 403 : 200).end('Host check');

async function listen(t, server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return server.address().port;
}

async function addAgent(machine, name) {
  assert.equal(await (await machine.agent(join(machine.home, 'server'), name, ['--no-start'])).exited, 0);
  const file = join(machine.home, name, 'leaf-agent.yaml');
  setConfigKeys(file, { ops: { listen: await freeAddress() } });
  const agent = machine.start(['leaf-agent', '--config', file]);
  await machine.waitUntilReachable(name);
  return agent;
}

/** A server with the administrator alice, and the machines `nas` and `spare` at one site. */
async function startHome(t) {
  const machine = new Machine(t);
  const dir = join(machine.home, 'server');
  await machine.server(dir, { policy: { file: machine.secret('policy.yaml', POLICY) } });
  const [, spare] = await Promise.all(['nas', 'spare'].map((name) => addAgent(machine, name)));
  const run = (line, ...more) => machine.run([...line.split(' '), ...more]);
  const awaitShown = async (host, pattern) => (await eventually(() => run(`apps show ${host}`), pattern)).input;
  /** Runs the printed command that begins with `start`, after replacing its placeholders. */
  const follow = async (message, start, placeholders = {}, ...more) => {
    const [, command] = new RegExp(`xylem (${start}.*?)(?:$|[;,]| \\()`, 'm').exec(message) ?? assert.fail(message);
    const output = await run(
      command.replaceAll(/[A-Z][A-Z.:]+/g, (word) => placeholders[word] ?? word),
      ...more,
    );
    assert.match(output, /^0 /, `${command}: ${output}`);
    return output;
  };
  const [onNas, onServer] = [
    ['--dir', join(machine.home, 'nas')],
    ['--admin-dir', join(dir, 'admin')],
  ];
  return { machine, spare, run, awaitShown, follow, onNas, onServer };
}

test('the remedies for an upstream lead to a working app', async (t) => {
  const { machine, spare, run, awaitShown, follow, onNas } = await startHome(t);
  const port = await listen(t, createServer(createApp(false)));

  await t.test('an address in place of a node', async () => {
    const message = await run(`apps add wiki.localhost 127.0.0.1:${port}`);
    await follow(message, 'nodes add', {}, ...onNas);
    await run(`apps add wiki.localhost ${/the upstream (\S+)/.exec(message)[1].replace('SITE', 'berlin')}`);
    await awaitShown('wiki.localhost', WORKS);
  });

  await t.test('a node that nobody offers', async () => {
    await follow(await run(`apps add blog.localhost blog.berlin:${port}`), 'nodes add', {}, ...onNas);
    await awaitShown('blog.localhost', WORKS);
  });

  await t.test('a closed site, of which only the app opens', async () => {
    await run('site close', ...onNas);
    await follow(await awaitShown('wiki.localhost', /has closed/), 'site open', {}, ...onNas);
    await awaitShown('wiki.localhost', WORKS);
    await awaitShown('blog.localhost', /has closed/);
    await run('site open', ...onNas);
  });

  await t.test('a refused Host header, with and without hostHeader', async () => {
    await run(`nodes add sync:80=127.0.0.1:${await listen(t, createServer(createApp(true)))}`, ...onNas);
    await run('apps add sync.localhost sync.berlin:80');
    assert.match(await follow(await awaitShown('sync.localhost', /Host header/), 'apps set \\S+ --host'), WORKS);
    const message = await run('apps set sync.localhost --host-header wrong.test');
    assert.match(await follow(message, 'apps set \\S+ --host', { NAME: 'localhost' }), WORKS);
  });

  await t.test('an HTTPS upstream whose certificate changes, and that later speaks HTTP', async () => {
    const secure = createTlsServer(await makeCertificate(), createApp(false));
    await run(`nodes add pve:443=127.0.0.1:${await listen(t, secure)}`, ...onNas);
    await run('apps add pve.localhost pve.berlin:443');
    await awaitShown('pve.localhost', /with https:\/\//);
    assert.match(await run('apps set pve.localhost https://pve.berlin:443'), WORKS);
    secure.setSecureContext(await makeCertificate());
    secure.closeAllConnections();
    const pin = (await awaitShown('pve.localhost', /set "pin"/)).match(/sha256:\w+/g).at(-1);
    assert.match(await run(`apps set pve.localhost --pin ${pin}`), WORKS);
    assert.match(await run(`apps set pve.localhost https://wiki.berlin:${port}`), /with http:\/\//);
    const refusal = await run(`apps set pve.localhost http://wiki.berlin:${port}`);
    assert.match(await follow(refusal, 'apps set', { HOST: 'pve.localhost' }), WORKS);
  });

  await t.test('a machine that is offline, at a site that is not', async () => {
    await run(`nodes add tv=127.0.0.1:${port}`, '--dir', join(machine.home, 'spare'));
    await run(`apps add tv.localhost tv.berlin:${port}`);
    await awaitShown('tv.localhost', WORKS);
    await spare.stop();
    await eventually(() => run('doctor'), /app tv\.localhost: machine berlin\/spare, .* is offline; start its agent$/m);
    machine.start(['leaf-agent', '--config', join(machine.home, 'spare/leaf-agent.yaml')]);
    await awaitShown('tv.localhost', WORKS);
  });
});

test("the remedies for an app's name, users and keys work", async (t) => {
  const { machine, run, follow, onServer } = await startHome(t);
  const upstream = `nas.berlin:${machine.nodePort}`;
  await follow(await run('apps ls'), 'apps add', { HOST: 'wiki.localhost', 'NODE.SITE:PORT': upstream });
  await follow(await run(`apps add wiki.localhost ${upstream}`), 'apps set', { 'NODE.SITE:PORT': upstream });
  await follow(await run('apps show wiki.localhost'), 'apps set \\S+ --exclusive');
  await follow(await run('apps set wiki.localhost --source 192.0.2.1'), 'apps share', {
    HOST: 'wiki.localhost',
    CIDR: '192.0.2.1',
  });
  await run('apps http2 off wiki.localhost');
  await follow(await run('apps show wiki.localhost'), 'apps http2');
  await run('apps share wiki.localhost --name ci');
  await follow(await run('apps share wiki.localhost --name ci'), 'apps unshare');
  await follow(await run('apps share wiki.localhost --name ci'), 'apps unshare');
  await follow(await run(`publish wiki.localhost:spare.berlin:${machine.nodePort}`), 'apps share');

  assert.match(await run(`publish demo.localhost:spare.berlin:${machine.nodePort}`), /^0 /);
  await run('logout');
  await follow(await run(`apps add demo.localhost ${upstream}`, ...onServer), 'publish rm', {}, ...onServer);
  assert.match(await run(`apps add demo.localhost ${upstream}`, ...onServer), /^0 /);
});
