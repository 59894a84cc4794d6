import assert from 'node:assert/strict';
import { test } from 'node:test';
import { supportsReauthentication } from '../sso/provider-mfa.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';
import { embedded } from '../../testing/world.ts';
import { MfaService } from './mfa.ts';

test('an old factor sends users back to their provider, but users of Google to set up a factor', async (t) => {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  const record = { name: 'dora', disabled: false, external: {}, passkeys: [] };
  const accounts = { users: { find: () => ({ record }) }, factors: { of: () => ({}) } };
  const token = { text: 'token', content: { user: 'dora' }, issuedAtMs: 0, expiresAtMs: Date.now() + 3_600_000 };
  for (const [issuer, code] of [
    ['https://id.example', 'mfa-reauthenticate'],
    ['https://accounts.google.com', 'mfa-missing'],
  ] as const) {
    const mfa = new MfaService({ store, ...accounts, canReauthenticate: supportsReauthentication({ issuer }) });
    await mfa.sessions.record(hashSecret(token.text), 1, token.expiresAtMs);
    await assert.rejects(mfa.challengeSession(token, '127.0.0.1'), { code });
  }
});
