/** An app with express-openid-connect, which starts a sign-in for every request that has no session. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { findDownload } from '@xylem/testkit';
import { signIn } from '../web/app-site.ts';
import type { OpenIdSite } from './real-apps.ts';

const PROGRAM = `const paths = [];
require('express')()
  .use(({ path, headers }, response, next) => (headers['xylem-assertion'] && paths.push(path), next()))
  .use(require('express-openid-connect').auth({ authorizationParams: { response_type: 'code' } }))
  .get('/', ({ oidc }, response) => response.json({ user: oidc.user.name, paths: paths.splice(0) }))
  .get('/favicon.ico', (request, response) => (paths.pop(), response.end()))
  .listen(process.env.PORT, '127.0.0.1');`;

export async function startExpress(apps: OpenIdSite, app: string): Promise<void> {
  const programs = await findDownload('npm:express-openid-connect@3.4.1 express@5.3.0');
  const { issuer, clientId, clientSecret } = await apps.addClient(app, '/callback');
  await apps.serve(app, process.execPath, ['--eval', PROGRAM], {
    NODE_PATH: join(programs, '..'),
    NODE_EXTRA_CA_CERTS: apps.certificateFile,
    PORT: String(apps.port(app)),
    BASE_URL: apps.origin(app),
    ISSUER_BASE_URL: issuer,
    CLIENT_ID: clientId,
    CLIENT_SECRET: clientSecret,
    SECRET: randomBytes(16).toString('hex'),
  });
}

/** Visits the app in a new browser profile. Returns the user that it shows, and the requests that have led there. */
export async function visitExpress(apps: OpenIdSite, app: string, user: string): Promise<string> {
  const page = await apps.open(apps.origin(app));
  await signIn(page, user);
  return page
    .locator('pre')
    .innerText()
    .finally(() => page.context().close());
}
