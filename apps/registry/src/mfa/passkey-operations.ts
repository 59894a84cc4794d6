import type { RegistrationResponseJSON } from '@simplewebauthn/server';
import { APPROVE_PASSKEY_PATH, PASSKEYS_PATH } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import { authenticateSignature, authenticateToken } from '@xylem/operations/proofs';
import { accessTokenField, PASSKEY_LIMITS, signedBody, webAuthnField } from '@xylem/operations/request-body';
import * as z from 'zod';
import type { Operation } from '../api/services.ts';
import { checkMayChangeCredentials } from '../users/own-credentials.ts';

const passkeysBody = z.strictObject({
  accessToken: accessTokenField,
  add: z.strictObject({ name: z.string().max(64), response: webAuthnField<RegistrationResponseJSON>() }).optional(),
  remove: z.string().max(2_048).optional(),
});

/** A user's own passkeys. */
export const PASSKEY_OPERATIONS: readonly Operation[] = [
  enrolmentOperation(
    { path: PASSKEYS_PATH, body: passkeysBody, ...PASSKEY_LIMITS },
    {
      caller: 'user',
      viaRootProxy: 'any-login',
      except: {
        what: 'change passkeys',
        when: ({ add, remove }) => (add ?? remove) !== undefined,
        viaRootProxy: 'recent-login',
      },
      proof: authenticateToken,
      handle: async ({ accessToken, add, remove }, { logins }, { user, issuedAtMs, token }) => {
        const { passkeys, mfa } = logins;
        const record = await logins.readAccount(user, issuedAtMs);
        if ((add ?? remove) !== undefined) {
          checkMayChangeCredentials(record, token.content);
          await mfa.authorizeFactorChange(user, accessToken, 'passkey');
        }
        if (remove !== undefined) await passkeys.remove(user, remove);
        if (add !== undefined) {
          // Respond with an error status, because the web UI of a 0.2 root proxy displays only error messages.
          const message = `To finish adding the passkey, run: xylem passkeys approve ${await passkeys.propose(user, add.name, add.response)}`;
          throw new RegistryRequestError('approval-required', message);
        }
        const pendingCode = await passkeys.pendingCode(user);
        return { user, passkeys: await passkeys.of(user), pendingCode, question: passkeys.question() };
      },
    },
  ),
  // This requires a login that no root proxy relayed, because a root proxy holds the key of each relayed login.
  enrolmentOperation(
    { path: APPROVE_PASSKEY_PATH, body: signedBody(z.string().max(64)) },
    {
      caller: 'user',
      viaRootProxy: 'never',
      proof: authenticateSignature,
      handle: async ({ request }, { logins }, { user, key, issuedAtMs }) => {
        if (!(await logins.listLogins(user)).some(({ approverKey }) => approverKey === key))
          throw new RegistryRequestError(
            'denied',
            'only a new command line login can approve a passkey',
            'run: xylem login',
          );
        checkMayChangeCredentials(await logins.readAccount(user, issuedAtMs), {});
        return { user, name: await logins.passkeys.approve(user, request) };
      },
    },
  ),
];
