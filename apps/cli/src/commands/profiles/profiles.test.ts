// @test-alone: it changes environment variables.
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { windowsMatchCommand } from '@xylem/platform';
import { flagArguments, loadClientConfig, loadProfileConfig } from '@xylem/client/profiles/config';
import type { ConnectionFlags } from '@xylem/client/profiles/config';
import { readDeploymentPins, recordDeployment } from '@xylem/client/profiles/deployment';
import {
  commandFor,
  listProfiles,
  nameProfileInRemedies,
  profileNamed,
  selectProfile,
} from '@xylem/client/profiles/profiles';
import { runCommand } from '../../testing/run.ts';

const { env } = process;
const pin = (digit: number): string => `sha256:${String(digit).repeat(64)}`;
let home: string;
const path = (name: string): string => join(home, name);

function write(name: string, text: string): string {
  mkdirSync(dirname(path(name)), { recursive: true });
  writeFileSync(path(name), text);
  return path(name);
}

/** Returns the address and the credentials that a command would use. */
function resolved(flags: ConnectionFlags, variables: object = {}): string {
  process.env = { XDG_CONFIG_HOME: home, ...variables };
  const { root, identityDir } = loadClientConfig(flags);
  return `${root.join()} ${identityDir.slice(home.length + 1)}`;
}

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'xylem-profiles-'));
  process.env = { XDG_CONFIG_HOME: home };
  for (const [index, name] of ['xylem', 'xylem/profiles/lab', 'xylem/profiles/staging', 'outside'].entries())
    write(`${name}/client.yaml`, `root: localhost:${index + 1}\npin: ${pin(index + 1)}\nidentityDir: ${path(name)}\n`);
  write('xylem/current-profile', 'staging\n');
});

afterEach(() => {
  process.env = env;
  rmSync(home, { recursive: true });
});

const DEFAULT = 'localhost:1 xylem';
const LAB = 'localhost:2 xylem/profiles/lab';
const STAGING = 'localhost:3 xylem/profiles/staging';
const OUTSIDE = 'localhost:4 outside';

test('flags override variables, which override the current profile', () => {
  const [config, identityDir] = [path('outside/client.yaml'), path('outside')];
  assert.equal(resolved({}), STAGING);
  assert.equal(resolved({}, { XYLEM_PROFILE: '' }), STAGING);
  assert.equal(resolved({}, { XYLEM_PROFILE: 'Lab' }), LAB);
  assert.equal(resolved({}, { XYLEM_CONFIG: config }), OUTSIDE);
  assert.equal(resolved({}, { XYLEM_IDENTITY_DIR: identityDir }), OUTSIDE);
  assert.equal(resolved({ config }, { XYLEM_PROFILE: 'lab' }), OUTSIDE);
  assert.equal(resolved({ identityDir }, { XYLEM_PROFILE: 'lab' }), OUTSIDE);
  const all = { XYLEM_PROFILE: 'lab', XYLEM_CONFIG: config, XYLEM_IDENTITY_DIR: identityDir };
  assert.equal(resolved({ profile: 'default' }, all), DEFAULT);
});

test('conflicting, unknown and invalid selections are refused', () => {
  assert.throws(() => resolved({ profile: 'lab', identityDir: home }), /--profile and --identity-dir both/);
  assert.throws(() => resolved({}, { XYLEM_PROFILE: 'lab', XYLEM_IDENTITY_DIR: home }), /select different logins/);
  assert.throws(() => resolved({ profile: 'prod' }), /no profile "prod"; choose one of default, lab, staging/);
  for (const profile of ['', '..', 'a/b', 'a.b', 'x'.repeat(58)])
    assert.throws(() => resolved({ profile }), /invalid --profile/);
  write('xylem/current-profile', '');
  assert.throws(() => resolved({}), /current-profile does not contain a profile name/);
  assert.equal(resolved({ profile: 'lab' }), LAB);
});

test('an address or a directory selects the profile that has it', () => {
  assert.equal(resolved({ root: ['localhost:2'] }), LAB);
  assert.equal(resolved({ config: write('lab.yaml', 'root: localhost:2') }), LAB);
  symlinkSync(path('xylem/profiles/lab'), path('link'));
  assert.equal(selectProfile({ identityDir: path('link') })?.name, 'lab');
  assert.equal(selectProfile({ identityDir: path('outside') }), undefined);
  assert.equal(resolved({ identityDir: path('certificates') }), 'localhost:1 certificates');
});

test('saved and running commands do not follow the current profile', () => {
  assert.equal(resolved({ isSaved: true }, { XYLEM_PROFILE: 'lab' }), DEFAULT);
  assert.equal(resolved({ currentAtStart: profileNamed('lab') }), LAB);
  assert.deepEqual(flagArguments({}), ['--profile=staging']);
  assert.equal(
    windowsMatchCommand(['C:\\x\\xylem.exe', ...flagArguments({})]),
    'cd /d C:\\x&& .\\xylem.exe --profile=staging',
  );
  Object.assign(process.env, { XYLEM_IDENTITY_DIR: path('outside'), XYLEM_ROOT: 'localhost:9' });
  assert.deepEqual(flagArguments({}), [`--identity-dir=${path('outside')}`]);
  assert.deepEqual(loadProfileConfig(profileNamed('lab')).root, ['localhost:2']);
});

test('remedies name a profile that is not the current one, once', () => {
  const lab = profileNamed('lab').directory;
  assert.equal(commandFor(profileNamed('staging').directory, 'login'), 'xylem login');
  assert.equal(commandFor(path('outside'), 'login'), `xylem login --identity-dir ${path('outside')}`);
  const named = nameProfileInRemedies('run: xylem login --oidc; otherwise try: xylem doctor', lab);
  assert.equal(named, 'run: xylem login --profile lab --oidc; otherwise try: xylem doctor --profile lab');
  assert.equal(nameProfileInRemedies(named, lab), named);
  process.env['XYLEM_PROFILE'] = 'lab';
  assert.equal(commandFor(lab, 'login'), 'xylem login --profile lab');
});

test('the recorded pins are ignored after an earlier release has logged in to another deployment', () => {
  recordDeployment(path('xylem'), [pin(8)]);
  assert.deepEqual(readDeploymentPins(path('xylem')), [pin(1), pin(8)]);
  write('xylem/client.yaml', `pin: ${pin(9)}`);
  assert.deepEqual(readDeploymentPins(path('xylem')), [pin(9)]);
});

test('removing the default profile keeps other profiles, other files and its pins', async () => {
  for (const name of ['nodes', 'kubernetes/berlin.json', 'notes.txt']) write(`xylem/${name}`, '');
  assert.equal((await runCommand(['profiles', 'rm', 'default'])).out, 'removed profile default\n');
  assert.deepEqual(readdirSync(path('xylem')), ['current-profile', 'deployment', 'notes.txt', 'profiles']);
  assert.deepEqual(
    listProfiles().map(({ suffix }) => suffix),
    ['xylem-lab.internal', 'xylem-staging.internal'],
  );
  assert.deepEqual(readDeploymentPins(path('xylem')), [pin(1)]);
});

test('--profile after logout overrides the one before it', async () => {
  assert.match((await runCommand(['--profile=lab', 'logout', '--profile=prod'])).err, /no profile "prod"/);
});

test('no other profile becomes current when the current one is removed', async () => {
  assert.match((await runCommand(['profiles', 'rm', 'staging'])).out, /choose another/);
  assert.throws(() => resolved({}), /no profile "staging"/);
  assert.equal((await runCommand(['profiles', 'use', 'staging'])).status, 2);
  await runCommand(['profiles', 'use', 'lab']);
  assert.match(
    (await runCommand(['profiles', 'ls'])).out,
    /^\* lab +localhost:2 +- +logged out +xylem-lab\.internal$/m,
  );
});
