/** What the CLI and the Apps page tell an administrator about an app with an OpenID client. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { assertAccessible } from '@xylem/e2e-kit/pages';
import { freeAddress } from '@xylem/testkit';
import { APP_POLICY, signIn } from '../web/app-site.ts';
import { OpenIdSite } from './real-apps.ts';

test("an administrator learns of an app's refusal, of the files that own its client, and of the client's removal", async (t) => {
  const apps = await OpenIdSite.start(await freeAddress(), ['home']);
  t.after(() => apps.close());
  const upstream = createServer((_, response) => response.writeHead(400).end('400: Bad Request'));
  await once(upstream.listen(apps.port('home'), '127.0.0.1'), 'listening');
  t.after(() => upstream.close());
  await apps.addClient('home', '/callback');
  const { deployment } = apps.site;
  const removal = /warning: removing the app home.localhost permanently removes its OpenID client/;
  for (const command of ['diff -', 'set - --check']) {
    const { out, err } = await deployment.xylem(
      ['policy', ...command.split(' '), ...deployment.adminFlags],
      APP_POLICY,
    );
    assert.match(out + err, removal, command);
  }
  const files = join(deployment.directory, 'access');
  await deployment.administer('export', '--out', files);
  await deployment.administer('apply', files, '--owner', 'acme/access');

  const page = await apps.open(`${apps.origin()}/apps`);
  const press = (name) => page.getByRole('button', { name, exact: true }).click();
  await signIn(page, 'tester');
  await press('Test now: home.localhost');
  await page.getByText(/Home Assistant.*trusted_proxies/).waitFor();
  await press('OpenID is on: home.localhost');
  await page.getByRole('dialog').getByRole('note').getByText('acme/access').waitFor();
  await assertAccessible(page, 'the dialog of a managed client');
  await press('Close');
  await press('Remove: home.localhost');
  await page.getByRole('dialog').getByText('Its OpenID client is removed.').waitFor();
});
