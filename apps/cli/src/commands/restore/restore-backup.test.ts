/** Runs `xylem restore` and follows the remedies that it prints. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { createHash } from 'node:crypto';
import { openAudit } from '@xylem/audit';
import type { AuditEntry } from '@xylem/audit';
import { POLICY_KEY, TRUST_KEY, createInitialTrust, createRootCa, userKey } from '@xylem/pki';
import { runCommand } from '../../testing/run.ts';
import { formatRepeatedRestore } from './restore-command.ts';

const home = realpathSync(mkdtempSync(join(tmpdir(), "xylem's restore ")));
after(() => rmSync(home, { recursive: true }));

function write(name: string, content: string | Buffer): string {
  writeFileSync(join(home, name), content);
  return join(home, name);
}

async function writeBackup(name = 'b1.backup', registries?: string[]): Promise<string> {
  const bob = { name: 'bob', groups: [], sshKeys: [], passkeys: [], disabled: false, changedBy: '', changedAtMs: 1 };
  const records = [
    { key: TRUST_KEY, value: JSON.stringify(createInitialTrust(await createRootCa('xylem.internal'))) },
    { key: userKey('bob'), value: JSON.stringify(bob) },
    ...(registries
      ? [
          {
            key: POLICY_KEY,
            value: JSON.stringify({
              yaml: POLICY,
              version: 1,
              setBy: '',
              setAtMs: 1,
              text: '0'.repeat(32),
              history: [],
            }),
          },
        ]
      : []),
  ];
  const server = { directory: join(home, 'lost'), registry: 'id: r1\ndomain: xylem.internal\n', rootProxy: '{}\n' };
  const source = { release: 'test', revision: '7', domain: 'xylem.internal', registry: 'r1', registries, server };
  const header = { xylemBackup: 1, storeFormat: 2, createdAtMs: Date.now() - 1_000, ...source };
  const body = [header, ...records].map((line) => `${JSON.stringify(line)}\n`).join('');
  const trailer = { records: records.length, sha256: createHash('sha256').update(body).digest('hex') };
  return write(name, gzipSync(`${body}${JSON.stringify(trailer)}\n`));
}

async function writeLog(name: string, service: string, ...entries: Partial<AuditEntry>[]): Promise<string> {
  const log = await openAudit({ file: join(home, name), service, instance: 'r1', onAlarm() {} });
  for (const entry of entries) await log.commit({ actor: 'user/root', subject: 'user/bob', outcome: 'done', ...entry });
  await log.close();
  return join(home, name);
}

/** Returns the arguments of the command that is printed below a text, as a shell splits them. */
function readRemedy(out: string, text: string): string[] {
  const lines = out.split('\n');
  const command = lines[lines.findIndex((line) => line.includes(text)) + 1];
  return execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' })
    .split('\n')
    .slice(1, -1);
}

const POLICY = 'rules: []\n';
const backup = await writeBackup();
const log = await writeLog(
  'full.audit',
  'registry',
  { kind: 'backup.created', details: { revision: '7' } },
  { kind: 'user.put', details: { disabled: true } },
);

test('stops at an unsigned policy, and prints the command that completes the restore with the saved text', async () => {
  const dir = join(home, 'policy');
  const details = { version: 1, sha256: createHash('sha256').update(POLICY).digest('hex') };
  const old = await writeLog('old.audit', 'registry', { kind: 'policy.set', details, change: { yaml: POLICY } });
  const args = ['--dir', dir, '--audit-log', log, '--audit-log', old, backup];
  const checked = await runCommand(['restore', '--check', ...args]);
  assert.match(checked.out, /a restore would stop.*\n.*policy version 1.*has no valid signature/, checked.err);
  assert.equal(existsSync(dir), false);
  const first = await runCommand(['restore', ...args]);
  assert.equal(first.status, 2);
  assert.match(first.err, /nothing was restored.*has no valid signature/);
  assert.match(readdirSync(dir).join(), /^policy-review-\w+$/);
  const remedy = readRemedy(first.err.replace('run: ', 'run:\n'), 'run:');
  assert.equal(readFileSync(remedy.at(-2), 'utf8'), POLICY);
  const second = await runCommand(remedy);
  assert.match(second.out, /policy: replaced.*user\/bob: disabled/s, second.err);
  assert.doesNotMatch(second.out, /UNDECIDED/);
});

test("stops if another registry's log is left out, and goes on with it, or with a reviewed policy", async () => {
  const shared = await writeBackup('shared.backup', ['r1', 'r2']);
  const own = await writeLog('r1.audit', 'registry', { kind: 'backup.created', details: { revision: '7' } });
  const other = await openAudit({ file: join(home, 'r2.audit'), service: 'registry', instance: 'r2', onAlarm() {} });
  await other.commit({
    kind: 'user.put',
    actor: 'user/root',
    subject: 'user/bob',
    outcome: 'done',
    details: { disabled: true },
  });
  await other.close();
  const { status, err } = await runCommand(['restore', '--dir', join(home, 'shared'), '--audit-log', own, shared]);
  assert.equal(status, 2, err);
  assert.match(err, /nothing was restored, because access that was withdrawn through registry r2 would return/);
  const withLog = readRemedy(err.replace(/for each: (.*?); only/, 'for each:\n$1\n'), 'for each:');
  const whole = await runCommand(withLog.with(-2, join(home, 'r2.audit')));
  assert.match(whole.out, /user\/bob: disabled/, whole.err);
  assert.doesNotMatch(whole.out, /UNDECIDED/);
  assert.deepEqual([whole.status, whole.err], [0, '']);
  const part = await runCommand([...readRemedy(err.replace('then run: ', 'then run:\n'), 'then run:'), '--force']);
  assert.match(part.out, /everyone must log in again.*the log of registry r2 is missing.*UNDECIDED/s, part.err);
});

test('says that withdrawals after the end of a log are back, and how to add newer logs', async () => {
  const dir = join(home, 'cut');
  const lines = readFileSync(log, 'utf8')
    .split(/(?<=\n)/)
    .slice(0, -1);
  const cut = write('cut.audit', lines.join(''));
  const { out } = await runCommand(['restore', '--dir', dir, '--audit-log', cut, backup]);
  assert.ok(out.includes(`anything that registry r1 withdrew after ${JSON.parse(lines.at(-1)).time} is back`), out);
  assert.doesNotMatch(out, /user\/bob: disabled/);
  const remedy = readRemedy(out, 'if newer logs exist');
  assert.deepEqual(remedy, ['restore', '--force', '--dir', dir, '--audit-log', cut, '--audit-log', 'PATH', backup]);
  assert.match((await runCommand(remedy.with(-2, log))).out, /user\/bob: disabled/);
});

test('stops without a log, also with --policy, and its remedy does not replace a deployment', async () => {
  const dir = join(home, 'no-log');
  const first = await runCommand(['restore', '--dir', dir, '--policy', write('own.yaml', POLICY), backup]);
  assert.equal(first.status, 2, first.out);
  const remedy = readRemedy(first.err.replace('is lost: ', 'is lost:\n'), 'is lost:');
  assert.match((await runCommand(remedy)).out, /^restored the backup/);
  assert.match((await runCommand(remedy)).err, /already contains a deployment/);
});

test('undecided entries fail a restore after it has completed, unless a part is accepted', async () => {
  const dir = join(home, 'undecided');
  const restore = ['restore', '--no-replay', '--dir', dir, backup];
  assert.equal((await runCommand([...restore, '--check'])).status, 0);
  for (const args of [restore, ['restore', '--no-replay', '--dir', dir, '--snapshot-time', '2020-01-01T00:00:00Z']]) {
    const { status, out, err } = await runCommand(args);
    assert.equal(status, 69, err);
    assert.match(out, /^(?:restored the backup|accepted the rollback).*UNDECIDED.*next, start the server/s);
    assert.match(err, /the store WAS restored, so do not repeat this command; .*2 entries.*--allow-partial/);
    assert.ok(existsSync(join(dir, 'store.db')));
    const accepted = await runCommand([...args, '--force', '--allow-partial']);
    assert.deepEqual([accepted.status, accepted.out.includes('UNDECIDED')], [0, true], accepted.err);
  }
});

test("names a log that is not a registry's", async () => {
  const other = await writeLog('root-proxy.audit', 'root-proxy', { kind: 'dial.allowed' });
  const check = ['restore', '--check', '--dir', join(home, 'other'), '--audit-log', other];
  const { out } = await runCommand([...check, backup]);
  assert.ok(out.includes(`${other}: ignored, because it is not a registry's log`), out);
  assert.deepEqual(readRemedy(out, "none of the audit logs is a registry's"), [
    ...check,
    '--audit-log',
    'PATH',
    backup,
  ]);
});

test('says that the store was restored if the configuration cannot be written, and how to finish', async () => {
  const dir = join(home, 'unfinished');
  mkdirSync(join(dir, 'root-proxy.yaml'), { recursive: true });
  const { status, err } = await runCommand(['restore', '--dir', dir, '--audit-log', log, backup]);
  assert.equal(status, 1);
  assert.match(err, /the store was restored, but the other files in .*unfinished were not: /);
  const remedy = readRemedy(err.replace('run: ', 'run:\n'), 'run:');
  assert.deepEqual(remedy, ['restore', '--force', '--dir', dir, '--audit-log', log, backup]);
  rmSync(join(dir, 'root-proxy.yaml'), { recursive: true });
  assert.match((await runCommand(remedy)).out, /^restored the backup.*user\/bob: disabled/s);
});

test('a repeated restore keeps every option that does not conflict with the new input', () => {
  const flags = { config: '/r.yaml', passphraseFile: '/pass', policy: '/p.yaml', replay: false };
  const start = 'xylem restore --force --config /r.yaml --passphrase-file /pass';
  assert.equal(formatRepeatedRestore('-', flags, 'audit-log'), `${start} --audit-log PATH --policy /p.yaml -`);
  assert.equal(formatRepeatedRestore('/b', flags, 'policy'), `${start} --no-replay --policy FILE /b`);
  assert.equal(formatRepeatedRestore('/b', flags, 'backup'), `${start} --no-replay --policy /p.yaml BACKUP`);
});
