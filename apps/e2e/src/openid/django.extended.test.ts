/** Chromium signs in to django-allauth, which does not know that it is behind HTTPS unless it is told. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { findDownload, freeAddress } from '@xylem/testkit';
import { signIn } from '../web/app-site.ts';
import { OpenIdSite } from './real-apps.ts';

const ACCOUNT_PAGE = `
from django.contrib.auth.decorators import login_required
from django.http import HttpResponse
from django.urls import include, path

account = login_required(lambda request: HttpResponse(f'<h1 id="account">{request.user} {request.user.email}</h1>'))
urlpatterns = [path('accounts/', include('allauth.urls')), path('account', account)]
`;

/** Starts a new Django project, with allauth's installation steps and the manual's row. */
async function startDjango(apps, { issuer, clientId, clientSecret }) {
  const programs = await findDownload('pip:django-allauth[socialaccount]==65.25.0');
  const python = join(programs, 'python');
  await apps.run(python, ['-m', 'django', 'startproject', 'project', '.']);
  const provider = {
    provider_id: 'xylem',
    name: 'Xylem',
    client_id: clientId,
    secret: clientSecret,
    settings: { server_url: issuer },
  };
  const settings = `
INSTALLED_APPS += ['allauth', 'allauth.account', 'allauth.socialaccount', 'allauth.socialaccount.providers.openid_connect']
MIDDLEWARE += ['allauth.account.middleware.AccountMiddleware']
AUTHENTICATION_BACKENDS = ['allauth.account.auth_backends.AuthenticationBackend']
SOCIALACCOUNT_PROVIDERS = {'openid_connect': {'APPS': [${JSON.stringify(provider)}]}}
# The tests' certificates have no key identifiers, which strict verification requires.
import urllib3
urllib3.util.ssl_.VERIFY_X509_STRICT = 0
ALLOWED_HOSTS = ['django.localhost']
CSRF_TRUSTED_ORIGINS = ['${apps.origin('django')}']
`;
  writeFileSync(join(apps.directory, 'project/settings.py'), settings, { flag: 'a' });
  writeFileSync(join(apps.directory, 'project/urls.py'), ACCOUNT_PAGE);
  await apps.run(python, ['manage.py', 'migrate']);
  const serve = ['manage.py', 'runserver', '--noreload', `127.0.0.1:${apps.port('django')}`];
  await apps.serve('django', python, serve, { REQUESTS_CA_BUNDLE: apps.certificateFile });
}

test('django-allauth signs a user in with its default settings, although its callback begins with http://', async (t) => {
  const apps = await OpenIdSite.start(await freeAddress(), ['django']);
  t.after(() => apps.close());
  await startDjango(apps, await apps.addClient('django', '/accounts/oidc/xylem/login/callback/'));
  await apps.addUser('ada', 'family');
  const page = await apps.open(`${apps.origin('django')}/account`);
  const requested = [];
  page.on('request', (request) => requested.push(new URL(request.url())));
  await signIn(page, 'ada');
  await page.getByRole('link', { name: 'Xylem' }).click();
  await page.getByRole('button', { name: 'Continue' }).click();
  assert.equal(await page.locator('#account').innerText(), 'ada ada@example.com');
  assert.ok(requested.some(({ searchParams }) => searchParams.get('redirect_uri')?.startsWith('http://')));
  assert.deepEqual(requested.filter(({ protocol }) => protocol === 'http:').map(String), []);
});
