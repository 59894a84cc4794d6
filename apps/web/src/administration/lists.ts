/** Functions that fetch all pages of the registry's lists, shared by several screens. */
import { AdminService, fetchAllPages, UserService, WorkloadService } from '@xylem/wire/admin';
import type { admin, user, workload } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { waitingDevices } from '../waiting-devices.ts';

export async function fetchUsers(): Promise<readonly admin.User[]> {
  const pages = await fetchAllPages((page) => call(AdminService.listUsers, { ...page, name: '' }));
  return pages.flatMap((page) => page.users);
}

export async function fetchTokens(): Promise<readonly admin.Token[]> {
  return (await fetchAllPages((page) => call(AdminService.listTokens, page))).flatMap((page) => page.tokens);
}

/** Returns the devices that wait for approval, oldest request first, and updates the badge in the navigation. */
export async function fetchWaitingDevices(): Promise<readonly admin.Device[]> {
  const pages = await fetchAllPages((page) => call(AdminService.listDevices, { ...page, pendingOnly: true }));
  const devices = pages.flatMap((page) => page.devices);
  waitingDevices.value = devices.length;
  return devices.sort((a, b) => Number(a.requestedAtMs - b.requestedAtMs));
}

export async function fetchServiceAccounts(): Promise<readonly workload.ServiceAccount[]> {
  const pages = await fetchAllPages((page) => call(WorkloadService.listServiceAccounts, page));
  return pages.flatMap((page) => page.accounts);
}

export async function fetchApiKeys(): Promise<readonly workload.ApiKey[]> {
  const pages = await fetchAllPages((page) => call(WorkloadService.listApiKeys, { ...page, account: '' }));
  return pages.flatMap((page) => page.keys);
}

export async function fetchWorkloadRules(): Promise<readonly workload.WorkloadRule[]> {
  return (await fetchAllPages((page) => call(WorkloadService.listWorkloadRules, page))).flatMap((page) => page.rules);
}

export async function fetchPublications(): Promise<readonly user.Publication[]> {
  const pages = await fetchAllPages((page) => call(UserService.listPublications, page));
  return pages.flatMap((page) => page.publications);
}

export async function fetchShares(): Promise<readonly user.Share[]> {
  return (await fetchAllPages((page) => call(UserService.listShares, page))).flatMap((page) => page.shares);
}
