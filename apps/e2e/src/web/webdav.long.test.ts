/** The WebDAV conformance suite litmus, with a key as its password, against Apache's mod_dav. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { runToCompletion } from '@xylem/e2e-kit/running-demo';
import { freeAddress, guardChild, requirePackages } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { startAppSite } from './app-site.ts';

const MODULES = ['mpm_event', 'authz_core', 'dav', 'dav_fs'];

test('litmus copies and moves files on Apache once the app has the option webdav', async (t) => {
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

  assert.match(await litmus('copymove'), /502 Bad Gateway/);
  assert.match(await site.xylem('apps set dav.localhost --webdav'), /webdav.*true/);
  const report = await litmus('basic copymove props locks http');
  t.diagnostic(report.match(/summary.*/g).join('\n'));
  assert.equal(report.match(/ passed, 0 failed/g)?.length, 5, report);
});
