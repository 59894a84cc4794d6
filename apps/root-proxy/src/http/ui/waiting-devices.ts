import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import type { BrowserRpcBridge } from './rpc-bridge.ts';

/**
 * Counts the devices that wait for approval, for the badge in the navigation. The browser would otherwise need the
 * messages of AdminService on its first screen. Rejects with a StatusError if the registry refuses the user.
 */
export async function countWaitingDevices(calls: BrowserRpcBridge, principal: UserPrincipal): Promise<number> {
  const { path, requestSerialize, responseDeserialize } = AdminService.listDevices;
  const pages = await fetchAllPages(async (page) =>
    responseDeserialize(await calls.call(path, requestSerialize({ ...page, pendingOnly: true }), principal)),
  );
  return pages.reduce((total, { devices }) => total + devices.length, 0);
}
