/** Stalls more HTTP/2 transfers than the limits admit, while the kernel limits the memory of one part of Xylem. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { formatTrustFlag, writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { childEnvironment, Service, xylemCommand } from '@xylem/harness';
import { createMemoryGroup, freeAddress, launcherIn, withoutMemoryGroups } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const MIB = 1_048_576;
const RETRY = { ...LONG_WAIT, intervalMs: 500, retryErrors: true };
const [APP, PUBLISHED] = ['app.localhost', 'public.localhost'];
const POLICY = `apps: { ${APP}: 'app.berlin:80' }
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: [${PUBLISHED}] }]`;
const PAYLOAD = Buffer.alloc(32 * MIB);
const STALL_MS = 15_000;
const UPLOAD = { ':method': 'PUT', ':path': '/stall' };

async function serve(request, response) {
  const [, action, size] = request.url.split('/');
  if (action === 'stall') return;
  if (action === 'download') return void response.end(PAYLOAD.subarray(0, Number(size)));
  if (action === 'slow') await delay(1_500);
  let bytes = 0;
  request.on('data', (chunk) => (bytes += chunk.length)).on('end', () => response.end(`${bytes}`));
}

for (const capped of ['the root proxy', 'the agent', 'xylem server']) {
  describe(`${capped} in 512 MiB`, { skip: withoutMemoryGroups() }, () => {
    const app = createServer((request, response) => void serve(request, response));
    const logins = {};
    let deployment, group, root, server;
    let selfSigned = [];

    async function xylem(...args) {
      const { status, out, err } = await deployment.xylem(args);
      assert.equal(status, 0, err);
      return out;
    }

    /** Returns the flags for an administrator's commands. */
    async function startRoot(limited) {
      if (capped !== 'xylem server') {
        await deployment.startRegistry();
        if (capped === 'the root proxy') deployment.program = limited;
        await deployment.startProxy('p1', root, await writeTrustedCertificate(deployment.directory));
        deployment.program = xylemCommand();
        return deployment.adminFlags;
      }
      const directory = join(deployment.directory, 'server');
      const [command, ...args] = [...limited, 'server', '--address', root, '--dir', directory];
      const spec = { name: 'server', command, args, env: childEnvironment(), logFile: `${directory}.log` };
      server = new Service(spec, deployment.recorder.record);
      await eventually(() => readFileSync(spec.logFile, 'utf8'), /more users/, RETRY);
      const admin = ['--admin-dir', join(directory, 'admin')];
      writeFileSync(`${directory}.policy`, POLICY);
      await xylem('policy', 'set', `${directory}.policy`, ...admin);
      ({ selfSigned } = JSON.parse(await xylem('ca', 'status', '--json', ...admin)));
      return admin;
    }

    function openSession(localAddress) {
      const options = { servername: APP, localAddress, rejectUnauthorized: false, maxSessionMemory: 100_000 };
      return connect(`https://${root}`, options).on('error', () => undefined);
    }

    async function assertServed(client, count) {
      const session = openSession('127.0.0.1');
      const upload = () => text(session.request({ ...client, ':method': 'PUT' }).end(PAYLOAD.subarray(0, MIB)));
      const answers = await Promise.all(Array.from({ length: count }, upload)).finally(() => session.destroy());
      assert.deepEqual(new Set(answers), new Set([`${MIB}`]));
    }

    function describePeak() {
      const file = [`${group}/memory.peak`, `${group}/memory.max_usage_in_bytes`].find(existsSync);
      return file === undefined ? '' : `peak so far ${Math.round(Number(readFileSync(file, 'utf8')) / MIB)} MiB`;
    }

    before(async () => {
      await once(app.listen(0, '127.0.0.1'), 'listening');
      [group, root] = [createMemoryGroup(512 * MIB), await freeAddress()];
      deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
      const limited = [...launcherIn(group), ...xylemCommand()];
      const admin = await startRoot(limited);
      await deployment.joinAgent('berlin', 'a1', root, await xylem('tokens', 'add', '--leaf', 'berlin', ...admin));
      if (capped === 'the agent') deployment.program = limited;
      const nodes = [{ name: 'app', port: 80, address: `127.0.0.1:${app.address().port}` }];
      await deployment.startAgent('berlin', 'a1', root, { nodes });
      deployment.program = xylemCommand();
      const password = ['--password-file', join(deployment.directory, 'password')];
      writeFileSync(password[1], 'a long password', { mode: 0o600 });
      for (const user of ['alice', 'bob']) {
        const [pin] = /sha256:\w+/.exec(await xylem('users', 'add', user, ...password, ...admin));
        const where = ['--root', root, '--identity-dir', join(deployment.directory, user)];
        await xylem('login', '--user', user, '--pin', pin, ...password, ...where);
        const token = readFileSync(join(where[3], 'access-token'), 'utf8').trim();
        logins[user] = { ':authority': APP, 'xylem-authorization': `Bearer ${token}` };
        if (user === 'bob') await xylem('publish', `${PUBLISHED}:app.berlin:80`, ...where);
      }
      logins.visitors = { ':authority': PUBLISHED };
      await eventually('the published host', () => assertServed(logins.visitors, 1).then(() => true), RETRY);
    });
    after(async () => {
      await Promise.all([server?.stop(4_000), deployment.close()]);
      app.close().closeAllConnections();
      rmdirSync(group);
    });

    test('Chromium uploads 100 files at once to a slow app, just after a large one', async (t) => {
      const browser = await openBrowser([await formatTrustFlag(...selfSigned.map(({ pem }) => pem))]);
      t.after(() => browser.close());
      const page = await browser.newPage();
      await page.goto(`https://${PUBLISHED}:${root.split(':')[1]}`);
      assert.equal(await page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol"), 'h2');
      const answers = await page.evaluate(async () => {
        const file = new Blob([new Uint8Array(5_000_000)]);
        const put = (path, body) => fetch(path, { method: 'PUT', body }).then((response) => response.text(), String);
        const large = await put('/', new Blob(Array.from({ length: 10 }, () => file)));
        return [large, ...(await Promise.all(Array.from({ length: 100 }, (_, index) => put(`/slow/${index}`, file))))];
      });
      t.diagnostic(describePeak());
      assert.deepEqual(new Set(answers), new Set(['50000000', '5000000']));
    });

    for (const [name, client, request, sessionCount, streamCount, pauseMs] of [
      ['uploads of visitors', 'visitors', UPLOAD, 48, 128, 0],
      ['uploads of one user', 'bob', UPLOAD, 48, 128, 0],
      ['uploads with large windows', 'visitors', UPLOAD, 100, 1, 100],
      ['large downloads', 'visitors', { ':path': `/download/${PAYLOAD.length}` }, 24, 128, 0],
      ['small downloads', 'bob', { ':path': '/download/60000' }, 100, 128, 100],
      ['requests without a body', 'visitors', { ':path': '/stall' }, 250, 128, 0],
    ] as const) {
      test(`stalled ${name} lock out nobody else`, async (t) => {
        const [sessions, streams] = [[], []];
        try {
          while (sessions.length < sessionCount) {
            const session = openSession(`127.0.1.${sessions.length + 1}`);
            sessions.push(session);
            session.settings({ initialWindowSize: 1_024 });
            await once(session, 'remoteSettings');
            for (let count = 0; count < streamCount; count += 1) {
              const stream = session.request({ ...logins[client], ...request }).on('error', () => undefined);
              stream.on('response', (headers) => (headers[':status'] === 200 ? stream.pause() : stream.resume()));
              if (request === UPLOAD) stream.write(PAYLOAD);
              streams.push(stream);
            }
            await delay(pauseMs);
          }
          await delay(STALL_MS);
          await assertServed(logins.alice, 6);
          assert.ok(streams.some(({ closed }) => !closed));
        } finally {
          t.diagnostic(
            `${streams.filter(({ closed }) => !closed).length} of ${streams.length} open, ${describePeak()}`,
          );
          for (const session of sessions) session.destroy();
          app.closeAllConnections();
          for (const service of [...deployment.services, server]) assert.equal(service?.exit, undefined, service?.name);
        }
        await eventually('the recovery', () => assertServed(logins[client], 40).then(() => true), RETRY);
      });
    }
  });
}
