import { AdminService, WorkloadService, fetchAllPages } from '@xylem/wire/admin';
import { formatApproximateDuration } from '../format.ts';
import { found, passed } from './finding.ts';
import type { Finding } from './finding.ts';
import { fetchUsers } from './sources.ts';
import type { Call } from './sources.ts';
import { EXPIRY_WARNING_MS } from './web-certificate.ts';

const NEARLY_USED_UP = 0.9;

/** @param mustRequireFactor Whether it is a problem if the policy lets an administrator log in without a second factor. */
export async function checkAdministrators(call: Call, mustRequireFactor: boolean): Promise<readonly Finding[]> {
  const what = 'administrators';
  const pages = await fetchAllPages((page) => call(WorkloadService.listServiceAccounts, page));
  const programs = new Set(pages.flatMap(({ accounts }) => accounts.map(({ name }) => name)));
  const people = (await fetchUsers(call)).filter(({ name, details }) => details?.isAdmin && !programs.has(name));
  const exempt = people.filter(({ details }) => details?.isMfaRequired !== true).map(({ name }) => name);
  if (mustRequireFactor && exempt.length > 0)
    return [found('factor-optional', { what, cause: `no second factor is required of ${exempt.join(', ')}` })];
  // Report administrators who have a password but no second factor, because anyone who knows the password could enrol a
  // factor first. Single sign-on users are skipped, because their provider may supply the factor.
  const subjects = people
    .filter(({ hasPassword, details }) => hasPassword && !details?.hasTotp && !details?.passkeys)
    .map(({ name }) => name);
  if (subjects.length === 0) return [passed(what, 'each needs a second factor to log in')];
  const cause = `no second factor is set up for ${subjects.join(', ')}`;
  const remedy =
    exempt.length === 0 ? 'they will be prompted to set up a second factor at their next xylem login' : undefined;
  return [found('factor-missing', { what, cause, remedy, subjects })];
}

export async function checkUsers(call: Call): Promise<readonly Finding[]> {
  return (await fetchUsers(call)).flatMap(({ name, details }) =>
    (details?.explainedWarnings?.explanations ?? details?.warnings ?? []).map((cause) =>
      found('user-warning', { what: name, cause, remedy: '' }),
    ),
  );
}

/**
 * Finds the service accounts whose longest-lasting API key is about to expire. Other keys are ignored, because a
 * rotated key is meant to expire.
 */
export async function checkApiKeys(call: Call): Promise<readonly Finding[]> {
  const pages = await fetchAllPages((page) => call(WorkloadService.listApiKeys, { ...page, account: '' }));
  const keys = pages.flatMap((page) => page.keys).sort((a, b) => Number(a.expiresAtMs - b.expiresAtMs));
  const lastKeys = new Map(keys.map((key) => [key.account, key]));
  return [...lastKeys.values()].flatMap(({ id, account, createdAtMs, expiresAtMs }) => {
    const leftMs = Number(expiresAtMs) - Date.now();
    if (leftMs >= Math.min(EXPIRY_WARNING_MS, Number(expiresAtMs - createdAtMs) / 2)) return [];
    return found('api-key-expiring', {
      what: `service account ${account}`,
      cause: `its last API key ${describeExpiry(leftMs)}`,
      remedy: `run: xylem api-keys ${leftMs > 0 ? `rotate ${id}` : `add ${account}`}`,
      subjects: [account],
    });
  });
}

export function describeExpiry(leftMs: number): string {
  return leftMs > 0 ? `expires in ${formatApproximateDuration(leftMs)}` : 'has expired';
}

export async function checkTokens(call: Call): Promise<readonly Finding[]> {
  const tokens = (await fetchAllPages((page) => call(AdminService.listTokens, page))).flatMap((page) => page.tokens);
  return tokens.flatMap(({ fingerprint, leaf, fleet }) => {
    if (fleet === undefined || fleet.uses < fleet.maxUses * NEARLY_USED_UP) return [];
    const cause = `${fleet.uses} of its ${fleet.maxUses} uses for ${leaf} are spent`;
    return found('token-used-up', { what: `token ${fingerprint}`, cause });
  });
}
