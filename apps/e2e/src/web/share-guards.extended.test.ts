/** Tests what users can do who have no permission other than `sharing`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { SharingSite } from './sharing-site.ts';
import type { RunningShare } from './sharing-site.ts';

const formatPolicy = (members: string, rules = ''): string => `admins: [tester]
groups: { dev: [${members}] }
sharing: [{ allow: [everyone], domain: share.localhost }]
rules: [${rules}]
`;

const server = createServer(({ headers }, response) => response.end(Object.values(headers).join('\n')));
let site: SharingSite;
let share: RunningShare;
let port: number;

const readToken = (user: string): string =>
  readFileSync(join(site.deployment.directory, user, 'access-token'), 'utf8').trim();
const visit = (user: string, path = '/'): Promise<string> =>
  site.visit(share.host, path, { 'xylem-authorization': `Bearer ${readToken(user)}` });

before(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  ({ port } = server.address() as AddressInfo);
  site = await SharingSite.start(formatPolicy('tester'));
  for (const user of ['bob', 'eve']) await site.addUser(user);
  share = await site.share(`${port} --to group:dev`, 'bob');
});
after(async () => {
  await site?.close();
  server.close().closeAllConnections();
});

test("a user can neither see nor end another's share, nor share in a way that the policy lacks", async () => {
  assert.doesNotMatch((await site.xylem('share ls', 'eve')).out, /bob/);
  assert.match((await site.xylem(`share rm ${share.host}`, 'eve')).err, /no share that you may end/);
  assert.match((await site.xylem(`share ${port} --public`, 'eve')).err, /does not let you share publicly/);
  assert.match(await visit('bob'), /^200 /);
});

test("the shared server gets no credential of an administrator, and the terminal no visitor's controls", async () => {
  assert.match(await visit('tester', '/\u009b2J'), /^400 /);
  const seen = await visit('tester', '/.xylem/../.env');
  assert.match(seen, /^200 /);
  assert.ok(!seen.includes(readToken('tester')));
  const assertion = /^eyJ\S+/m.exec(seen)?.[0] ?? assert.fail(seen);
  assert.match(await site.visit(share.host, '/', { 'xylem-authorization': `Bearer ${assertion}` }), /^401 /);
  await share.shows(/tester +GET \/\.xylem\/\.\.\/\.env +200/);
  assert.ok(!share.output.includes('\u009b'));
});

test("root proxies enforce groups and deny rules, of which a share's agent knows nothing", async () => {
  assert.match(await visit('eve'), /^403 /);
  await site.setPolicy(formatPolicy('eve'));
  await eventually(() => visit('eve'), /^200 /);
  assert.match(await visit('tester'), /^403 /);
  await site.setPolicy(formatPolicy('eve', "{ name: closed, deny: [eve], sites: ['*'], nodes: ['*'] }"));
  await eventually(() => visit('eve'), /^403 /);
  assert.match(await visit('bob'), /^200 /);
});
