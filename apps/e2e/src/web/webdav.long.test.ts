/** Programs with a key as their password, such as the conformance suite litmus, against Apache's mod_dav. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { runToCompletion } from '@xylem/e2e-kit/running-demo';
import { freeAddress, guardChild, requirePackages } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { startAppSite } from './app-site.ts';

const MODULES = ['mpm_event', 'authz_core', 'dav', 'dav_fs'];
/** Linux retransmits about 0.2, 0.6, 1.4 and 3 s after its first attempt. */
const RETRANSMISSION_MS = 3_200;

test('programs use a WebDAV server with no option', { concurrency: true }, async (t) => {
  await requirePackages('litmus', 'apache2-bin');
  const [directory, upstream] = [mkdtempSync(join(tmpdir(), 'webdav-')), await freeAddress()];
  // Started as root, Apache serves as another user.
  chmodSync(directory, 0o777);
  const path = (name: string) => join(directory, name);
  writeFileSync(
    path('apache.conf'),
    `${MODULES.map((name) => `LoadModule ${name}_module /usr/lib/apache2/modules/mod_${name}.so`).join('\n')}
ServerName localhost\nListen ${upstream}\nUser nobody\nGroup nogroup\nPidFile pid\nErrorLog errors
DocumentRoot ${directory}\nDavLockDB ${path('locks')}\n<Location />\nDav On\n</Location>\n`,
  );
  const apache = spawn('/usr/sbin/apache2', ['-X', '-d', directory, '-f', path('apache.conf')], { stdio: 'ignore' });
  guardChild(apache);
  t.after(() => {
    apache.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  });
  const site = await startAppSite(Number(upstream.split(':')[1]));
  t.after(() => site.deployment.close());
  await eventually(() => fetch(`http://${upstream}/`).then(Boolean, () => false));
  await site.xylem('apps add dav.localhost app.berlin:80');
  const { secret } = JSON.parse(await site.xylem('apps share dav.localhost --json')).key;
  // Unlike curl, litmus does not resolve names under localhost by itself.
  writeFileSync(path('hosts'), '127.0.0.1 dav.localhost\n');
  const litmus = async (suites: string) => {
    const run = `cd ${directory} && mount --bind hosts /etc/hosts && TESTS='${suites}' litmus -k https://dav.localhost:${site.port}/ guest ${secret}`;
    return (await runToCompletion('unshare', ['-rm', 'sh', '-c', run])).stdout;
  };

  const statuses = async (host: string, ...flags: readonly string[]) => {
    const url = `https://${host}:${site.port}/notes.txt`;
    const { stdout } = await runToCompletion('curl', ['-ski', '--noproxy', '*', '--http1.1', ...flags, url]);
    return stdout.match(/(?<=^HTTP\/1\.1 )\d+/gm)?.join(' ');
  };
  const password = ['--anyauth', '--user', `guest:${secret}`];
  writeFileSync(path('notes.txt'), 'notes\n');

  await Promise.all([
    t.test('litmus passes', async () => {
      const report = await litmus('basic copymove props locks http');
      t.diagnostic(report.match(/summary.*/g).join('\n'));
      assert.equal(report.match(/ passed, 0 failed/g)?.length, 5, report);
    }),
    t.test("a reader with Java's Accept gets a challenge", async () => {
      const accept = '-HAccept: text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2';
      assert.equal(await statuses('dav.localhost', accept, ...password), '401 200');
    }),
    t.test('a ClientHello that TCP sends again after an outage of 2.5 s gets TLS', async () => {
      const socket = connect(site.port, '127.0.0.1');
      t.after(() => socket.destroy());
      await once(socket, 'connect');
      await delay(RETRANSMISSION_MS);
      await once(connectTls({ socket, servername: 'dav.localhost', rejectUnauthorized: false }), 'secureConnect');
    }),
    t.test('a sync client gets no 404 and no page from an app that is away or unknown', async () => {
      await site.xylem('apps add away.localhost stopped.berlin:80 --public');
      await eventually(() => statuses('away.localhost', '-XPROPFIND'), /^503$/);
      for (const method of ['GET', 'PROPFIND']) assert.equal(await statuses('unknown.localhost', `-X${method}`), '421');
    }),
  ]);
});
