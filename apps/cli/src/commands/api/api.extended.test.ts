/** Checks a server against the OpenAPI document with schemathesis. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { localRegistryAddress } from '@xylem/client/admin/admin-route';
import { findDownload } from '@xylem/testkit';
import { SingleServer } from '../../testing/single-server.ts';

const run = promisify(execFile);
const DOCUMENT = fileURLToPath(new URL('../../../../../docs/reference/openapi.json', import.meta.url));
const server = new SingleServer();
const programs = await findDownload('pip:schemathesis==4.32.5');

before(async () => {
  await server.start();
  await server.joinAgent();
});
after(() => server.stop());

async function check(address: string | undefined, ...flags: readonly string[]): Promise<string> {
  // A request can match its schema and still be invalid, such as a policy check for a node name with a space.
  const checks = ['--checks', 'all', '--exclude-checks', 'positive_data_acceptance'];
  // This check concerns the generator, not the server. It fails by chance where the only input is a path parameter.
  checks.push('--suppress-health-check', 'filter_too_much');
  const args = ['run', DOCUMENT, '--url', `https://${address}`, '--tls-verify', 'false', '--max-examples', '25'];
  const options = { cwd: server.directory, env: {}, maxBuffer: 64 * 1024 * 1024 };
  const { stdout } = await run(join(programs, 'schemathesis'), [...args, ...checks, ...flags], options).catch((error) =>
    assert.fail(`${error.stdout}${error.stderr}`),
  );
  return /\d+ generated.*/.exec(stdout)?.[0] ?? assert.fail(stdout);
}

const certificate = (id: string): string[] => [
  '--request-cert',
  `${id}/cert.pem`,
  '--request-cert-key',
  `${id}/key.pem`,
];
const registry = (): string | undefined => localRegistryAddress(join(server.directory, 'server', 'admin'));

test("the root proxy's routes match the document", async (t) => {
  const token = readFileSync(join(server.identityOf('alice'), 'access-token'), 'utf8').trim();
  server.writeFile('schemathesis.toml', `headers = { Authorization = "Bearer ${token}" }\n`);
  t.after(() => server.writeFile('schemathesis.toml', ''));
  t.diagnostic(await check(server.root, '--include-tag', 'root-proxy'));
});

test('the routes for users match the document', async (t) => {
  const paths = ['--include-path-regex', '^/v1/(me|requests|requestable-nodes|publications)'];
  // These end the login with which the other routes are called.
  const ending = ['--exclude-operation-id-regex', '^(endLogin|changePassword)$'];
  t.diagnostic(await check(registry(), ...certificate(server.identityOf('alice')), ...paths, ...ending));
  t.diagnostic(
    await check(
      registry(),
      ...certificate(server.identityOf('alice')),
      '--include-operation-id-regex',
      '^(endLogin|changePassword)$',
    ),
  );
});

test('the routes for administrators match the document', async (t) => {
  const admin = certificate(join(server.directory, 'server', 'admin'));
  // Checked separately, because it also answers for a removed user, which schemathesis reports as a use after deletion.
  t.diagnostic(await check(registry(), ...admin, '--include-operation-id', 'checkUserChange'));
  const others = ['--exclude-path-regex', '^/v1/(me|requests|requestable-nodes|publications)|/check-change$'];
  t.diagnostic(await check(registry(), ...admin, '--include-tag', 'registry', ...others));
});
