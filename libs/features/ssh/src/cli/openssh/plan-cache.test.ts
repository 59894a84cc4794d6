import assert from 'node:assert/strict';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { warnOnce } from '@xylem/client/terminal/warn-once';
import { isCacheable, PlanCache } from './plan-cache.ts';

// @test-alone: it changes HOME
const CONFIGURATION = 'hostname web.berlin\nport 22\nidentityfile ~/keys/key\n';
const CERTIFICATE = '.config/xylem/ssh/web.berlin:22-cert.pub';

function createHome(t) {
  const home = (process.env['HOME'] = mkdtempSync(join(tmpdir(), 'xylem-home-')));
  process.env['XDG_CONFIG_HOME'] = join(home, '.config');
  delete process.env['XYLEM_PROFILE'];
  t.after(() => rmSync(home, { recursive: true }));
  const change = (name: string) => {
    mkdirSync(dirname(join(home, name)), { recursive: true });
    appendFileSync(join(home, name), 'x');
  };
  change(CERTIFICATE);
  const identityDir = join(home, '.config/xylem');
  const plan = { identityDir, target: 'web.berlin:22', rejection: 'rejected\n', options: ['User=a b', 'Port=22'] };
  return { home, change, plan, plans: join(identityDir, 'background/ssh-plans') };
}

const open = () => new PlanCache([], CONFIGURATION);
const later = () => Date.now() + 60_000;

test('only a command that uses a profile as it is stored may use the cache', () => {
  for (const [flags, args, variable, expected] of [
    ['', 'web.berlin', 'HOME', true],
    ['', 'web.berlin df -h --total', 'XYLEM_PROFILE', true],
    ['--profile=staging', '-x -oPermitLocalCommand=no -s -- web.berlin sftp', 'XYLEM_NO_RESIDENT', true],
    ['--profile staging', '-p 2222 web.berlin', 'HOME', true],
    ['--root=a:7200', 'web.berlin', 'HOME', false],
    ['--profile staging --root a:7200', 'web.berlin', 'HOME', false],
    ['--identity-dir bot', 'web.berlin', 'HOME', false],
    ['', '', 'HOME', false],
    ['', '--help', 'HOME', false],
    ['', '-v -h', 'HOME', false],
    ['', '-- web.berlin', 'HOME', false],
    ['', '-MS socket web.berlin', 'HOME', false],
    ['', '-o controlpath=%C web.berlin', 'HOME', false],
    ['', 'web.berlin', 'XYLEM_ROOT', false],
    ['', 'web.berlin', 'XYLEM_IDENTITY_DIR', false],
    ['', 'web.berlin', '_XYLEM_DELEGATED', false],
  ]) {
    const [before, after] = [flags, args].map((text) => text.split(' ').filter(Boolean));
    assert.equal(isCacheable(before, after, { [variable]: 'x' }), expected, `${variable} ${flags} ssh ${args}`);
  }
});

test('a plan is used until a file changes that it was made from', (t) => {
  for (const [name, isKept] of [
    ['.config/xylem/nodes', true],
    ['.config/xylem/ssh/web.berlin:22.known_hosts', true],
    ['.config/xylem/ssh/db.berlin:22-cert.pub', true],
    ['.ssh/known_hosts', true],
    [CERTIFICATE, false],
    ['.config/xylem/ssh/web.berlin:22', false],
    ['.config/xylem/client.yaml', false],
    ['.config/xylem/ca.pem', false],
    ['.config/xylem/cert.pem', false],
    ['.config/xylem/key.pem', false],
    ['.config/xylem/login.sig', false],
    ['.config/xylem/known-sites', false],
    ['.config/xylem/current-profile', false],
    ['.config/xylem/profiles/staging/cert.pem', false],
    ['.config/xylem/background/ssh.sh', false],
    ['.config/xylem/background/ssh-off', false],
    ['.ssh/id_ed25519', false],
    ['keys/key-cert.pub', false],
  ]) {
    const { change, plan } = createHome(t);
    open().save(plan, later());
    assert.deepEqual(open().read(), plan);
    change(name);
    assert.deepEqual(open().read(), isKept ? plan : undefined, name);
  }
});

test('a plan serves only the same profile and ssh configuration, and only until it expires', (t) => {
  const { plan } = createHome(t);
  open().save(plan, later());
  assert.equal(new PlanCache(['--profile=staging'], CONFIGURATION).read(), undefined);
  assert.equal(new PlanCache([], `${CONFIGURATION}user root\n`).read(), undefined);
  process.env['XYLEM_PROFILE'] = 'staging';
  assert.equal(open().read(), undefined);
  delete process.env['XYLEM_PROFILE'];
  open().save(plan, Date.now());
  assert.equal(open().read(), undefined);
});

test('saving a plan deletes old ones, and tolerates a directory that cannot be written', (t) => {
  const { plan, plans } = createHome(t);
  open().save(plan, later());
  writeFileSync(join(plans, 'old'), '');
  utimesSync(join(plans, 'old'), 0, 0);
  new PlanCache(['--profile=default'], CONFIGURATION).save(plan, later());
  assert.deepEqual([readdirSync(plans).length, existsSync(join(plans, 'old'))], [2, false]);
  rmSync(plans, { recursive: true });
  writeFileSync(plans, '');
  open().save(plan, later());
  assert.equal(open().read(), undefined);
});

test('no plan is saved after a concurrent change, for a login outside the profiles, or after a warning', (t) => {
  const { home, change, plan, plans } = createHome(t);
  const cache = open();
  change('.config/xylem/current-profile');
  cache.save(plan, later());
  open().save({ ...plan, identityDir: home }, later());
  t.mock.method(process.stderr, 'write', () => true);
  warnOnce('a setting is deprecated');
  open().save(plan, later());
  assert.equal(existsSync(plans), false);
});
