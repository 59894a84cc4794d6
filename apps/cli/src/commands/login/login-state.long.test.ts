import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { eventually } from '@xylem/testkit/eventually';
import { BIN, runXylem } from '../../testing/run.ts';
import { PASSWORD, SingleServer } from '../../testing/single-server.ts';

const POLICY = `admins: [alice]
rules:
  - { name: on-call, allow: [alice], sites: [first], nodes: ['web:80'], requestable: { approvers: [bob], maxDuration: 1h } }
`;

const server = new SingleServer();
const xylem = (...args: string[]) => runXylem(args, { HOME: join(server.directory, 'alice') });

async function listProfilesOnTerminal(): Promise<string> {
  const env = { PATH: process.env.PATH, HOME: join(server.directory, 'alice'), TERM: 'xterm' };
  const line = `'${process.execPath}' '${BIN}' profiles ls`;
  return (await promisify(execFile)('script', ['-qec', line, '/dev/null'], { env })).stdout;
}

before(async () => {
  await server.start();
  await server.joinAgent();
});
after(() => server.stop());

test("login and ls mark an administrator's nodes that need an access request", async () => {
  const { status, err } = await server.runAs('alice', 'policy', 'set', server.writeFile('policy.yaml', POLICY));
  assert.equal(status, 0, err);
  await eventually(async () => (await server.runAs('alice', 'ls')).out, /^web\.first +80 +on request$/m);
  const login = await xylem('login', '--user', 'alice', '--password-file', server.writeFile('password', PASSWORD));
  assert.match(login.err, /^nodes on request: web\.first$/m);
});

test('status, up and profiles ls do not describe a revoked login as logged in', async (t) => {
  t.after(() => xylem('down'));
  await xylem('up');
  assert.match((await xylem('status')).out, /^profile default: logged in as alice /m);
  assert.match(await listProfilesOnTerminal(), / alice .* left /);
  const revoked = await xylem(
    'identities',
    'revoke',
    'user/alice',
    '--admin-dir',
    join(server.directory, 'server', 'admin'),
  );
  assert.equal(revoked.status, 0, revoked.err);
  const describeStatus = async (): Promise<string> => {
    const { status, out } = await xylem('status');
    return `${status} ${out}`;
  };
  await eventually(describeStatus, /^77 .*^profile default: the login of alice was refused, /ms);
  await eventually(async () => (await xylem('up')).out, /^profile default: the login of alice was refused, /m);
  await eventually(listProfilesOnTerminal, / alice +refused /);
});
