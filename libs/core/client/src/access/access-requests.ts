/** Sends access requests to a registry, and waits for the decisions on them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { sendAccessCommand } from '@xylem/api';
import type { AccessCommand, AccessRequestList, AccessRequestView } from '@xylem/api';
import { CommandError, STATUS } from '../terminal/exit.ts';
import type { ClientConfig } from '../profiles/config.ts';
import { toRegistryRequestError } from '../cluster/registry-error.ts';
import { proxyTo } from '../cluster/root-proxy-client.ts';

type Login = Pick<ClientConfig, 'identityDir'>;

const POLL_INTERVAL_MS = 2_000;

/** Rejects with a CommandError. */
export async function sendAccess({ identityDir }: Login, command: AccessCommand): Promise<AccessRequestList> {
  try {
    return await sendAccessCommand(identityDir, command, proxyTo);
  } catch (error) {
    throw toRegistryRequestError(error, ['list', 'show'].includes(command.action) ? undefined : 'access ls --all');
  }
}

/** Sends a command that concerns one request, and returns that request. */
export async function sendForOne(login: Login, command: AccessCommand): Promise<AccessRequestView> {
  const [request] = (await sendAccess(login, command)).requests;
  if (request === undefined) throw new CommandError(STATUS.protocol, 'the registry returned no access request');
  return request;
}

/**
 * Returns the requests once none is pending or the timeout has passed.
 *
 * @param onDecided Called for each request as soon as it is no longer pending.
 */
export async function waitForDecisions(
  login: Login,
  requests: readonly AccessRequestView[],
  timeoutMs: number,
  onDecided: (request: AccessRequestView) => void,
): Promise<readonly AccessRequestView[]> {
  const deadline = performance.now() + timeoutMs;
  const refresh = async (request: AccessRequestView): Promise<AccessRequestView> => {
    if (!isPending(request)) return request;
    const latest = await sendForOne(login, { action: 'show', id: request.id }).catch((error: unknown) => {
      // The request is stored, so the wait survives a registry restart or a network failure.
      if (error instanceof CommandError && error.status === STATUS.unavailable) return request;
      throw error;
    });
    if (!isPending(latest)) onDecided(latest);
    return latest;
  };
  let latest = requests;
  while (latest.some(isPending) && performance.now() < deadline) {
    await sleep(Math.min(POLL_INTERVAL_MS, Math.max(0, deadline - performance.now())));
    latest = await Promise.all(latest.map(refresh));
  }
  return latest;
}

export function isPending({ status }: AccessRequestView): boolean {
  return status === 'pending';
}
