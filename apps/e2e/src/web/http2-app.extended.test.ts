/** Chromium in front of an app with `protocol: http2`, which is nginx with its default limits. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { programOutput } from '@xylem/e2e-kit/running-demo';
import { startNginx } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { APP_POLICY, startAppSite } from './app-site.ts';

const [FILES, FILE_BYTES] = [2_100, 12_000];

test("no response is cut at nginx's GOAWAY", async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'xylem-http2-app-'));
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test';
  await programOutput('openssl', [...request.split(' '), '-out', `${home}/cert`, '-keyout', `${home}/key`]);
  writeFileSync(`${home}/index.html`, 'gallery');
  writeFileSync(`${home}/file`, Buffer.alloc(FILE_BYTES));
  const nginx = await startNginx(
    home,
    (address) => `server { listen ${address} ssl http2; root ${home};
      ssl_certificate ${home}/cert; ssl_certificate_key ${home}/key; }`,
  );
  const [site, browser] = await Promise.all([startAppSite(nginx.port), openBrowser()]);
  t.after(async () => {
    await Promise.all([browser.close(), site.deployment.close(), nginx.stop()]);
    rmSync(home, { recursive: true });
  });
  const app = "apps: { files.localhost: { upstream: 'https://app.berlin:80', protocol: http2 } }";
  writeFileSync(`${home}/policy`, APP_POLICY + app);
  await site.xylem(`policy set ${home}/policy`);
  const page = await site.enter(browser, 'files.localhost', 'sign-in');

  const results = await page.evaluate(async (files) => {
    const counts = {};
    let next = 0;
    const work = async () => {
      while (next < files) {
        const result = await fetch(`/file?${next++}`)
          .then(async (response) => `${response.status} ${(await response.arrayBuffer()).byteLength}`)
          .catch(String);
        counts[result] = (counts[result] ?? 0) + 1;
      }
    };
    await Promise.all(Array.from({ length: 40 }, work));
    return counts;
  }, FILES);
  assert.deepEqual(results, { [`200 ${FILE_BYTES}`]: FILES });
  const readLog = () => readFileSync(`${home}/access.log`, 'utf8').match(/\/file\S+ HTTP\/2.0/g);
  assert.equal((await eventually(readLog, (lines) => new Set(lines).size === FILES)).length, FILES);
});
