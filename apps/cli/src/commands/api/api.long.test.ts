/** Tests the public JSON API through `xylem api`, and through the manual's examples for curl and Python. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { eventually } from '@xylem/testkit/eventually';
import { buildUserUpdate, toUserForm } from '@xylem/web/user-form';
import * as fc from 'fast-check';
import { runCommand } from '../../testing/run.ts';
import { PASSWORD, SingleServer } from '../../testing/single-server.ts';

const run = promisify(execFile);
const MANUAL = readFileSync(new URL('../../../../../docs/reference/api.md', import.meta.url), 'utf8');
const OPENAPI = JSON.parse(
  readFileSync(new URL('../../../../../docs/reference/openapi.json', import.meta.url), 'utf8'),
);
const POLICY = `admins: [alice]
auditors: [reporter]
rules:
  - { name: all, allow: [alice], sites: ['*'], nodes: ['*'], publish: ['*.example.com'] }
  - { name: ask, allow: [bob], sites: ['*'], nodes: ['*'], requestable: { approvers: [alice], maxDuration: 1h } }
`;
const server = new SingleServer();

async function api(home: string, ...args: readonly string[]) {
  const { status, out, err } = await server.runAs(home, 'api', ...args);
  assert.equal(status, 0, err);
  return JSON.parse(out);
}

/** Sends a request with curl, as the holder of a login or as nobody. */
async function curl(home: string | undefined, path: string, ...args: readonly string[]) {
  const id = server.identityOf(home ?? 'alice');
  const login = home === undefined ? [] : ['--cert', `${id}/cert.pem`, '--key', `${id}/key.pem`];
  const route = ['--noproxy', '*', '--cacert', `${id}/ca.pem`, '--connect-to', `::${server.root}`];
  const url = path.startsWith('/') ? `https://enrol.xylem.internal${path}` : path;
  const { stdout } = await run('curl', ['-sS', '-w', '\n%{http_code}', ...route, ...login, ...args, url]);
  const [body = '', status] = stdout.split('\n');
  return { status: Number(status), body: JSON.parse(body) };
}

function example(language: string, containing: string): string {
  const blocks = [...MANUAL.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, 'gs'))].map(([, code = '']) => code);
  return blocks.find((code) => code.includes(containing)) ?? assert.fail(containing);
}

before(async () => {
  await server.start();
  const password = `password=@${server.writeFile('typed', `${PASSWORD}\n`)}`;
  await api('alice', '/v1/users', '-f', 'name=bob', '-F', password);
  await api('alice', '/v1/service-accounts', '-f', 'name=reporter');
  const { version } = await api('alice', '/v1/policy');
  const yaml = `yaml=@${server.writeFile('policy.yaml', POLICY)}`;
  assert.deepEqual(
    (await api('alice', 'PUT', '/v1/policy', '-F', yaml, '-F', `expectedVersion=${version}`)).problems,
    [],
  );
  const { secret } = await api('alice', 'POST', '/v1/api-keys', '-f', 'account=reporter');
  await server.logIn('reporter', '--api-key-file', server.writeFile('key', secret));
  await server.logIn('bob', '--user', 'bob', '--password-file', join(server.directory, 'password'));
});
after(() => server.stop());

function createSshKey(): string {
  const key = generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' }).subarray(-32);
  return `ssh-ed25519 ${Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), key]).toString('base64')}`;
}

describe('two changes to a user', () => {
  const PATH = '/v1/users/carol';
  const send = (method: string, path: string, body: object) =>
    curl('alice', path, '-X', method, '--json', JSON.stringify(body));
  const read = async () => (await api('alice', PATH)).user;
  const [oldKey, newKey] = [createSshKey(), createSshKey()];
  const START = { groups: ['old'], logins: ['old'], sshKeys: [oldKey] };

  /** One change as each interface expresses it. Adding to a list and removing from it count as different fields. */
  function listChanges(wasDisabled: boolean) {
    const lists = [
      ['groups', 'Groups', 'group', ', ', 'old', 'new'],
      ['logins', 'Logins', 'login', ', ', 'old', 'new'],
      ['sshKeys', 'SshKeys', 'ssh-key', '\n', oldKey, newKey],
    ].flatMap(([field, noun, flag, separator, old, added]) => {
      const toFlag = (value: string) => (field === 'sshKeys' ? server.writeFile(`${value === old}.pub`, value) : value);
      return [
        {
          web: { [field]: [old, added].join(separator) },
          cli: ['set', `--add-${flag}`, toFlag(added)],
          json: { [`add${noun}`]: [added] },
          expect: (state) => ({ ...state, [field]: [...state[field], added].map(String).sort() }),
        },
        {
          web: { [field]: '' },
          cli: ['set', `--remove-${flag}`, toFlag(old)],
          json: { [`remove${noun}`]: [old] },
          expect: (state) => ({ ...state, [field]: state[field].filter((each) => each !== old) }),
        },
      ];
    });
    const toggled = { disabled: !wasDisabled };
    const cli = [wasDisabled ? 'enable' : 'disable'];
    return [...lists, { web: toggled, cli, json: toggled, expect: (state) => ({ ...state, ...toggled }) }];
  }

  it('both hold, in any order and by any interface', async () => {
    const step = fc.record({ change: fc.nat(6), via: fc.constantFrom('web', 'stale web', 'cli', 'json') });
    const steps = fc.uniqueArray(step, { minLength: 2, maxLength: 2, selector: ({ change }) => change });
    const property = fc.property(fc.boolean(), steps, async (disabled, pair) => {
      const lists = { groups: START.groups, logins: { names: START.logins }, sshKeys: { lines: START.sshKeys } };
      await send('POST', '/v1/users', { name: 'carol', replace: true, disabled, ...lists });
      const shown = await read();
      let expected = { ...START, disabled };
      for (const { change, via } of pair) {
        const { web, cli, json, expect } = listChanges(disabled)[change];
        expected = expect(expected);
        if (via === 'cli') {
          const { status, err } = await server.runAs('alice', 'users', ...cli, 'carol');
          assert.equal(status, 0, err);
          continue;
        }
        // The form reads the user again before it saves, and the other change may arrive even later.
        const current = via === 'web' ? await read() : shown;
        const update = via === 'json' ? json : buildUserUpdate(shown, { ...toUserForm(shown), ...web }, current);
        const { status, body } = await send('PATCH', PATH, { ...update, name: undefined });
        assert.equal(status, 200, JSON.stringify(body));
      }
      const user = await read();
      const [groups, logins, sshKeys] = [user.groups, user.details.logins, user.sshKeys].map((all) => all.toSorted());
      assert.deepEqual({ groups, logins, sshKeys, disabled: user.disabled }, expected);
    });
    await fc.assert(property, { seed: 4, numRuns: 40, endOnFailure: true });
    await api('alice', 'DELETE', PATH);
  });

  it('an edit of a removed user fails, also if the name has a new holder', async () => {
    await send('POST', '/v1/users', { name: 'carol', logins: { names: ['a', 'b'] } });
    const { details } = (await send('PATCH', PATH, { firstLogin: 'b' })).body.user;
    assert.deepEqual(details.logins, ['b', 'a']);
    const edit = async () => (await send('PATCH', PATH, { expectedId: details.id, addGroups: ['ops'] })).status;
    await api('alice', 'DELETE', PATH);
    assert.equal(await edit(), 404);
    await send('POST', '/v1/users', { name: 'carol' });
    assert.deepEqual([await edit(), (await read()).groups], [409, []]);
    await api('alice', 'DELETE', PATH);
  });
});

describe('the JSON API', () => {
  it('creates, reads, changes and removes a user', async () => {
    await api('alice', 'POST', '/v1/users', '-f', "name=o'neil+x@example.com", '-f', 'groups[]=a', '-f', 'groups[]=b');
    const path = `/v1/users/${encodeURIComponent("o'neil+x@example.com")}`;
    await api('alice', 'PATCH', path, '-f', 'removeGroups[]=a', '-F', 'disabled=true');
    const { user } = await api('alice', 'GET', path);
    assert.deepEqual([user.name, user.groups, user.disabled], ["o'neil+x@example.com", ['b'], true]);
    assert.equal((await api('alice', 'DELETE', path)).removed, true);
    for (const method of ['GET', 'PATCH', 'DELETE']) {
      const { status, out, err } = await server.runAs('alice', 'api', method, path);
      assert.deepEqual([status, JSON.parse(out).code], [68, 'not-found'], method);
      assert.match(err, /HTTP 404/);
    }
  });

  it('pages every list, and returns the same entries for any page size', async () => {
    for (const leaf of ['a', 'b']) {
      await api('alice', '/v1/tokens', '-f', 'role=ROLE_AGENT', '-f', `leaf=${leaf}`);
      await api('alice', '/v1/fleet-tokens', '-f', `leaf=${leaf}-{id}`, '-F', 'maxUses=2', '-F', 'ttlSeconds=600');
    }
    const lists = Object.entries<{ get?: { operationId: string } }>(OPENAPI.paths).filter(([, { get }]) =>
      get?.operationId.startsWith('list'),
    );
    assert.ok(lists.length >= 16);
    for (const [path] of lists) {
      const entriesOf = (page: object): unknown[] => Object.values(page).find(Array.isArray) ?? assert.fail(path);
      const all = entriesOf(await api('alice', path));
      assert.equal(entriesOf(await api('alice', `${path}?pageSize=1`)).length, Math.min(1, all.length), path);
      for (const size of [1, 3])
        assert.equal(entriesOf(await api('alice', `${path}?pageSize=${size}`, '--paginate')).length, all.length, path);
    }
    assert.equal((await api('alice', '/v1/tokens')).tokens.filter(({ leaf }) => leaf !== 'first').length, 4);
  });

  it('lets users request access, decide on requests, and publish', async () => {
    const { request } = await api(
      'bob',
      '/v1/requests',
      '-f',
      'target=web.first',
      '-f',
      'duration=10m',
      '-f',
      'reason=x',
    );
    const decide = [`/v1/requests/${request.id}/decide`, '-f', 'action=approve'];
    for (const home of ['bob', 'reporter']) assert.equal((await server.runAs(home, 'api', ...decide)).status, 77, home);
    assert.equal((await api('alice', ...decide)).request.status, 'approved');
    assert.deepEqual(
      (await api('reporter', '/v1/requests')).requests.map(({ id, actions }) => [id, actions]),
      [[request.id, []]],
    );
    await api('alice', '/v1/publications', '-f', 'at=demo.example.com', '-f', 'to=web.first:80');
    assert.equal((await api('reporter', '/v1/publications')).publications.length, 1);
    assert.equal((await server.runAs('reporter', 'api', 'DELETE', '/v1/publications/demo.example.com')).status, 68);
    await api('alice', 'DELETE', '/v1/publications/demo.example.com');
  });

  it('answers each kind of bad request with its status', async () => {
    const json = (text: string): string[] => ['-H', 'content-type: application/json', '--data-binary', text];
    for (const [status, path, args, error] of [
      [400, '/v1/users', json(`{"password": "${PASSWORD}`), /^the body is not valid JSON in UTF-8$/],
      [400, '/v1/users', json('[]'), /must be a JSON object/],
      [400, '/v1/users', json('{"nmae": "x"}'), /unknown field "nmae"; valid fields: name, /],
      [400, '/v1/users', json('{"name": "x", "groups": "a"}'), /groups must be an array/],
      [400, '/v1/users', json('{"name": "x", "disabled": null}'), /disabled must be a boolean/],
      [400, '/v1/users', json('{"name": "x", "logins": {"names": [1]}}'), /logins.names must be a string/],
      [400, '/v1/tokens', json('{"role": "agent"}'), /role must be one of .*ROLE_AGENT/],
      [400, '/v1/users?pageSize=1001', [], /from 1 to 1000/],
      [400, '/v1/users?pageToken=zzz', [], /invalid pageToken/],
      [400, '/v1/users/%ff', [], /percent-encoded/],
      [409, '/v1/users', json('{"name": "bob"}'), /already exists/],
      [409, '/v1/policy', ['-X', 'PUT', ...json('{"yaml": "rules: []", "expectedVersion": 99}')], /version/],
      [400, '/v1/policy', ['-X', 'PUT', ...json('{"yaml": "rulez: []"}')], /listed under problems/],
      [415, '/v1/users', ['-d', 'name=x'], /Content-Type/],
      [405, '/v1/users', ['-X', 'PUT'], /use POST, GET/],
      [404, '/v1/nothing', [], /not found/],
    ] as const) {
      const answer = await curl('alice', path, ...args);
      assert.equal(answer.status, status, JSON.stringify([path, args, answer]));
      assert.match(answer.body.error, error);
      assert.notEqual(answer.body.code, 'unknown');
    }
  });

  it('names the routes that replace an enrolment route, and does not blame the release of the registry', async () => {
    const { status, err } = await server.runAs('bob', 'api', 'GET', '/v1/delegations');
    assert.equal(status, 2);
    assert.match(err, /method not allowed; use GET \/v1\/me\/delegations or [^;]* \(HTTP 405\)/);
    assert.match((await server.runAs('bob', 'api', '/v1/nothing')).err, /path not found \(HTTP 404\)/);
  });

  it('serves every documented route at one address, to one client certificate', async () => {
    const routes = Object.entries<Record<string, { description: string; requestBody?: object }>>(OPENAPI.paths).flatMap(
      ([path, verbs]) => Object.entries(verbs).map(([verb, rest]) => ({ ...rest, verb: verb.toUpperCase(), path })),
    );
    assert.ok(routes.length >= 60);
    for (const { verb, path, description, requestBody } of routes) {
      // Only the server of a route knows its fields, and it checks them only for a caller whom it admits.
      const probe = requestBody === undefined ? ['-G', '-d', 'probe=1'] : ['--json', '{"probe": 1}'];
      const { status, body } = await curl('alice', path.replaceAll(/\{\w+\}/g, '1'), '-X', verb, ...probe);
      const isLocal = description.endsWith('Callers: the local administrator.');
      assert.equal(status, isLocal ? 403 : 400, `${verb} ${path}: ${body.error}`);
      assert.match(body.error, isLocal ? /local administrator/ : /unknown field "probe"/, `${verb} ${path}`);
    }
  });

  it("shows live state at that address as the root proxy's permissions allow", async () => {
    assert.equal((await curl('bob', '/v1/status')).body.proxies.length, 1);
    assert.ok((await curl('reporter', '/v1/audit-events?user=bob')).body.lines.length > 0);
    assert.equal((await curl('bob', '/v1/audit-events')).status, 403);
    assert.equal((await curl('reporter', '/v1/agent-upgrades', '--json', '{}')).status, 403);
  });

  it('does not tell a user without a role to log in again', async () => {
    const { err } = await server.runAs('bob', 'audit');
    assert.match(err, /only administrators and auditors can read the audit log; xylem whoami shows your login/);
  });

  it('A124: refuses callers without a valid login, users without a role, and every change by an auditor', async () => {
    assert.equal((await curl(undefined, '/v1/users')).status, 401);
    assert.equal((await curl('bob', '/v1/users')).status, 403);
    const { users } = (await curl('reporter', '/v1/users')).body;
    assert.deepEqual(
      users.flatMap(({ name, details }) => (details.isAuditor ? [name] : [])),
      ['reporter'],
    );
    const admin = join(server.directory, 'server', 'admin');
    const local = await curl(undefined, '/v1/users', '--cert', `${admin}/cert.pem`, '--key', `${admin}/key.pem`);
    assert.equal(local.status, 401);
    const writes = Object.entries<Record<string, { description: string }>>(OPENAPI.paths).flatMap(([path, verbs]) =>
      Object.entries(verbs).flatMap(([verb, { description }]) =>
        /Callers: (administrators|the local administrator)\.$/.test(description)
          ? [[verb.toUpperCase(), path.replaceAll(/\{\w+\}/g, 'x')] as const]
          : [],
      ),
    );
    assert.ok(writes.length >= 20);
    for (const [verb, path] of writes)
      assert.equal((await curl('reporter', path, '-X', verb)).status, 403, `${verb} ${path}`);
    assert.equal((await server.runAs('reporter', 'api', 'POST', '/v1/agent-upgrades')).status, 77);
    await api('alice', 'PATCH', '/v1/users/bob', '-F', 'disabled=true');
    await eventually('a disabled user is refused', async () => (await curl('bob', '/v1/me')).status === 401);
  });

  it('serves the local administrator on the private port', async () => {
    const { out, err } = await runCommand(['api', '/v1/ca', '--admin-dir', join(server.directory, 'server', 'admin')]);
    assert.equal(JSON.parse(out).phase, 'steady', err);
  });

  it("serves the root proxy's routes to an access token, and shows an auditor everything", async () => {
    const token = readFileSync(join(server.identityOf('reporter'), 'access-token'), 'utf8').trim();
    const header = ['-H', `@${server.writeFile('header', `Authorization: Bearer ${token}`)}`];
    const web = `https://${server.root}`;
    await server.joinAgent();
    const listed = async () => (await curl(undefined, `${web}/v1/machines`, '-k', ...header)).body.machines;
    await eventually('the machine is listed', async () => (await listed()).length > 0);
    assert.equal((await api('reporter', '/v1/machines')).machines[0].leaf, 'first');
    assert.equal((await curl('reporter', '/v1/machines')).body.machines[0].leaf, 'first');
    assert.match(
      (await api('reporter', 'GET', '/v1/audit-events', '-f', 'words[]=reporter')).lines.join(),
      /user\/reporter/,
    );
    const events = async (...args: readonly string[]) =>
      (await api('alice', 'GET', '/v1/audit-events', '-f', 'user=bob', ...args)).lines;
    const all = await events();
    assert.ok((await events('-F', 'enough=1')).length < all.length);
    assert.deepEqual(await events('-F', 'enough=1', '--paginate'), all);
    assert.equal((await curl(undefined, `${web}/v1/machines`, '-k')).status, 401);
    const rpc = `${web}/rpc/xylem.access.v1.AccessService/GetMachine`;
    assert.equal((await curl(undefined, rpc, '-k', ...header, '--json', '{"leaf": "first"}')).status, 415);
    assert.equal((await curl(undefined, rpc, '-k', ...header, '-d', '{"leaf": "first"}')).status, 400);
  });

  it("runs the manual's examples for curl and Python", async () => {
    const [host, port] = server.root.split(':');
    const env = { PATH: process.env['PATH'], HOME: join(server.directory, 'reporter') };
    const shell = example('sh', '--connect-to').replace('xylem.example.com:443', server.root);
    const [users, machines] = JSON.parse(`[${(await run('sh', ['-c', shell], { env })).stdout.replace('}{', '},{')}]`);
    assert.deepEqual([users.users[0].name, machines.machines[0].leaf], ['alice', 'first']);
    const python = example('python', 'ssl').replace('"xylem.example.com", 443', `"${host}", ${port}`);
    assert.equal((await run('python3', ['-c', python], { env })).stdout, 'alice\nbob\nreporter\n');
  });

  it('suggests -F for a boolean or number that was sent as a string', async () => {
    const errorOf = async (...args: readonly string[]) => (await server.runAs('alice', 'api', ...args)).err;
    assert.match(await errorOf('PATCH', '/v1/users/bob', '-f', 'disabled=false'), /sends disabled as a string.* -F /);
    assert.match(await errorOf('/v1/fleet-tokens', '-f', 'leaf=7', '-f', 'maxUses=2'), /sends maxUses as a string/);
    assert.doesNotMatch(await errorOf('PATCH', '/v1/users/bob', '-f', 'disabled=no'), /-F/);
  });

  it('is not changed by xylem apply --dry-run, which does what xylem diff does', async () => {
    const file = server.writeFile('carol.yaml', 'kind: User\nname: carol\n');
    const { status, out } = await server.runAs('alice', 'apply', '--dry-run', file);
    assert.deepEqual([status, out], [1, (await server.runAs('alice', 'diff', file)).out]);
    assert.equal((await curl('alice', '/v1/users/carol')).status, 404);
  });

  it('reports a mistake in the arguments without quoting a value', async () => {
    for (const args of [
      ['FETCH', '/v1/users'],
      ['/users'],
      ['/v1/users', '-f', 'secret'],
      ['/v1/users', '-f', 'a=1', '-f', 'a=2'],
    ]) {
      const { status, err } = await server.runAs('alice', 'api', ...args);
      assert.equal(status, 2, err);
      assert.doesNotMatch(err, /secret/);
    }
  });
});
