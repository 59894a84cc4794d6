import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, mock, test } from 'node:test';
import { runCommand } from '../testing/run.ts';
import { loadClientConfig, portableFlagArguments } from './config.ts';
import type { ConnectionFlags } from './config.ts';
import { listProfiles, profileNamed } from './profiles.ts';
import { changeProfiles, placeInStandardDirectory, updateStandardDirectory } from './standard-directory.ts';

const { env } = process;
let home: string;
const path = (name: string): string => join(home, 'xylem', name);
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
});

test("an earlier release's login to a third deployment becomes a profile", async () => {
  await place('lab');
  writeProfile('.', 3);
  await updateStandardDirectory();
  assert.deepEqual(describeProfiles(), ['default 1 1', 'lab 2 2', 'localhost 3 3']);
  assert.equal(portOf({}), '3');
});

test('no profile is lost or mixed up, wherever a move is interrupted', { timeout: 200_000 }, async () => {
  for (const target of ['lab', 'default']) {
    let interruptions = 0;
    for (let isInterrupted = true; isInterrupted; interruptions += 1) {
      reset();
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
    }
    assert.ok(interruptions > 10);
  }
});
