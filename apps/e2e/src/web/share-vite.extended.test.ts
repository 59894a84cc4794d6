/** Tests real Vite, with its default settings, through `xylem share` in Chromium. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { findDownload, freeAddress } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { signIn } from './app-site.ts';
import { RunningShare, SHARING_POLICY, SharingSite } from './sharing-site.ts';

const VITE = 'npm:vite@8.4.6';

test("a colleague sees Vite's live reload, also after the root proxy in use was killed", async (t) => {
  let upstream = '';
  const balancer = createServer((visitor) => {
    const proxy = connect(Number(upstream.split(':')[1]), '127.0.0.1');
    proxy.on('error', () => visitor.destroy());
    visitor.on('error', () => proxy.destroy());
    visitor.pipe(proxy).pipe(visitor);
  });
  await once(balancer.listen(0, '127.0.0.1'), 'listening');
  const site = await SharingSite.start(SHARING_POLICY, 2, { root: `127.0.0.1:${balancer.address().port}` });
  const browser = await openBrowser();
  t.after(() => (balancer.close(), Promise.all([browser.close(), site.close()])));
  const [first, second] = site.proxies;
  upstream = first.addresses.public;

  const project = join(site.deployment.directory, 'project');
  mkdirSync(project);
  const edit = (text) =>
    writeFileSync(join(project, 'main.js'), `document.body.textContent = '${text}'; import.meta.hot.accept();`);
  writeFileSync(join(project, 'index.html'), '<body></body><script type="module" src="/main.js"></script>');
  edit('first draft');
  const port = (await freeAddress()).split(':')[1];
  const command = [process.execPath, join(await findDownload(VITE), 'vite'), project, '--port', port, '--strictPort'];
  const vite = new RunningShare(command, { NO_COLOR: '1' });
  t.after(() => vite.child.kill('SIGKILL'));
  await vite.shows(/ready in/);

  await site.addUser('bob');
  const share = await site.share(`${port} --to user:bob`);
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MS);
  let connections = 0;
  page.on('console', (message) => (connections += Number(message.text().includes('[vite] connected'))));
  await page.goto(/^https:\S+/m.exec(share.output)[0]);
  await signIn(page, 'bob');
  await page.getByText('first draft').waitFor();
  await eventually(() => connections === 1);
  await share.shows(/bob {2}GET \/@vite\/client {2}200/);
  edit('second draft');
  await page.getByText('second draft').waitFor();
  assert.equal(connections, 1, 'the update came over the WebSocket, without a reload');

  upstream = second.addresses.public;
  first.service.kill('SIGKILL');
  await eventually(() => connections > 1, { describe: () => share.output });
  edit('third draft');
  await page.getByText('third draft').waitFor();

  share.child.kill('SIGINT');
  await share.ended;
  assert.equal((await site.xylem('share ls')).out, 'no share is running\n');
});
