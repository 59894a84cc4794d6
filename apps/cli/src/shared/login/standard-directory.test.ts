import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, mock, test } from 'node:test';
import { CertificateIssuer, createRootCa, installIssuedCertificate } from '@xylem/pki';
import { loadClientConfig, portableFlagArguments } from '@xylem/client/profiles/config';
import type { ConnectionFlags } from '@xylem/client/profiles/config';
import { readDeploymentPins } from '@xylem/client/profiles/deployment';
import { listProfiles, profileNamed } from '@xylem/client/profiles/profiles';
import { runCommand } from '../../testing/run.ts';
import { changeProfiles, placeInStandardDirectory, updateStandardDirectory } from './standard-directory.ts';

const { env } = process;
let home: string;
const path = (name: string): string => join(home, 'xylem', name);
const readKey = (directory: string): string => fs.readFileSync(path(`${directory}/key.pem`), 'utf8');
const place = (name: string): Promise<void> => changeProfiles(() => placeInStandardDirectory(profileNamed(name)));
const portOf = (flags: ConnectionFlags): string | undefined => loadClientConfig(flags).root[0]?.split(':')[1];

function write(name: string, text: string): void {
  fs.mkdirSync(dirname(path(name)), { recursive: true });
  fs.writeFileSync(path(name), text);
}

function writeProfile(directory: string, port: number): void {
  const settings = `root: localhost:${port}\npin: sha256:${String(port).repeat(64)}\nidentityDir: ${path(directory)}\n`;
  write(`${directory}/client.yaml`, settings);
  write(`${directory}/forwards.json`, String(port));
}

/** Stores a login to a new deployment, and returns its key. */
async function writeLogin(directory: string): Promise<string> {
  const [domain, user] = ['xylem.internal', { kind: 'user', user: 'alice' } as const];
  const issuer = new CertificateIssuer({ domain, root: await createRootCa(domain) });
  const known = { domain, trustGeneration: 1, enrol: [{ host: '127.0.0.1', port: 1 }] };
  installIssuedCertificate(path(directory), user, await issuer.issue(user, 3_600_000), known);
  return readKey(directory);
}

/** Returns each profile's name, port and saved forwards. */
function describeProfiles(): readonly string[] {
  return listProfiles().map(
    ({ name, directory }) =>
      `${name} ${portOf({ profile: name })} ${fs.readFileSync(join(directory, 'forwards.json'), 'utf8')}`,
  );
}

function reset(): void {
  fs.rmSync(path('.'), { recursive: true, force: true });
  writeProfile('.', 1);
  writeProfile('profiles/lab', 2);
}

beforeEach(() => {
  home = fs.mkdtempSync(join(tmpdir(), 'xylem-standard-'));
  process.env = { XDG_CONFIG_HOME: home };
  reset();
});

afterEach(() => {
  process.env = env;
  fs.rmSync(home, { recursive: true });
});

test('the standard directory means the copied profile, but the default one in a saved command line', async () => {
  const [running, saved] = [loadClientConfig({}), portableFlagArguments({})];
  await place('lab');
  assert.equal(running.identityDir, path('profiles/.default'));
  assert.deepEqual([saved, portableFlagArguments({})], [[`--config=${path('client.yaml')}`], saved]);
  for (const flags of [{ identityDir: path('.') }, { config: path('client.yaml') }])
    assert.deepEqual([portOf(flags), portOf({ ...flags, isSaved: true })], ['2', '1']);
  write('own.yaml', `root: localhost:1\nidentityDir: ${path('.')}`);
  assert.equal(loadClientConfig({ config: path('own.yaml') }).identityDir, path('profiles/.default'));
  await runCommand(['profiles', 'use', 'default']);
  assert.equal(running.identityDir, path('.'));
  assert.deepEqual(fs.readdirSync(path('profiles')), ['lab']);
});

test('an edit to either client.yaml applies to both, and removing the profile removes its copy', async () => {
  await place('lab');
  for (const [edited, other] of [
    ['.', 'profiles/lab'],
    ['profiles/lab', '.'],
  ]) {
    fs.utimesSync(path(`${other}/client.yaml`), 0, 0);
    fs.appendFileSync(path(`${edited}/client.yaml`), `# edited in ${edited}\n`);
    await updateStandardDirectory();
    assert.ok(fs.readFileSync(path(`${other}/client.yaml`), 'utf8').endsWith(`# edited in ${edited}\n`));
  }
  await runCommand(['profiles', 'rm', 'lab']);
  await updateStandardDirectory();
  assert.equal(fs.existsSync(path('client.yaml')), false);
  assert.deepEqual(describeProfiles(), ['default 1 1']);
  assert.throws(() => portOf({ identityDir: path('.') }), /log/);
});

/** Returns the pins in the standard directory, and then those of each profile. */
function listPins(): readonly string[] {
  const files = [path('.'), ...listProfiles().map(({ directory }) => directory)].map((at) => join(at, 'known-sites'));
  return files.map((file) => (fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : 'none'));
}

test("the copy has its profile's pins, which never pass to another profile", async () => {
  for (const own of ['none', '# default']) {
    reset();
    if (own !== 'none') write('known-sites', own);
    write('profiles/lab/known-sites', '# lab');
    await place('lab');
    assert.deepEqual(listPins(), ['# lab', own, '# lab']);
    write('profiles/lab/known-sites', '# more');
    await updateStandardDirectory();
    assert.deepEqual(listPins(), ['# more', own, '# more']);
    await place('default');
    assert.deepEqual(listPins(), [own, own, '# more']);
    await place('lab');
    writeProfile('.', 1);
    await updateStandardDirectory();
    assert.deepEqual(listPins(), [own, own, '# more']);
    await place('lab');
    await runCommand(['profiles', 'rm', 'lab']);
    await updateStandardDirectory();
    assert.deepEqual(listPins(), ['none', own]);
  }
});

test("an earlier release's login to a third deployment becomes a profile", async () => {
  await place('lab');
  writeProfile('.', 3);
  const key = await writeLogin('.');
  await updateStandardDirectory();
  assert.deepEqual(describeProfiles(), ['default 1 1', 'lab 2 2', 'localhost 3 3']);
  assert.deepEqual([portOf({}), readKey('profiles/localhost')], ['3', key]);
});

test("restoring the default profile's client.yaml over the copy keeps both logins", async () => {
  const keys = [await writeLogin('.'), await writeLogin('profiles/lab')];
  const pins = readDeploymentPins(path('.'));
  for (const settings of [fs.readFileSync(path('client.yaml'), 'utf8'), 'root: localhost:1\n']) {
    await place('lab');
    write('client.yaml', settings);
    await updateStandardDirectory();
    assert.deepEqual([readKey('.'), readKey('profiles/lab')], keys);
    assert.deepEqual(describeProfiles(), ['default 1 1', 'lab 2 2']);
    assert.deepEqual(readDeploymentPins(path('.')), pins);
  }
});

test('the default profile keeps its login if identityDir names it through a symbolic link', async () => {
  fs.symlinkSync(path('.'), join(home, 'link'));
  write('client.yaml', `root: localhost:1\nidentityDir: ${join(home, 'link')}\n`);
  await place('lab');
  assert.equal(loadClientConfig({ profile: 'default' }).identityDir, path('profiles/.default'));
});

test('no profile is lost or mixed up, wherever a move is interrupted', async () => {
  for (const target of ['lab', 'default']) {
    let interruptions = 0;
    for (let isInterrupted = true; isInterrupted; interruptions += 1) {
      reset();
      write('known-sites', '# default');
      write('profiles/lab/known-sites', '# lab');
      if (target === 'default') await place('lab');
      let calls = 0;
      for (const name of ['renameSync', 'rmSync', 'cpSync', 'mkdirSync'] as const) {
        const original = fs[name];
        mock.method(fs, name, (...args) => ((calls += 1) > interruptions ? assert.fail('killed') : original(...args)));
      }
      syncBuiltinESMExports();
      await place(target).catch(() => undefined);
      isInterrupted = calls > interruptions;
      mock.restoreAll();
      syncBuiltinESMExports();
      fs.rmSync(path('profiles.pid'), { force: true });
      await updateStandardDirectory();
      assert.deepEqual(describeProfiles(), ['default 1 1', 'lab 2 2'], `${target}, step ${interruptions}`);
      assert.deepEqual(listPins().slice(1), ['# default', '# lab']);
      assert.equal(fs.existsSync(path('profiles/.default.partial')), false);
      if (fs.existsSync(path('profiles/.default')) && target === 'lab')
        assert.equal(fs.existsSync(path('forwards.json')), false);
    }
    assert.ok(interruptions > 10);
  }
});
