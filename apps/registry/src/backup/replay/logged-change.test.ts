import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findAuditLogs, openAudit } from '@xylem/audit';
import { userKey } from '@xylem/pki';
import { createPublicationKey, describeKeyChange } from '../../accounts/users/publication-keys.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { readHistory, selectEvents } from './events.ts';
import { replayGrants } from './publications-and-requests.ts';
import { RestoredStore } from './restored-store.ts';

const HOST = 'hooks.apps.example';
const keys = Array.from(
  { length: 15 },
  (_, index) => createPublicationKey(HOST, { name: `customer-webhook-key-${index + 10}`, ttlSeconds: 0 }).record,
);
const published = { at: HOST, leaf: 'berlin', node: 'web', port: 80, sinceMs: 1, keys };
const revocation = describeKeyChange(published, { ...published, keys: keys.slice(14) });

async function replay(t, entry) {
  const user = { name: 'alice', groups: [], disabled: false, changedBy: '', changedAtMs: 1, published: [published] };
  const backup = { createdAtMs: Date.now() - 1, records: [{ key: userKey('alice'), value: JSON.stringify(user) }] };
  const directory = mkdtempSync(join(tmpdir(), 'xylem-replay-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'r1.audit');
  const log = await openAudit({ file, service: 'registry', instance: 'r1', onAlarm: () => undefined } as never);
  await log.commit({ kind: 'user.published', actor: 'user/alice', subject: HOST, outcome: 'done', ...entry });
  await log.close();
  const events = selectEvents(await readHistory(await findAuditLogs([file]), backup as never), 'grants');
  const store = new RestoredStore(backup, Date.now());
  replayGrants(store, events);
  const left = store.get(userKey('alice'), decodeUser)?.published[0]?.keys?.map(({ name }) => name);
  return { events, left, undecided: store.undecided.map(({ text }) => text).join() };
}

test('keys stay revoked although their names do not fit in the details of the event', async (t) => {
  const { left, undecided } = await replay(t, revocation);
  assert.deepEqual([left, undecided], [['customer-webhook-key-24'], '']);
});

test('a list of keys that is only in the details, and cut short, removes every key, and is undecided', async (t) => {
  const { left, undecided } = await replay(t, { details: revocation.details });
  assert.deepEqual(left, []);
  assert.match(undecided, /lists only some of the revoked keys/);
});

test('an identifier that the log cut short is withheld from the replay', async (t) => {
  const { events } = await replay(t, { kind: 'access.revoked', details: { request: 'a'.repeat(257), id: 'whole' } });
  assert.deepEqual(
    events.map(({ values, isCut }) => [values, isCut]),
    [[{ id: 'whole' }, true]],
  );
});
