/** The agent's client for the account helper, a privileged process that creates and locks Unix accounts. */
import { connect } from 'node:net';
import { errorMessage } from '@xylem/base';
import * as z from 'zod';
import { readHelperMessage } from './unix-accounts.ts';
import type { AccountCreationRequest } from './unix-accounts.ts';
import { accountChangeSchema } from './lock.ts';
import type { AccountChange, AccountUpdate } from './lock.ts';

/**
 * Shorter than the default dial timeout, so that the user sees the helper's timeout rather than a general dial timeout.
 */
export const HELPER_TIMEOUT_MS = 8_000;
/** systemd stops the helper after this time. */
const UPDATE_TIMEOUT_MS = 30_000;
const responseSchema = z.object({
  error: z.string().optional(),
  /**
   * Why an update failed. This is separate from `error`, which means that the helper refused the request. A remote
   * upgrade does not replace the helper, so it may be too old to know updates.
   */
  failure: z.string().optional(),
  change: accountChangeSchema.optional(),
});

export async function requestAccountCreation(path: string, request: AccountCreationRequest): Promise<void> {
  const { error } = await ask(path, request, HELPER_TIMEOUT_MS);
  if (error !== undefined) throw new Error(error);
}

export async function requestAccountUpdate(path: string, request: AccountUpdate): Promise<AccountChange | undefined> {
  const { error, failure, change } = await ask(path, request, UPDATE_TIMEOUT_MS);
  if (error !== undefined)
    throw new Error(
      `the account helper refused the request (${error}); install this release's xylem program on the machine, because a remote upgrade does not replace the helper`,
    );
  if (failure !== undefined) throw new Error(failure);
  return change;
}

async function ask(path: string, request: object, timeoutMs: number): Promise<z.output<typeof responseSchema>> {
  const socket = connect({ path, signal: AbortSignal.timeout(timeoutMs) });
  socket.write(`${JSON.stringify(request)}\n`);
  const response = await readHelperMessage(socket)
    .catch((error: unknown) => {
      throw new Error(`the account creation helper at ${path} did not answer (${errorMessage(error)})`, {
        cause: error,
      });
    })
    .finally(() => socket.destroy());
  return responseSchema.parse(response);
}
