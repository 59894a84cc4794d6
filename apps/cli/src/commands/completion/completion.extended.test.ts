import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findDownload } from '@xylem/testkit';
import { PROFILE_COMPLETIONS, writeCompletionProfiles } from '../../testing/completion-profiles.ts';
import { FEATURES } from '../../testing/run.ts';
import { completionScript } from './completion.ts';
import { createProgram } from '../../program/program.ts';

/** Loads the script as the help text says, and prints the completions of each line of the file `lines`. */
const DRIVER = `
Get-Content ./script | Out-String | Invoke-Expression
foreach ($line in Get-Content ./lines) {
  (TabExpansion2 -inputScript $line -cursorColumn $line.Length).CompletionMatches.CompletionText -join ' '
}`;

test('PowerShell completes commands, options, profiles and valid node names', async (t) => {
  const bin = await findDownload('conda:powershell=7.6');
  const home = mkdtempSync(join(tmpdir(), 'xylem-completion-'));
  t.after(() => rmSync(home, { recursive: true }));
  const program = createProgram({ out: () => {}, note: () => {}, color: false, rows: undefined }, FEATURES);
  writeFileSync(join(home, 'script'), completionScript('powershell', program));
  writeFileSync(join(home, 'nodes'), 'db-1.berlin\n$(touch ran).x\nweb.tokyo; touch ran\nweb.tokyo\n');
  writeFileSync(join(home, 'lines'), 'xylem forw\nxylem ssh \nxylem ssh w\nxylem forward --local\n');
  const env = {
    PATH: `${bin}:/usr/bin:/bin`,
    HOME: home,
    XYLEM_IDENTITY_DIR: home,
    DOTNET_SYSTEM_GLOBALIZATION_INVARIANT: '1',
    POWERSHELL_TELEMETRY_OPTOUT: '1',
  };
  const args = ['-NoProfile', '-NonInteractive', '-Command', DRIVER];
  const offered = execFileSync(join(bin, 'pwsh'), args, { cwd: home, env, encoding: 'utf8' });
  assert.deepEqual(offered.trim().split('\n'), [
    'forward',
    'db-1.berlin web.tokyo --help',
    'web.tokyo',
    '--local-users',
  ]);
  assert.ok(!readdirSync(home).includes('ran'), 'a cached name was run as a command');

  writeCompletionProfiles(home);
  writeFileSync(join(home, 'lines'), PROFILE_COMPLETIONS.map(([line]) => `${line} \n`).join(''));
  const byProfile = execFileSync(join(bin, 'pwsh'), args, {
    cwd: home,
    env: { ...env, XYLEM_IDENTITY_DIR: '' },
    encoding: 'utf8',
  });
  assert.deepEqual(
    byProfile
      .replaceAll(/ --\S+/g, '')
      .trim()
      .split('\n'),
    PROFILE_COMPLETIONS.map(([, expected]) => expected),
  );
});
