/** Follows the Keycloak recipe in docs/reference/identity-providers.md, with a real Keycloak and a real browser. */
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { Balancer, ECHO_PORT } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { startKeycloak } from '@xylem/e2e-kit/keycloak';
import type { Keycloak } from '@xylem/e2e-kit/keycloak';
import { startCliLogin } from '@xylem/e2e-kit/single-sign-on';
import type { PendingCliLogin } from '@xylem/e2e-kit/single-sign-on';
import { formatTrustFlag, writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

const SECRET = 'a+secret:with/odd%characters';
const PASSWORD = 'a password at Keycloak';
const MANY_GROUPS = Array.from(
  { length: 110 },
  (_, index) => `00000000-0000-4000-8000-${String(index).padStart(12, '0')}`,
);
const MEMBERS = {
  dora: ['R&D', ...MANY_GROUPS],
  ben: ['R&D', 'contractors'],
  cy: ['Geschäftsführung'],
  una: [],
  otto: ['operators'],
};
const POLICY = `rules:
  - { name: sensitive, allow: ['group:operators'], leaves: ['*'], nodes: ['*'], mfa: 10m }
  - { name: staff, allow: ['group:R&D', 'group:Geschäftsführung'], leaves: ['*'], nodes: ['*'] }
  - { name: no-contractors, deny: ['group:contractors'], leaves: ['*'], nodes: ['*'] }
`;

const OTP_SECRET = 'the secret of an authenticator';
const OTP_CREDENTIAL = {
  type: 'otp',
  secretData: JSON.stringify({ value: OTP_SECRET }),
  credentialData: JSON.stringify({ subType: 'totp', digits: 6, period: 30, algorithm: 'HmacSHA1' }),
};

function currentCode(): string {
  const counter = Buffer.alloc(8);
  counter.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000)));
  const digest = createHmac('sha1', OTP_SECRET).update(counter).digest();
  return String((digest.readUInt32BE(digest.readUInt8(19) & 15) & 0x7f_ff_ff_ff) % 1_000_000).padStart(6, '0');
}

/** The realm settings for a browser flow in which level 1 is a password, and level 2 adds a one-time code. */
function stepUpSettings() {
  const flow = (alias: string, ...steps: object[]) => ({
    alias,
    providerId: 'basic-flow',
    topLevel: alias === 'step-up',
    authenticationExecutions: steps.map((step, priority) => ({ requirement: 'REQUIRED', priority, ...step })),
  });
  const subflow = (flowAlias: string, requirement: string) => ({ flowAlias, requirement, authenticatorFlow: true });
  const level = (alias: string, authenticator: string) =>
    flow(
      alias,
      { authenticator: 'conditional-level-of-authentication', authenticatorConfig: alias },
      { authenticator },
    );
  return {
    browserFlow: 'step-up',
    otpPolicyType: 'totp',
    otpPolicyAlgorithm: 'HmacSHA1',
    otpPolicyDigits: 6,
    otpPolicyPeriod: 30,
    otpPolicyLookAheadWindow: 1,
    otpPolicyCodeReusable: true,
    authenticationFlows: [
      flow('step-up', { authenticator: 'auth-cookie', requirement: 'ALTERNATIVE' }, subflow('levels', 'ALTERNATIVE')),
      flow('levels', subflow('level-1', 'CONDITIONAL'), subflow('level-2', 'CONDITIONAL')),
      level('level-1', 'auth-username-password-form'),
      level('level-2', 'auth-otp-form'),
    ],
    authenticatorConfig: [
      { alias: 'level-1', config: { 'loa-condition-level': '1', 'loa-max-age': '36000' } },
      { alias: 'level-2', config: { 'loa-condition-level': '2', 'loa-max-age': '0' } },
    ],
  };
}

function realmFor(redirectUri: string) {
  const mapper = {
    'claim.name': 'groups',
    'full.path': 'false',
    'id.token.claim': 'true',
    'userinfo.token.claim': 'true',
  };
  const client = {
    clientId: 'xylem',
    secret: SECRET,
    publicClient: false,
    redirectUris: [redirectUri],
    attributes: { 'pkce.code.challenge.method': 'S256', 'acr.loa.map': JSON.stringify({ mfa: 2 }) },
    protocolMappers: [
      { name: 'groups', protocol: 'openid-connect', protocolMapper: 'oidc-group-membership-mapper', config: mapper },
    ],
  };
  return {
    realm: 'staff',
    enabled: true,
    clients: [client],
    ...stepUpSettings(),
    groups: [...new Set(Object.values(MEMBERS).flat())].map((name) => ({ name })),
    users: Object.entries(MEMBERS).map(([username, groups]) => ({
      username,
      groups,
      enabled: true,
      firstName: username,
      lastName: 'Test',
      email: `${username}@example.com`,
      emailVerified: username !== 'una',
      credentials: [{ type: 'password', value: PASSWORD }, OTP_CREDENTIAL],
    })),
  };
}

async function enterCredentials(page: Page, user: keyof typeof MEMBERS): Promise<void> {
  await page.locator('#username').fill(user);
  await submit(page, '#password');
  await submit(page, '#otp');
}

async function submit(page: Page, field: '#password' | '#otp'): Promise<void> {
  await page.locator(field).waitFor();
  await page.locator(field).fill(field === '#otp' ? currentCode() : PASSWORD);
  await page.locator('#kc-login').click();
}

describe('single sign-on with Keycloak', () => {
  const balancer = new Balancer();
  let keycloak: Keycloak | undefined;
  let browser: Browser | undefined;
  let deployment: JoinedDeployment;
  let root = '';

  before(async () => {
    root = `localhost:${await balancer.listen('127.0.0.1:0')}`;
    keycloak = await startKeycloak(realmFor(`https://${root}/signed-in`));
    const { issuer, caFile } = keycloak;
    const oidc = {
      issuer,
      caFile,
      clientId: 'xylem',
      groupsClaim: 'groups',
      clientSecretFile: '',
      mfaAcrValues: ['mfa'],
    };
    const registry = { keys: { root, oidc }, env: {} };
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, registry });
    oidc.clientSecretFile = join(deployment.directory, 'oidc-secret');
    writeFileSync(oidc.clientSecretFile, `${SECRET}\n`, { mode: 0o600 });
    await deployment.startRegistry();
    const web = await writeTrustedCertificate(deployment.directory);
    const proxies = [
      await deployment.startProxy('p1', undefined, web),
      await deployment.startProxy('p2', undefined, web),
    ];
    balancer.setBackends(proxies.map(({ addresses }) => addresses.public));
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root);
    const { recorder } = deployment;
    const claimed = (): true | undefined => recorder.events(EVENT.claimRecorded, 'berlin/a1').length >= 2 || undefined;
    await recorder.until('both root proxies claimed', claimed, LONG_WAIT_MS);
    browser = await openBrowser([await formatTrustFlag(readFileSync(caFile, 'utf8'))]);
  });
  after(async () => {
    balancer.close();
    await browser?.close();
    await keycloak?.stop();
    await deployment.close();
  });

  /** Opens a URL in a new browser profile. */
  async function open(t: TestContext, url: string): Promise<Page> {
    const context = await (browser ?? assert.fail()).newContext();
    t.after(() => context.close());
    context.setDefaultTimeout(LONG_WAIT_MS);
    const page = await context.newPage();
    await page.goto(url);
    return page;
  }

  async function logInAndDial(t: TestContext, user: keyof typeof MEMBERS) {
    const login = await startCliLogin(t, deployment, root);
    const page = await open(t, login.url);
    await enterCredentials(page, user);
    return finishAndDial(page, login);
  }

  async function finishAndDial(page: Page, login: PendingCliLogin) {
    await page.getByText('You can close this window').waitFor();
    const { status, err } = await login.result;
    assert.equal(status, 0, err);
    return deployment.xylem(
      ['connect', `echo.berlin:${ECHO_PORT}`, '--root', root, '--identity-dir', login.identityDir],
      'hello\n',
    );
  }

  test('a CLI user with 111 groups reaches the nodes that one of them allows', async (t) => {
    const { out, err } = await logInAndDial(t, 'dora');
    assert.equal(out, 'hello\n', err);
  });

  test('a deny rule for a Keycloak group applies', async (t) => {
    const { status, err } = await logInAndDial(t, 'ben');
    assert.equal(status, 77, err);
    assert.match(err, /no-contractors/);
  });

  test('acr_values steps a password session up, and --reauthenticate asks for both factors again', async (t) => {
    const single = await startCliLogin(t, deployment, root);
    const withoutAcr = new URL(single.url);
    withoutAcr.searchParams.delete('acr_values');
    const page = await open(t, withoutAcr.href);
    await page.locator('#username').fill('otto');
    await submit(page, '#password');
    assert.match((await finishAndDial(page, single)).err, /second factor required/);

    for (const extraFlags of [[], ['--reauthenticate']]) {
      const login = await startCliLogin(t, deployment, root, { extraFlags });
      await page.goto(login.url);
      if (extraFlags.length > 0) await submit(page, '#password');
      await submit(page, '#otp');
      const { out, err } = await finishAndDial(page, login);
      assert.equal(out, 'hello\n', err);
    }
  });

  test('a user signs in to the web UI and sees the nodes of their group', async (t) => {
    const page = await open(t, `https://${root}`);
    await page.getByRole('button', { name: /^Continue with/ }).click();
    await enterCredentials(page, 'cy');
    await page.getByRole('link', { name: 'cy@example.com Account' }).waitFor();
    await page.getByText('echo', { exact: true }).first().waitFor();
  });

  test('the web UI explains why an unverified address is refused', async (t) => {
    const page = await open(t, `https://${root}`);
    await page.getByRole('button', { name: /^Continue with/ }).click();
    await enterCredentials(page, 'una');
    await page.getByText('the provider has not verified email').waitFor();
  });
});
