import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { freeAddress } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { signIn, startAppSiteAt } from './app-site.ts';

test('an app that dies unvisited is a problem on Overview, in doctor and in notifications', async (t) => {
  const notices = [];
  const app = createServer((_request, response) => response.end('up'));
  const webhook = createServer(
    (request, response) => void json(request).then((body) => response.end(`${notices.push(JSON.stringify(body))}`)),
  );
  await Promise.all([app, webhook].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  const appPort = app.address().port;
  const address = await freeAddress();
  const [site, browser] = await Promise.all([
    startAppSiteAt(address, { notifications: { intervalMs: 400 } }, [appPort], { appCheckIntervalMs: 200 }),
    openBrowser(),
  ]);
  t.after(async () => {
    await Promise.all([browser.close(), site.deployment.close()]);
    for (const server of [app, webhook]) server.close();
  });
  const { deployment } = site;
  await deployment.xylem(
    ['notifications', 'add', 'ops', ...deployment.adminFlags],
    `http://127.0.0.1:${webhook.address().port}`,
  );
  await site.xylem('apps add wiki.localhost app.berlin:80 --host-header wiki.internal');
  const countSessions = async () => (await site.xylem('audit --json')).match(/dial\.allowed/g).length;
  await once(app, 'connection');
  assert.doesNotMatch(await site.xylem('doctor'), /wiki\.localhost/);

  const sessions = await countSessions();
  app.close().closeAllConnections();
  const cause = /^warn +app wiki\.localhost: nothing listens on app\.berlin:80, .*berlin\/a1; start the app$/m;
  await eventually(() => site.xylem('doctor'), cause);
  await eventually(() => notices.join(), /1 app does not answer/, LONG_WAIT);
  const page = await browser.newPage();
  await page.goto(`https://127.0.0.1:${site.port}/overview`);
  await signIn(page, 'tester');
  await page.getByText('1 app does not answer').waitFor();
  await page.goto(`https://127.0.0.1:${site.port}/apps`);
  await page.getByText(/nothing listens on app\.berlin:80/i).waitFor();

  await once(app.listen(appPort, '127.0.0.1'), 'listening');
  await eventually(() => notices.join(), /1 app answers again/, LONG_WAIT);
  assert.equal(await countSessions(), sessions, 'neither the checks nor the Apps page count as sessions');
});
