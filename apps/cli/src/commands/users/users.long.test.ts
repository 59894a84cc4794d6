import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, before, describe, it } from 'node:test';
import { StatementVerifier } from '@xylem/pki/statements';
import { simulateBrowserLogin, freeAddress, LocalOidcProvider } from '@xylem/testkit';
import { runCommand, runXylem, startXylem } from '../../testing/run.ts';
import type { CliResult } from '../../testing/run.ts';

const POLICY = `admins: [alice]
rules:
  - name: databases
    allow: [group:dba]
    leaves: [berlin]
    nodes: ['db-*:5432']
`;

describe('users, the policy and logins', () => {
  const tempDir = mkdtempSync(join(tmpdir(), 'xylem-users-'));
  const home = join(tempDir, 'home');
  let provider: LocalOidcProvider;
  let registry: ReturnType<typeof startXylem>;
  let admin: readonly string[];
  let enrol: string;
  let pin = '';

  const xylem = (args: readonly string[], input = ''): Promise<CliResult> => runXylem(args, { HOME: home }, input);
  const administer = (...args: readonly string[]): Promise<CliResult> => runCommand([...args, ...admin]);
  const file = (name: string, content: string): string => {
    const path = join(tempDir, name);
    writeFileSync(path, content, { mode: 0o600 });
    return path;
  };

  before(async () => {
    provider = await LocalOidcProvider.start(['ops', 'dba']);
    const [listen, ops] = [await freeAddress(), await freeAddress()];
    enrol = await freeAddress();
    admin = ['--admin-dir', join(tempDir, 'data', 'admin'), '--registry', listen];
    const config = {
      id: 'r1',
      listen,
      enrol: { listen: enrol },
      ops: { listen: ops },
      store: { kind: 'embedded', dataDir: join(tempDir, 'data') },
      oidc: {
        issuer: provider.issuer,
        clientId: 'xylem',
        groupsClaim: 'groups',
        scopes: ['openid', 'email', 'groups'],
      },
    };
    registry = startXylem(['registry', '--config', file('registry.yaml', JSON.stringify(config))], { HOME: home });
    registry.stderr.pipe(process.stderr);
    for await (const line of createInterface(registry.stdout)) if (line.includes('service.started')) break;
    registry.stdout.resume();
  });
  after(async () => {
    registry.kill('SIGKILL');
    await once(registry, 'close');
    provider.close();
    rmSync(tempDir, { recursive: true });
  });

  it('adds a user with a password file, lists the user and prints the CA pin', async () => {
    const password = file('password', 'correct horse\n');
    const added = await administer('users', 'add', 'alice', '--group', 'guests', '--password-file', password);
    assert.equal(added.status, 0, added.err);
    pin = /--pin (sha256:[0-9a-f]{64})/.exec(added.out)?.[1] ?? '';
    assert.notEqual(pin, '', added.out);
    const again = await administer('users', 'add', 'alice');
    assert.match(again.err, /user alice already exists; use --replace to update it/);
    const regrouped = await administer('users', 'add', 'alice', '--replace', '--group', 'web');
    assert.equal(regrouped.status, 0, regrouped.err);
    const listed = await administer('users', 'ls');
    assert.match(listed.out, /alice +active +web +password/);
    const asked = await administer('users', 'add', 'bob');
    assert.equal(asked.status, 2);
    assert.match(asked.err, /cannot prompt for a password without a terminal; add --password-file or --no-password/);
  });

  it('A100: changing a disabled user neither enables them nor drops their other groups', async () => {
    await administer('users', 'add', 'dora', '--group', 'web', '--group', 'old', '--no-password');
    await administer('users', 'disable', 'dora');
    const set = await administer('users', 'set', 'dora', '--add-group', 'db', '--remove-group', 'old', '--json');
    const { groups, disabled, warnings } = JSON.parse(set.out);
    assert.deepEqual([groups, disabled], [['db', 'web'], true]);
    assert.match(warnings.join(), /dora is still disabled/);
    const replaced = await administer('users', 'add', 'dora', '--replace', '--group', 'db');
    assert.match(replaced.out, /dora is no longer in web; .*\n.*dora is still disabled/);
    assert.match((await administer('users', 'ls')).out, /dora +disabled +db /);
    const password = ['--password-file', file('dora', 'a new password\n')];
    assert.match(
      (await administer('users', 'set', 'dora', '--add-login', 'deploy', ...password)).out,
      /^user dora is changed; groups: db; SSH logins: deploy; SSH keys: 0\n/,
    );
    assert.match((await administer('users', 'ls')).out, /dora +disabled +db +password +deploy/);
    assert.match((await administer('users', 'set', 'dora')).err, /nothing to change/);
    assert.match((await administer('users', 'set', 'dora', '--remove-group', 'DB')).err, /dora has no group "DB"/);
    assert.match((await administer('users', 'set', 'nobody', '--add-group', 'db')).err, /user nobody not found/);
    await administer('users', 'rm', 'dora');
  });

  it('validates, applies, prints and versions a policy', async () => {
    const help = await xylem(['policy', '--help']);
    const rule = / {2}- name: [^]*?\n\n/.exec(help.out)?.[0] ?? '';
    const shown = await administer('policy', 'set', '--check', file('help.yaml', `rules:\n${rule}`));
    assert.match(shown.out, /the policy is valid/, 'the rule that the help shows');
    const wrong = await administer('policy', 'set', file('wrong.yaml', 'rules:\n  - {name: a, nodes: [x.y]}\n'));
    assert.equal(wrong.status, 2);
    assert.match(wrong.err, /line 2, column 5: rules\[1\]: the key "sites" is missing; add it/);
    assert.match(wrong.err, /"x\.y" includes a site name/);
    const checked = await administer('policy', 'set', '--check', file('policy.yaml', POLICY));
    assert.match(
      checked.out,
      /warning: rule databases: no user is in group dba yet[^\n]*\nwarning: [^\n]* berlin has joined[^\n]*\nthe policy is valid/,
    );
    assert.match((await administer('policy', 'get')).out, /no policy is set/);
    const set = await administer('policy', 'set', join(tempDir, 'policy.yaml'));
    assert.match(set.out, /version 1 of the policy is now active/);
    const got = await administer('policy', 'get');
    assert.equal(got.out.split('\n').slice(1).join('\n'), POLICY);
    assert.match(got.out, /^# xylem policy version 1:/);
    const changed = file('changed.yaml', got.out.replace('5432', '5433'));
    assert.match(
      (await administer('policy', 'set', changed)).out,
      /version 2 .* now active; updated the version in the first line of .*changed\.yaml/,
    );
    const stale = await administer('policy', 'set', file('stale.yaml', got.out));
    assert.equal(stale.status, 1);
    assert.match(stale.err, /version 1 is out of date: the current version is 2; fetch the current policy/);
    file('changed.yaml', readFileSync(changed, 'utf8').replace('leaves:', 'leaf:'));
    assert.match((await administer('policy', 'set', changed)).err, /line 6, column 5: rules\[1\]: unknown key "leaf"/);
    file('changed.yaml', readFileSync(changed, 'utf8').replace('leaf:', 'leaves:'));
    assert.match((await administer('policy', 'set', changed)).out, /version 3/);
    assert.match((await administer('policy', 'set', '--expect', '3', join(tempDir, 'policy.yaml'))).out, /version 4/);
    const history = await administer('policy', 'history');
    assert.match(history.out, /4 .* user\/admin@r1 +active\n3 .*\n2 .*\n1 /);
    assert.match((await administer('policy', 'get', '--version-number', '2')).out, /5433/);
  });

  it('policy check explains its decision and reports it in the exit status', async () => {
    const denied = await administer('policy', 'check', 'alice', 'db-1.berlin:5432');
    assert.equal(denied.status, 77);
    assert.match(
      denied.out,
      /^denied: rule databases allows db-1\.berlin:5432, but only to group:dba, not to alice \(web\)/,
    );
    const allowed = await administer('policy', 'check', 'alice', 'db-1.berlin:5432', '--group', 'dba');
    assert.equal(allowed.status, 0);
    assert.match(allowed.out, /^allowed: rule databases allows group:dba to reach db-1\.berlin:5432/);
    const json = await administer('policy', 'check', 'bob', 'db-1.berlin', '--json');
    assert.equal(json.status, 77);
    assert.deepEqual(JSON.parse(json.out).port, 22);
    assert.match((await administer('policy', 'check', 'alcie', 'db-1.berlin')).out, /; user alcie does not exist yet/);
  });

  it('a password login saves the credentials that other commands need', async () => {
    const login = ['login', '--root', enrol, '--user', 'alice'];
    const unpinned = await xylem([...login, '--password-file', join(tempDir, 'password')]);
    assert.equal(unpinned.status, 2);
    assert.match(unpinned.err, /cannot verify the root cluster without a CA pin; add --pin/);
    const other = await xylem(
      [...login, '--password-file', '-', '--pin', `sha256:${'0'.repeat(64)}`],
      'correct horse\n',
    );
    assert.equal(other.status, 69);
    assert.match(other.err, /root certificate does not match the given pin/);
    const wrong = await xylem([...login, '--password-file', '-', '--pin', pin], 'wrong horse\n');
    assert.equal(wrong.status, 77);
    assert.match(wrong.err, /incorrect user name or password/);
    const done = await xylem([...login, '--password-file', '-', '--pin', pin], 'correct horse\n');
    assert.equal(done.status, 0, done.err);
    assert.equal(done.out, '');
    assert.match(
      done.err,
      /^logged in as alice for 12 h, until \w+,? \d+ \w+ at \d\d:\d\d; certificate, key and access token are in .*xylem\n$/,
    );
    const kept = join(home, '.config', 'xylem');
    for (const [name, mode] of [
      ['key.pem', 0o600],
      ['access-token', 0o600],
      ['cert.pem', 0o644],
    ] as const) {
      assert.equal(statSync(join(kept, name)).mode & 0o777, mode, name);
    }
    const bare = await xylem(['login', '--password-file', '-'], 'correct horse\n');
    assert.match(bare.err, /^logged in as alice /);
    const printed = await xylem(['login', '--print-token']);
    const verifier = new StatementVerifier({
      domain: 'xylem.internal',
      trust: () => readFileSync(join(kept, 'ca.pem'), 'utf8'),
    });
    const verdict = await verifier.accessToken(printed.out.trim());
    assert.ok(verdict.kind === 'verified' && verdict.content.user === 'alice');
    assert.match((await xylem(['logout'])).err, /logged out/);
    assert.equal(existsSync(join(kept, 'key.pem')), false);
    assert.match((await xylem(['ls'])).err, /^xylem: you are not logged in: .*; run: xylem login\n$/);
    assert.match((await xylem(['login', '--print-token'])).err, /no access token in .*; log in first/);
  });

  it('single sign-on uses the browser, and the policy applies its groups', async () => {
    const child = startXylem(['login', '--root', enrol, '--oidc', '--no-browser', '--pin', pin], { HOME: home });
    assert.ok(child.stderr !== null);
    const lines: string[] = [];
    const closed = once(child, 'close');
    for await (const line of createInterface(child.stderr)) {
      lines.push(line);
      const [address] = /http:\/\/\S+\/auth\?\S+/.exec(line) ?? [];
      if (address !== undefined) assert.match(await simulateBrowserLogin(address, 'dora'), /You can close this window/);
    }
    await closed;
    assert.equal(child.exitCode, 0, lines.join('\n'));
    assert.match(lines.join('\n'), /logged in as dora@example\.com for/);
    const listed = await administer('users', 'ls');
    assert.match(listed.out, /dora@example\.com +active +dba \(single sign-on\), ops \(single sign-on\)/);
    const check = await administer('policy', 'check', 'dora@example.com', 'db-1.berlin:5432');
    assert.equal(check.status, 0, check.out);
    await administer('users', 'disable', 'dora@example.com');
    const disabled = await administer('policy', 'check', 'dora@example.com', 'db-1.berlin:5432');
    assert.equal(disabled.status, 77);
    assert.match(disabled.out, /^denied: user dora@example\.com is disabled/);
  });

  it('disables, re-enables and removes a user', async () => {
    const login = ['login', '--root', enrol, '--user', 'alice', '--pin', pin, '--password-file'];
    assert.match((await administer('users', 'disable', 'alice')).out, /alice disabled/);
    const refused = await xylem([...login, join(tempDir, 'password')]);
    assert.equal(refused.status, 77);
    assert.match(refused.err, /the user is disabled; ask an administrator/);
    assert.match((await administer('users', 'enable', 'alice')).out, /may log in again/);
    assert.equal((await xylem([...login, join(tempDir, 'password')])).status, 0);
    assert.match((await administer('users', 'rm', 'alice')).out, /alice removed/);
    assert.equal((await administer('users', 'rm', 'alice')).status, 68);
    assert.equal((await xylem([...login, join(tempDir, 'password')])).status, 77);
  });

  it('revoking a name that no user has suggests no command, and does not mark its next user', async () => {
    const revoke = async (): Promise<string> => (await administer('identities', 'revoke', '--force', 'user/leadx')).out;
    const listState = async (): Promise<string | undefined> =>
      /^user\/leadx +(\w+)/m.exec((await administer('identities', 'ls')).out)?.[1];
    assert.match(await revoke(), /closed; the registry has no user leadx, so there is no account to disable\n$/);
    assert.equal(await listState(), 'revoked');
    const password = ['--password-file', file('leadx-password', 'correct horse')];
    assert.equal((await administer('users', 'add', 'leadx', ...password)).status, 0);
    assert.equal(await listState(), undefined);
    assert.equal((await xylem(['login', '--root', enrol, '--user', 'leadx', '--pin', pin, ...password])).status, 0);
    assert.equal(await listState(), 'active');
    assert.match(await revoke(), /to block future logins: xylem users disable leadx\n$/);
    assert.equal(await listState(), 'revoked');
    await administer('users', 'disable', 'leadx');
    assert.match(await revoke(), /the user is already disabled\n$/);
    await administer('users', 'rm', 'leadx');
  });

  it('a policy file may have a byte order mark, and keeps its encoding when its version is renewed', async () => {
    const path = join(tempDir, 'encoded.yaml');
    for (const encode of [
      (text: string) => Buffer.from(`\ufeff${text}`),
      (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le'),
    ]) {
      writeFileSync(path, encode((await administer('policy', 'get')).out));
      const set = await administer('policy', 'set', path);
      assert.equal(set.status, 0, set.err);
      assert.deepEqual(readFileSync(path), encode((await administer('policy', 'get')).out));
    }
  });

  it('an e-mail address is a user name in any letter case, and reusing the name causes warnings', async () => {
    const [typed, name] = ["Sean.O'Brien+x@example.com", "sean.o'brien+x@example.com"];
    const policy = file(
      'names.yaml',
      `rules:
  - { name: sean, allow: [${typed}], leaves: ['*'], nodes: ['*'] }
  - { name: no-db, deny: ['group:CN=R&D,OU=Geschäft'], leaves: ['*'], nodes: [db] }`,
    );
    const password = ['--password-file', join(tempDir, 'password')];
    const added = await administer('users', 'add', typed, '--group', 'CN=R&D,OU=Geschäft', ...password);
    assert.ok(added.out.includes(`--user "${name}"`), added.out + added.err);
    assert.equal((await administer('policy', 'set', policy)).status, 0);
    const login = await xylem(['login', '--root', enrol, '--user', typed, '--pin', pin, ...password]);
    assert.ok(login.err.includes(`logged in as ${name} `), login.err);
    assert.match(
      (await administer('policy', 'check', typed, 'db.berlin')).out,
      /^denied: rule no-db denies group:CN=R&D/,
    );

    await administer('users', 'rm', typed);
    assert.match((await administer('identities', 'ls')).out, /user\/sean\S+ +removed /);
    const again = await administer('users', 'add', name, '--no-password');
    assert.match(again.err, /an earlier user was called sean\S+, and the new user would inherit: rule sean; /);
    assert.equal((await administer('users', 'add', name, '--no-password', '--inherit')).status, 0);
    await administer('users', 'disable', name);
    const regrouped = await administer('users', 'add', name, '--replace', '--group', 'web');
    assert.match(regrouped.out, /warning: sean\S+ is still disabled/);
  });
});
