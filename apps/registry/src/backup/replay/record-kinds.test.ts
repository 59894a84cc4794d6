/** A restore brings back every record that the replay leaves alone. See docs/internals/decisions/restore.md. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

/** The kinds of record that no replay case changes, by the reason why an old record of that kind is safe. */
const WITHOUT_CASE = {
  'it describes a login, which ends by its record in revocations/': ['delegations', 'logins', 'mfa-sessions'],
  'backups omit it, and a running command creates it again': ['shares'],
  'the restore reports a later change': ['http2'],
  'it holds a text that only the record `policy` puts into effect': ['policy-texts/v1'],
  'it is read only while apply/progress exists, which the restore deletes': ['apply-journals/v1'],
  'sites.ts replays it together with removed-sites/ and identities/': [
    'awaited-sites',
    'renamed-machines',
    'reversible-removals',
  ],
  'the restore itself writes or deletes it': [
    ...['format', 'notifications/outbox', 'on-hold', 'original', 'recent-restore', 'restored', 'rollback'],
  ],
  'it is neither a credential nor a grant': [
    ...['access-history/v1', 'apply/count', 'confirmation-request', 'confirmations', 'fleet/token-creations'],
    ...['intermediates', 'login-times', 'notifications/announced', 'page-certificate', 'pruned-before', 'registries'],
    ...['openid-client-owners', 'replicas', 'resource-owners', 'ssh-keys-replaced', 'stamps', 'unlogged'],
  ],
};

const REPOSITORY = join(import.meta.dirname, '../../../../..');
/** Matches the start of a key, up to its last fixed part. */
const KEY = /(?:\$\{AUTHORITY_PREFIX[^}]*\}|'\/xylem\/authority\/(?!v1))([a-z][a-z\d-]*(?:\/[a-z][a-z\d-]*)*)/g;

function readFiles(pattern, exclude = []) {
  const paths = globSync(pattern, { cwd: REPOSITORY, exclude });
  return paths.map((path) => readFileSync(join(REPOSITORY, path), 'utf8')).join('\n');
}

test('each kind of stored record has a replay case, or a reason why it needs none', () => {
  const sources = readFiles('{apps/registry,libs/*/*}/src/**/*.ts', ['**/*.test.ts', '**/testing/**']);
  const kinds = new Set(Array.from(sources.matchAll(KEY), ([, kind]) => kind));
  const cases = readFiles('apps/registry/src/backup/replay/*.test.ts');
  const unreplayed = [...kinds].filter((kind) => !new RegExp(`^ *> [~+-] ${kind}(?![\\w-])`, 'm').test(cases));
  assert.deepEqual(new Set(unreplayed), new Set(Object.values(WITHOUT_CASE).flat()));
  assert.doesNotMatch(
    sources,
    /\$\{AUTHORITY_PREFIX\}\$\{[A-Z]/,
    'write the name of the record out, so that this test sees it',
  );
});
