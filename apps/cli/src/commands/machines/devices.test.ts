import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { joinFleet } from '@xylem/api';
import { parseJoinToken } from '@xylem/pki';
import type { EnrolmentError } from '@xylem/api';
import { runCommand, runXylem } from '../../testing/run.ts';
import { SingleServer } from '../../testing/single-server.ts';
import { expandDeviceIdPrefix } from './approve.ts';

function stopIfPending(error: EnrolmentError): void {
  if (error.code === 'approval-pending') throw error;
}

test('an ID prefix must match exactly one device', () => {
  const known = ['3f9c2a71b0de', '3f9c81d04c6e'];
  assert.equal(expandDeviceIdPrefix('3f9c8', known), '3f9c81d04c6e');
  assert.throws(() => expandDeviceIdPrefix('3f9c', known), /"3f9c" matches 2 devices/);
  assert.throws(() => expandDeviceIdPrefix('2a71', known), /device "2a71" not found/);
});

test('approve takes either IDs or --all, and never --all with --replace', async () => {
  assert.match((await runCommand(['devices', 'approve'])).err, /either by ID or with --all/);
  assert.match((await runCommand(['devices', 'approve', '--all', '3f9c'])).err, /either by ID or with --all/);
  assert.match((await runCommand(['devices', 'approve', '--all', '--replace'])).err, /cannot be used with --all/);
});

test('approve --all needs confirmation, and skips denied and re-flashed devices', async (t) => {
  const server = new SingleServer();
  t.after(() => server.stop());
  await server.start();
  const { directory } = server;
  const port = server.root.split(':')[1];
  const asAdmin = ['--admin-dir', join(directory, 'server', 'admin')];
  const run = (...args: readonly string[]) => runCommand([...args, ...asAdmin]);
  const token = parseJoinToken((await run('tokens', 'add', '--uses', '9', '--require-approval')).out.trim());
  assert.ok(token !== undefined);
  const cluster = { addresses: [{ host: '127.0.0.1', port: Number(port) }], domain: 'xylem.internal', token };
  const joinAs = (name: string, disk = name) => {
    const device = { directory: join(directory, disk), name, hardware: [name.padEnd(22, '_')] };
    return joinFleet({ ...cluster, ...device, onRetry: stopIfPending });
  };
  const requestApproval = async (name: string, disk = name): Promise<string> => {
    const outcome = await joinAs(name, disk).then(() => 'joined', String);
    return /device (\w{12}) is waiting/.exec(outcome)?.[1] ?? assert.fail(outcome);
  };

  const till = await requestApproval('till');
  assert.match((await run('devices', 'approve', till.slice(0, 4))).out, new RegExp(`^device ${till} approved`));
  await joinAs('till');
  const reflashed = await requestApproval('till', 'new-disk');
  const waiting = [await requestApproval('door'), await requestApproval('gate')];
  const stray = await requestApproval('stray');
  assert.equal((await run('devices', 'deny', stray.slice(0, 11))).out, `device ${stray} denied\n`);

  const unconfirmed = await runXylem(['devices', 'approve', '--all', ...asAdmin], { HOME: directory });
  assert.deepEqual([unconfirmed.status, unconfirmed.out], [2, '']);
  assert.match(unconfirmed.err, /device-door[^]*add --yes/);
  const { status, out, err } = await run('devices', 'approve', '--all', '--yes');
  assert.equal(status, 0, err);
  assert.deepEqual(new Set(out.match(/\w{12}(?= approved)/g)), new Set(waiting));
  assert.match(err, new RegExp(`skipping re-flashed device ${reflashed}`));
  assert.equal((await joinAs('door')).facts.identity, 'leaf/device-door/agent/door');
});
