/** Tests that the audit events and recordings of a replica stay searchable after it has stopped for good. */
import assert from 'node:assert/strict';
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { SSH_PORT, waitReady } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

/** An sshd that does not run as root accepts only its own user. */
const ME = userInfo().username;
const POLICY = `admins: [tester]
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'], logins: [${ME}] }
  - { name: watched, record: [everyone], sites: ['*'], nodes: [vault], channels: [terminal, command] }
`;

test('a replica that has recorded a session', async (t) => {
  const sshd = await startSshd();
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
  t.after(() => Promise.all([deployment.close(), sshd.dispose()]));
  const dir = join(deployment.directory, 'replicas');
  mkdirSync(dir);
  await deployment.startRegistry();
  const replica = await deployment.startProxy('extra', undefined, {}, { replicas: { dir, isReplica: true } });
  const runAt = async ({ addresses }, ...args: string[]) => {
    const where = ['--root', addresses.public, '--identity-dir', deployment.userDir];
    const { status, out, err } = await deployment.xylem([...where, ...args]);
    return `${status} ${out}${err}`;
  };
  await deployment.joinAgent('berlin', 'a1', replica.addresses.public);
  const nodes = [{ name: 'vault', port: SSH_PORT, address: sshd.address }];
  const agent = await deployment.startAgent('berlin', 'a1', replica.addresses.public, { nodes });
  const claimed = () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[0];
  await deployment.recorder.until('the agent is connected', claimed, LONG_WAIT_MS);
  writeFileSync(join(sshd.directory, 'authorities'), (await runAt(replica, 'ssh-authority', 'vault.berlin')).slice(2));
  assert.match(await runAt(replica, 'ssh', `${ME}@vault.berlin`, 'echo opened the vault $((6*7))'), /^0 .*vault 42/s);
  await agent.stop(LONG_WAIT_MS);

  const p1 = await deployment.startProxy('p1', undefined, {}, { replicas: { dir } });
  const ask = (...args: string[]) => runAt(p1, ...args);
  const searchAudit = () => ask('audit', '--search', 'dial.allowed', '--require-complete', '--json');
  const assertWhole = async () => {
    await eventually(searchAudit, /^0 /, LONG_WAIT);
    const events = await searchAudit();
    assert.equal(events.match(/"instance":"extra","kind":"dial\.allowed"/g)?.length, 1, events);
    const found = await ask('recordings', 'search', 'opened the vault', '--json');
    assert.match(found, /^0 /);
    const [recording, ...others] = JSON.parse(found.slice(2));
    assert.deepEqual(others, []);
    assert.match(await ask('recordings', 'export', recording.id), /^0 .*opened the vault/s);
  };

  await t.test('leaves its events and the recording to the others when it stops', async () => {
    await replica.service.stop(LONG_WAIT_MS);
    await assertWhole();
  });

  await t.test('is not expected by doctor, and does not hold up a rotation of the CA', async () => {
    const administer = async (...args: string[]) => (await deployment.xylem([...args, ...deployment.adminFlags])).out;
    assert.match(await administer('doctor'), /identities: 3 of 3 are valid/);
    await administer('ca', 'rotate');
    const status = await administer('ca', 'status');
    assert.match(status, /berlin\/agent\/a1/);
    assert.doesNotMatch(status, /extra/);
  });

  await t.test('is named as missing while its files are', async () => {
    renameSync(join(dir, 'extra'), join(deployment.directory, 'moved'));
    assert.match(await searchAudit(), /^69 .*root proxy extra is stopped/s);
    assert.match(await ask('recordings', 'ls'), /^75 .*root proxy extra is stopped/s);
    renameSync(join(deployment.directory, 'moved'), join(dir, 'extra'));
  });

  await t.test('serves its files again when it returns, and leaves a gap only when it crashes', async () => {
    const returned = deployment.startFromFile('extra', 'root-proxy');
    await waitReady(returned, replica.addresses.ops);
    await assertWhole();
    returned.kill('SIGKILL');
    await eventually(searchAudit, /^69 .*extra/s, LONG_WAIT);
  });
});
