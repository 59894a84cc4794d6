import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { writeClientFile } from '@xylem/client/profiles/client-file';
import { currentProfile, profileNamed, setCurrentProfile, standardDirectory } from '@xylem/client/profiles/profiles';
import { saveLogin } from './login-destination.ts';
import { selectOwnLogin } from '../../shared/login/own-login.ts';

test('a login to the standard directory makes its profile current, unlike one with --profile', (t) => {
  const [{ env }, home] = [process, mkdtempSync(join(tmpdir(), 'xylem-destination-'))];
  process.env = { XDG_CONFIG_HOME: home };
  t.after(() => {
    process.env = env;
    rmSync(home, { recursive: true });
  });
  const [profile, lab] = [profileNamed('default'), profileNamed('lab')];
  const login = { root: ['localhost:1'], oidc: false };
  for (const { directory } of [profile, lab]) writeClientFile(directory, login);
  setCurrentProfile(lab);
  const destination = { directory: profile.directory, profile, knownPins: [], replaces: false };
  saveLogin(selectOwnLogin({ profile: 'default' }), destination, login);
  assert.equal(currentProfile().name, 'lab');
  saveLogin(selectOwnLogin({ identityDir: standardDirectory() }), destination, login);
  assert.equal(currentProfile().name, 'default');
});
