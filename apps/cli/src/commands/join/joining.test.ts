import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, before, describe, it } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { runCommand, runXylem, startXylem } from '../../testing/run.ts';
import type { CliResult } from '../../testing/run.ts';

const LINE = /^xylem-join\.[\w-]{43}\.[\w-]{43}\/agent\n$/;

describe('tokens, joining and identities', () => {
  const folder = mkdtempSync(join(tmpdir(), 'xylem-joining-'));
  let registry: ReturnType<typeof startXylem>;
  let ended: Promise<unknown>;
  let admin: readonly string[];
  let enrol: string;
  let log = '';

  const xylem = (args: readonly string[], input = ''): Promise<CliResult> => runXylem(args, { HOME: folder }, input);
  const administer = (...args: readonly string[]): Promise<CliResult> => runCommand([...args, ...admin]);
  const token = async (...flags: readonly string[]): Promise<string> =>
    (await administer('tokens', 'add', ...flags)).out;
  /** The join token contains the address to join at. */
  const joinProxy = (name: string, line: string): Promise<CliResult> => {
    return xylem(['join', '--name', name, '--dir', join(folder, name), '--no-start'], line);
  };

  before(async () => {
    const [listen, ops] = [await freeAddress(), await freeAddress()];
    enrol = await freeAddress();
    admin = ['--admin-dir', join(folder, 'data', 'admin'), '--registry', listen];
    const config = {
      id: 'r1',
      listen,
      enrol: { listen: enrol },
      ops: { listen: ops },
      store: { kind: 'embedded', dataDir: join(folder, 'data') },
    };
    const path = join(folder, 'registry.yaml');
    writeFileSync(path, JSON.stringify(config));
    registry = startXylem(['registry', '--config', path, '--exit-on-stdin-end'], { HOME: folder });
    ended = once(registry, 'close');
    registry.stderr.pipe(process.stderr);
    for await (const line of createInterface({ input: registry.stdout })) {
      if (line.includes('"service.started"')) break;
    }
    registry.stdout.on('data', (chunk: Buffer) => (log += chunk.toString()));
  });
  after(async () => {
    registry.kill('SIGTERM');
    await ended;
    rmSync(folder, { recursive: true, force: true });
  });

  it('prints only the token on standard output, and its description on standard error', async () => {
    const made = await administer('tokens', 'add', '--leaf', 'berlin', '--name', 'a1', '--ttl', '5m');
    assert.equal(made.status, 0, made.err);
    assert.match(made.out, LINE);
    assert.match(
      made.err,
      /^token [0-9a-f]{8} lets an agent of site berlin named a1 join once, until 20.*run xylem join --name a1 on that machine and paste the token\n$/,
    );
    assert.ok(!made.err.includes(made.out.split('.')[1] ?? ''));
    const listed = await administer('tokens', 'ls');
    assert.match(
      listed.out,
      /^TOKEN +ROLE +SITE +NAME .*\n[0-9a-f]{8} +agent +berlin +a1 +[45] min +any +user\/admin@r1\n$/,
    );
    const fingerprint = listed.out.split('\n')[1]?.slice(0, 8) ?? '';
    assert.match((await administer('tokens', 'ls', '--json')).out, new RegExp(`"fingerprint": "${fingerprint}"`));
    assert.equal((await administer('tokens', 'rm', fingerprint)).out, `token ${fingerprint} revoked\n`);
    assert.deepEqual(
      [(await administer('tokens', 'rm', fingerprint)).status, (await administer('tokens', 'ls')).out],
      [68, 'no unused join tokens\n'],
    );
  });

  it('a join token works once, and the join writes the configuration', async () => {
    const secret = await token('--role', 'proxy');
    const joined = await joinProxy('p1', secret);
    assert.deepEqual([joined.status, joined.out], [0, '']);
    assert.match(
      joined.err,
      /^joined xylem\.internal as proxy\/p1\nstart it: xylem root-proxy --config .*\/p1\/root-proxy\.yaml\n$/,
    );
    const written = readFileSync(join(folder, 'p1', 'root-proxy.yaml'), 'utf8');
    assert.match(
      written,
      new RegExp(`^id: p1\nregistries:\n  - ${admin[3] ?? ''}\npeer:\n  advertise: .*:7201\n`, 'm'),
    );
    assert.match(written, /^audit:\n {2}file: .*\/p1\/root-proxy\.audit$/m);
    const again = await joinProxy('p2', secret);
    assert.deepEqual([again.status, again.out], [77, '']);
    assert.match(again.err, /^xylem: .*token.*\n$/);
    assert.match((await administer('identities', 'ls')).out, /^proxy\/p1 +active +1 +expires in (?:59|60) min$/m);
  });

  it('reassigns a name in use only with a token restricted to that name', async () => {
    const taken = await joinProxy('p1', await token('--role', 'proxy'));
    assert.equal(taken.status, 77, taken.out);
    assert.match(
      taken.err,
      /^xylem: the name p1 is in use .* another name with --name, .* add --name p1 --role proxy\n$/,
    );
    assert.equal((await joinProxy('p1', await token('--role', 'proxy', '--name', 'p1'))).status, 0);
  });

  it('a site proxy joins without the HTTP proxy that it cannot use, and its name stays bound', async () => {
    const flags = ['--name', 'attic', '--dir', join(folder, 'attic'), '--root', enrol, '--no-start'];
    const env = { HOME: folder, HTTPS_PROXY: `http://${await freeAddress()}`, NO_PROXY: '' };
    const line = await token('--role', 'proxy', '--site', 'home');
    const joined = await runXylem(['join', ...flags], env, line);
    assert.equal(joined.status, 0, joined.err);
    const unbound = await administer('tokens', 'add', '--role', 'proxy', '--name', 'attic');
    assert.match(unbound.err, /attic is a site proxy.* add --site home/);
    assert.match(await token('--role', 'proxy', '--name', 'attic', '--site', 'office'), /site-proxy/);
  });

  it('does not overwrite another identity, and leaves the token unused', async () => {
    const line = await token('--leaf', 'berlin');
    const into = ['join', '--node', 'web=127.0.0.1:22', '--root', enrol, '--name', 'a8', '--no-start', '--dir'];
    const refused = await xylem([...into, join(folder, 'p1')], line);
    assert.equal(refused.status, 2);
    assert.match(refused.err, /p1 holds the identity of proxy\/p1; choose another directory with --dir/);
    assert.equal((await xylem([...into, join(folder, 'a8')], line)).status, 0);
  });

  it('keeps the nodes of an earlier join, and reports those that --node replaces', async () => {
    const into = ['join', '--root', enrol, '--name', 'a8', '--no-start', '--dir', join(folder, 'a8')];
    const joined = await xylem(into, await token('--leaf', 'berlin', '--name', 'a8'));
    assert.equal(joined.status, 0, joined.err);
    assert.doesNotMatch(joined.err, /replaced/);
    assert.match(readFileSync(join(folder, 'a8', 'leaf-agent.yaml'), 'utf8'), /- name: web\n/);
    const other = await xylem(
      [...into, '--node', 'db=127.0.0.1:5432'],
      await token('--leaf', 'berlin', '--name', 'a8'),
    );
    assert.match(
      other.err,
      /replaced .* add them to nodes in .*leaf-agent\.yaml:\n {2}- \{"name":"web",.*:22"\}\]\}\n/,
    );
  });

  it('checks before it spends the token, and fails only with --keep-setup', async () => {
    const line = await token('--leaf', 'berlin', '--name', 'a8');
    const into = ['join', '--root', enrol, '--name', 'a8', '--no-start', '--ssh', '--dir'];
    assert.match((await xylem([...into, join(folder, 'empty'), '--keep-setup'], line)).err, /--keep-setup found no /);
    const refused = await xylem([...into, join(folder, 'a8'), '--keep-setup'], line);
    assert.match(refused.err, /^xylem: --ssh cannot take effect: no node points .* the token has not been used/m);
    const joined = await xylem([...into, join(folder, 'a8')], line);
    assert.equal(joined.status, 0, joined.err);
    assert.match(joined.err, /^warning: --ssh cannot take effect.*\njoined /);
  });

  it('takes only the setup from a directory that has no identity of this deployment', async (t) => {
    const isLinux = process.platform === 'linux';
    const directory = mkdtempSync(join(isLinux ? '/dev/shm' : folder, 'xylem-copied-'));
    t.after(() => rmSync(directory, { recursive: true }));
    copyFileSync(join(folder, 'a8', 'leaf-agent.yaml'), join(directory, 'leaf-agent.yaml'));
    writeFileSync(join(directory, 'addresses.json'), '{}');
    const line = await token('--leaf', 'berlin', '--name', 'a7');
    const into = ['join', '--root', enrol, '--no-start', '--keep-setup', '--dir', directory, '--name'];
    assert.match((await xylem([...into, 'typo'], line)).err, /shows what it is for\n$/);
    const joined = await xylem([...into, 'a7'], line);
    assert.equal(joined.status, 0, joined.err);
    assert.equal(joined.err.includes('a reboot undoes this join'), isLinux);
    assert.ok(!existsSync(join(directory, 'addresses.json')));
  });

  it('exposes no ports of an agent that has only a database', async () => {
    const into = ['join', '--root', enrol, '--name', 'dba', '--no-start', '--dir', join(folder, 'dba')];
    await xylem([...into, '--subnet', '127.0.0.1/32'], await token('--leaf', 'berlin', '--name', 'dba'));
    const file = join(folder, 'dba', 'leaf-agent.yaml');
    const entry =
      '{ name: db, protocol: mysql, address: localhost, user: x, fixedAccount: true, passwordCommand: [x] }';
    const rest = readFileSync(file, 'utf8').replaceAll(/^(?:nodes|networks):.*\n(?: .*\n)*/gm, '');
    writeFileSync(file, `${rest}databases: [${entry}]\n`);
    const joined = await xylem(into, await token('--leaf', 'berlin', '--name', 'dba'));
    assert.equal(joined.status, 0, joined.err);
    assert.match(readFileSync(file, 'utf8'), /^nodes: \[\]$/m);
  });

  it('leaves the token unused if the configuration of an earlier join is invalid', async () => {
    const line = await token('--leaf', 'berlin', '--name', 'a8');
    const into = ['join', '--root', enrol, '--name', 'a8', '--no-start', '--dir', join(folder, 'a8')];
    const file = join(folder, 'a8', 'leaf-agent.yaml');
    const good = readFileSync(file, 'utf8');
    assert.match(good, /^# .* Changes to nodes apply immediately; other changes require a restart\.\n/);
    writeFileSync(file, good.replace('ports:', 'prots:'));
    const refused = await xylem(into, line);
    assert.equal(refused.status, 2);
    assert.match(refused.err, /fix or delete it\n.*\n {2}nodes\[0\]\.ports +is missing \(.*leaf-agent\.yaml:\d+\)/);
    writeFileSync(file, good);
    assert.equal((await xylem(into, line)).status, 0);
  });

  it('does not send a token to the wrong root cluster, and reports the failing stage', async () => {
    const line = await token('--role', 'proxy');
    const foreign = await joinProxy('p3', line.replace(/\.[\w-]{43}\//, `.${'A'.repeat(43)}/`));
    assert.equal(foreign.status, 69);
    assert.match(foreign.err, /root certificate does not match the pin in the join token; create a new token/);
    const domain = await joinProxy('p3', line.replace('\n', '/other.internal\n'));
    assert.match(domain.err, /not a registry of other\.internal/);
    const away = await joinProxy('p3', line.replace(/@.*/, '@127.0.0.1:1'));
    assert.deepEqual(
      [away.status, away.err],
      [69, 'xylem: 127.0.0.1:1: connection refused; is the server running there?\n'],
    );
    assert.equal((await joinProxy('p3', line)).status, 0);
  });

  it('does not mistake a value after a switch for a token', async () => {
    const { status, err } = await xylem(['join', '--metered', 'true']);
    assert.equal(status, 2);
    assert.match(err, /unexpected argument "true"; options such as --metered and --ssh take no value/);
  });

  it('accepts a line-wrapped token, and rejects a token passed as an argument', async () => {
    const line = (await token('--leaf', 'berlin')).trim();
    const flags = ['--node', 'web=127.0.0.1:22', '--root', enrol, '--no-start', '--dir', join(folder, 'a9')];
    const refused = await xylem(['join', line, ...flags]);
    assert.equal(refused.status, 2);
    assert.match(refused.err, /^xylem: do not pass the join token as an argument.*paste the token at the prompt\n$/);
    const joined = await xylem(['join', ...flags], `echo ${line.slice(0, 60)}\n${line.slice(60)} | xylem join`);
    assert.equal(joined.status, 0, joined.err);
  });

  it('rejects invalid input before contacting a server', async () => {
    const line = `xylem-join.${'A'.repeat(43)}.${'B'.repeat(43)}/agent`;
    for (const [args, input, words] of [
      [['join'], 'hunter2', /^xylem: invalid or incomplete join token; copy the whole token/],
      [['join'], `${line}`, /the join token contains no address; add --root/],
      [['join', '--root', 'x:y'], line, /invalid --root "x:y"; write host:port/],
      [['join', '--root', 'x:1', '--node', 'web'], line, /invalid --node "web"; write name=host:port/],
      [['join', '--root', 'x:1', '--name', 'A b'], line, /invalid --name "A b"/],
      [['join', '--name', 'enrol'], line.replace('agent', 'proxy@x:1'), /invalid --name "enrol"/],
      [['tokens', 'add'], '', /add --site <name>/],
      [['tokens', 'add', '--role', 'proxy', '--name', 'join'], '', /--name "join" is reserved for the registries/],
      [['tokens', 'add', '--role', 'king'], '', /invalid role "king"; use agent or proxy/],
      [['tokens', 'add', '--role', 'proxy', '--label', 'a=b'], '', /--label applies only to agent tokens/],
      [['tokens', 'add', '--leaf', 'berlin', '--ttl', 'soon'], '', /invalid lifetime "soon"/],
      [['identities', 'revoke', 'berlin'], '', /invalid identity "berlin"; write leaf\/berlin\/agent\/a1/],
    ] as const) {
      const { status, out, err } = await xylem(args, input);
      assert.deepEqual([status, out], [2, ''], args.join(' '));
      assert.match(err, words);
      assert.ok(!err.includes('hunter2'));
    }
    assert.ok(!existsSync(join(folder, 'enrol')));
  });

  it('suggests the closest identity instead of revoking a mistyped one', async () => {
    for (const [typed, words] of [
      ['proxy/p33', /^xylem: cannot revoke proxy\/p33: no such identity; did you mean proxy\/p3\? \(.*--force\)\n$/],
      ['leaf/lisbon/agent/printer', /; see: xylem identities ls \(.*--force\)\n$/],
    ] as const) {
      const { status, err } = await administer('identities', 'revoke', typed);
      assert.equal(status, 68);
      assert.match(err, words);
    }
  });

  it('A122: revokes a name that the registry does not know', async () => {
    assert.equal((await administer('identities', 'revoke', 'leaf/oslo/agent/lost', '--force')).status, 0);
    const remove = ['sites', 'rm', 'oslo', '--yes', '--force'];
    assert.match((await administer(...remove)).err, /no such site: oslo.*xylem machines rm oslo\/NAME --force/);
    assert.match((await administer(...remove, '--agent', 'other')).out, /revoked agents: other/);
    const { out } = await administer('identities', 'ls');
    assert.match(out, /leaf\/oslo\/agent\/lost +revoked[^]*leaf\/oslo\/agent\/other +revoked/);
  });

  it('a revoked identity can join again', async () => {
    const revoked = await administer('identities', 'revoke', 'proxy/p3', '--reason', 'disk lost');
    assert.match(
      revoked.out,
      /^proxy\/p3 has been revoked and .*to let it join again: xylem tokens add --role proxy --name p3\n$/,
    );
    const refused = await joinProxy('p3', await token('--role', 'proxy'));
    assert.equal(refused.status, 77, refused.out);
    assert.equal((await joinProxy('p3', await token('--role', 'proxy', '--name', 'p3'))).status, 0);
  });

  it('shows the CA status, and advances and rolls back a rotation', async () => {
    assert.match(
      (await administer('ca', 'status')).out,
      /^xylem\.internal: steady \(one root certificate is trusted and in use\), generation 1\n\nROOT +STATE +EXPIRES IN\n[0-9a-f]{16} +active +36\d\d d\n\nall certificates are up to date/,
    );
    assert.match(
      (await administer('ca', 'rotate')).out,
      /^now trusted \(both root certificates are trusted, and the old one is in use\)\nwaiting for renewal: .*\nthe next step starts signing with the new root certificate\nSSH servers need no change.*\n$/,
    );
    assert.match((await administer('ca', 'rollback')).out, /^now steady /);
    const back = await administer('ca', 'rollback');
    assert.deepEqual([back.status, back.err], [2, 'xylem: no CA rotation is in progress\n']);
  });

  it('reports a request that the registry rejects as invalid with status 2', async () => {
    for (const [args, words] of [
      [
        ['tokens', 'add', '--leaf', 'berlin', '--ttl', '48h'],
        /^xylem: the join token lifetime must be at most 24 h; choose/,
      ],
      [['tokens', 'rm', 'zzz'], /^xylem: invalid token fingerprint/],
      [['policy', 'get', '--version-number', '99'], /^xylem: policy version 99 not found/],
      [['users', 'add', 'eve', '--no-password', '--password-file', '-'], /cannot be used together/],
      [['tokens', 'ls', '--registry', 'f o'], /^xylem: invalid --registry address "f o"; write host:port/],
    ] as const) {
      const { status, out, err } = await administer(...args);
      assert.deepEqual([status, out], [2, ''], args.join(' '));
      assert.match(err, words);
    }
    assert.equal((await administer('users', 'add', 'eve', '--no-password')).status, 0);
    const { users } = JSON.parse((await administer('users', 'ls', '--json')).out);
    const eve = {
      name: 'eve',
      groups: [],
      hasPassword: false,
      disabled: false,
      externalGroups: [],
      issuer: '',
      sshKeys: [],
    };
    assert.equal(users.length, 1);
    assert.partialDeepStrictEqual(users[0], eve);
    assert.ok(!('_unknownFields' in users[0]), 'protobuf internals stay out of the output');
  });

  it('explains missing or non-administrator credentials', async () => {
    const none = await xylem(['tokens', 'ls', '--admin-dir', join(folder, 'none')]);
    assert.equal(none.status, 2);
    assert.match(
      none.err,
      /ca\.pem: cannot be read.*run this command as the system user of the registry, or set --admin-dir/,
    );
    const proxy = await xylem(['tokens', 'ls', '--admin-dir', join(folder, 'p1'), ...admin.slice(2)]);
    assert.equal(proxy.status, 77);
    assert.match(proxy.err, /^xylem: the registry denied the request: .*; credentials were read from .*p1\n$/);
  });

  it('a registry logs when it has stopped', async () => {
    registry.kill('SIGTERM');
    await ended;
    assert.equal(registry.exitCode, 0);
    assert.match(log, /"event":"service\.stopping"[^]*"event":"service\.stopped"[^\n]*\n$/);
  });
});
