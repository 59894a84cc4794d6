import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { SingleServer } from '../../testing/single-server.ts';

const POLICY = `admins: [alice]
rules:
  - { name: on-call, allow: [bob], labels: { env: prod }, nodes: ['web:22,80', 'cache:22'], logins: [deploy], requestable: { approvers: [alice], maxDuration: 2h } }
  - { name: databases, allow: [bob], sites: [first], nodes: ['db:5432'], requestable: { approvers: [carol], maxDuration: 2h } }
`;
const TERMS = ['--for', '1h', '--reason', 'outage'];
const server = new SingleServer();

async function run(home: string, ...args: readonly string[]): Promise<string> {
  const { status, out, err } = await server.runAs(home, ...args);
  assert.equal(status, 0, err);
  return out;
}

const request = async (...scope: readonly string[]) =>
  JSON.parse(await run('bob', 'access', 'request', ...scope, ...TERMS, '--no-wait', '--json'));

before(async () => {
  await server.start();
  const password = ['--password-file', join(server.directory, 'password')];
  await run('alice', 'users', 'add', 'bob', ...password);
  await Promise.all([server.logIn('bob', '--user', 'bob', ...password), server.joinAgent()]);
  await run('alice', 'labels', 'set', 'first', 'env=prod');
  await run('alice', 'policy', 'set', server.writeFile('policy.yaml', POLICY));
  const listRequestable = (): Promise<string> => run('bob', 'api', '/v1/requestable-nodes');
  await eventually('the registry knows the node', async () => (await listRequestable()).includes('web.first'));
});
after(() => server.stop());

describe('xylem access', () => {
  it('requests several nodes, with one request for each set of approvers', async () => {
    const { request: first, requests } = await request('web.first', 'cache.first', 'db.first');
    assert.deepEqual(requests.map(({ targets }) => targets).toSorted(), [['cache.first', 'web.first'], ['db.first']]);
    assert.deepEqual(first, requests[0]);
    for (const { id } of requests) await run('bob', 'access', 'revoke', id);
  });

  it('warns in the policy and in the request if nobody can approve', async () => {
    const file = server.writeFile('next.yaml', POLICY.replace('2h', '3h'));
    for (const command of [['set', '--check'], ['diff']]) {
      const { out, err } = await server.runAs('alice', 'policy', ...command, file);
      assert.deepEqual(
        (out + err).match(/rule \S+ no other user can approve .*/g),
        ['rule databases: no other user can approve the requests of bob; add an approver'],
        out + err,
      );
    }
    const pending = await run('bob', 'access', 'request', 'db.first', ...TERMS, '--no-wait');
    assert.match(pending, /is pending, but no other user can approve it; .* add an approver to rule databases\n$/);
    const [, id] = pending.split(' ');
    assert.match(await run('alice', 'access', 'show', id), /^Warning +no other user can approve it/m);
    await run('bob', 'access', 'revoke', id);
  });

  it('counts a request for its approver until it is decided', async () => {
    const count = async () => JSON.parse(await run('alice', 'ls', '--json')).waitingRequests;
    const { id, warning } = (await request('web.first')).request;
    assert.equal(warning, undefined);
    await eventually('the request is counted', async () => (await count()) === 1);
    await run('alice', 'access', 'deny', id);
    await eventually('no request is counted', async () => (await count()) === undefined);
  });

  it('completes a node name without its site', async () => {
    const { id, targets } = (await request('web:22')).request;
    assert.deepEqual(targets, ['web.first:22']);
    await run('bob', 'access', 'revoke', id);
    const { status, err } = await server.runAs('bob', 'access', 'request', 'wbe', ...TERMS);
    assert.equal(status, 2);
    assert.match(err, /none of your sites has a node named wbe/);
  });

  it('requests a rule, and shows the approver what it covers', async () => {
    const { id } = (await request('--rule', 'on-call')).request;
    const shown = await run('alice', 'access', 'show', id);
    assert.match(shown, /^For +all nodes of rule on-call\nCovers now +1 node at 1 site: web\.first$/m);
    assert.match(shown, /^SSH accounts +deploy$/m);
    await run('alice', 'access', 'deny', id);
  });

  it('requests labels, and extends the approved access', async () => {
    const { id } = (await request('--label', 'env=prod')).request;
    const approved = JSON.parse(await run('alice', 'access', 'approve', id, '--json')).request;
    const pending = await run('bob', 'access', 'extend', id, '--for', '30m', '--no-wait');
    assert.match(
      pending,
      new RegExp(`for all nodes with env=prod \\(1 node now\\) as deploy, which extends ${id}, is pending`),
    );
    const extended = JSON.parse(await run('alice', 'access', 'approve', pending.split(' ')[1], '--json')).request;
    assert.equal(Date.parse(extended.expiresAt) - Date.parse(approved.expiresAt), 1_800_000);
    await run('alice', 'access', 'revoke', id);
  });

  it('explains a request that names nothing, too much or an invalid label', async () => {
    for (const [scope, expected] of [
      [[], /nothing to request; add nodes, --label or --rule/],
      [['web.first', '--label', 'env=prod'], /for nodes or for --label, not both/],
      [['--label', '=prod'], /invalid label key/],
    ] as const) {
      const { status, err } = await server.runAs('bob', 'access', 'request', ...scope, ...TERMS);
      assert.equal(status, 2);
      assert.match(err, expected);
    }
  });
});
