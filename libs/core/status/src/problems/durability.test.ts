import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { checkDurability } from './durability.ts';

const LOCAL = { inDataDir: true, encrypted: false };

for (const [name, backups, expected] of [
  ['no backup', [], /^warn the audit log shows no backup/],
  ['only the default backups', [LOCAL, LOCAL], /^warn .*do not survive the loss of its disk; run xylem backup/],
  ['an earlier download', [LOCAL, {}], /^ok the latest was taken .* ago$/],
  ['one on another disk', [LOCAL, { inDataDir: false, encrypted: false }], /^ok the latest was taken .* ago$/],
  ['an encrypted one in the data directory', [{ inDataDir: true, encrypted: true }], /^ok .*unless you copy it$/],
] as const) {
  test(`the check of backups, with ${name}`, async () => {
    const event = {
      service: 'registry',
      instance: 'r1',
      kind: 'backup.created',
      actor: '',
      subject: '',
      outcome: 'done',
    };
    const lines = backups.map((details) => JSON.stringify({ time: new Date().toISOString(), ...event, details }));
    const search = async () => access.SearchAuditResponse.fromPartial({ lines });
    const [{ state, text }] = await checkDurability(access.GetStatusResponse.fromPartial({}), search);
    assert.match(`${state} ${text}`, expected);
  });
}
