/** Decides what needs an administrator's attention. Each function looks at one source. */
import { listUnconfirmedRevocations } from '@xylem/status/revocations';
import type { access } from '@xylem/wire/access';
import type { admin, workload } from '@xylem/wire/admin';
import { formatCount, formatMachineName } from '../sites/sites.ts';
import type { Site } from '../sites/sites.ts';
import { formatRelativeTime } from '../ui/time.ts';
import type { UpgradeProgress } from '../upgrades/progress.ts';

export interface AttentionItem {
  /** `bad` is broken now, `partly` waits for someone or will break, and `none` is advice. */
  readonly severity: 'bad' | 'partly' | 'none';
  readonly title: string;
  readonly detail: string;
  /** The screen on which to act, if there is one. */
  readonly link: string | undefined;
}

/** A key or certificate is reported this long before it expires. */
export const EXPIRY_WARNING_MS = 14 * 24 * 3_600_000;
const NAMED = 4;
const NEARLY_USED_UP = 0.9;

/** Returns one item that counts and names things, or none if there are none. `texts` are for one and for several. */
function summarize(
  names: readonly string[],
  severity: AttentionItem['severity'],
  texts: readonly [one: string, several: string],
  link: string,
): readonly AttentionItem[] {
  if (names.length === 0) return [];
  const title = `${names.length.toLocaleString('en')} ${texts[names.length === 1 ? 0 : 1]}`;
  const others = names.length > NAMED ? ` and ${(names.length - NAMED).toLocaleString('en')} more` : '';
  return [{ severity, title, detail: names.slice(0, NAMED).join(', ') + others, link }];
}

export function checkSites(sites: readonly Site[]): readonly AttentionItem[] {
  const offline = sites.filter(({ held }) => held === 0).map(({ name }) => name);
  const online = sites.filter(({ held }) => held > 0);
  const spares = online.flatMap(({ machines }) => machines.filter((each) => each.offline).map(formatMachineName));
  const partial = online.filter(({ held, proxies }) => held < proxies).map(({ name }) => name);
  return [
    ...summarize(offline, 'bad', ['site is offline', 'sites are offline'], '/?status=offline'),
    ...summarize(
      spares,
      'partly',
      ['machine of an online site is offline', 'machines of online sites are offline'],
      '/administration/members',
    ),
    ...summarize(partial, 'partly', ['site lacks a tunnel', 'sites lack a tunnel'], '/mesh'),
  ];
}

export function checkRequests(pending: number): readonly AttentionItem[] {
  if (pending === 0) return [];
  const title = `${formatCount(pending, 'access request')} ${pending === 1 ? 'waits' : 'wait'} for your approval`;
  return [{ severity: 'partly', title, detail: '', link: '/access' }];
}

export function checkDevices(devices: readonly admin.Device[]): readonly AttentionItem[] {
  const names = devices.map((each) => (each.leaf === '' ? `root proxy ${each.agent}` : formatMachineName(each)));
  const texts = ['device waits for approval', 'devices wait for approval'] as const;
  return summarize(names, 'partly', texts, '/administration/members');
}

export function checkServices({ proxies, control }: access.GetStatusResponse, nowMs: number): readonly AttentionItem[] {
  const bad = (title: string, detail: string): AttentionItem => ({ severity: 'bad', title, detail, link: undefined });
  const silent = proxies.filter(({ answered }) => !answered).map(({ proxy }) => proxy?.id ?? '');
  const items = [...summarize(silent, 'bad', ['root proxy does not respond', 'root proxies do not respond'], '/mesh')];
  if (control?.registry === '') items.push(bad('No registry is reachable', control.detail));
  else if (control?.storeSilentMs)
    items.push(bad('The store is unreachable', 'Logins and changes fail until it is back.'));
  for (const { component, detail } of control?.warnings?.entries ?? [])
    items.push(
      bad(component === 'confirmation' ? 'A change is not confirmed' : 'A root proxy needs attention', detail),
    );
  const reporters = [
    { ...control, name: `Registry ${control?.registry}` },
    ...proxies.map((each) => ({ ...each, name: `Root proxy ${each.proxy?.id}` })),
  ];
  for (const { name, problems = [], webCertificate } of reporters) {
    for (const { component, detail } of problems) items.push(bad(`${name} reports a problem: ${component}`, detail));
    for (const { detail } of webCertificate?.failures ?? [])
      items.push(bad(`${name} cannot get a web certificate`, detail));
    const notAfterMs = Number(webCertificate?.notAfterMs ?? 0);
    // Some CAs issue certificates for only a few days.
    const warningMs = Math.min(EXPIRY_WARNING_MS, (notAfterMs - Number(webCertificate?.notBeforeMs ?? 0)) / 4);
    if (notAfterMs > 0 && notAfterMs - nowMs < warningMs)
      items.push(
        bad(`${name} needs a new web certificate`, `Its validity ends ${formatRelativeTime(notAfterMs, nowMs)}.`),
      );
  }
  for (const { database, agent } of listUnconfirmedRevocations(proxies))
    items.push(
      bad(
        `Database ${database} has not confirmed a revocation`,
        `An account may still have access. For the cause, run xylem doctor on machine ${agent}.`,
      ),
    );
  return items;
}

export function checkUsers(users: readonly admin.User[]): readonly AttentionItem[] {
  const warned = users.filter(({ details }) => details?.warnings.length).map(({ name }) => name);
  // The second factor of a single sign-on user is the provider's concern.
  const unprotected = users
    .filter(({ hasPassword, details }) => hasPassword && details?.isAdmin && !details.hasTotp && details.passkeys === 0)
    .map(({ name }) => name);
  const texts = ['administrator has no second factor', 'administrators have no second factor'] as const;
  return [
    ...summarize(warned, 'none', ['user has a warning', 'users have warnings'], '/administration/users'),
    ...summarize(unprotected, 'none', texts, '/administration/users'),
  ];
}

/** Reports the service accounts whose last key is about to expire. The old key of a rotation is expected to. */
export function checkApiKeys(keys: readonly workload.ApiKey[], nowMs: number): readonly AttentionItem[] {
  const expiring = [...Map.groupBy(keys, ({ account }) => account)]
    .filter(([, own]) => own.every(({ expiresAtMs }) => Number(expiresAtMs) - nowMs < EXPIRY_WARNING_MS))
    .map(([account]) => account);
  const texts = ['service account needs a new API key', 'service accounts need a new API key'] as const;
  return summarize(expiring, 'partly', texts, '/administration/workloads');
}

export function checkTokens(tokens: readonly admin.Token[]): readonly AttentionItem[] {
  const names = tokens
    .filter(({ fleet }) => fleet && fleet.uses >= fleet.maxUses * NEARLY_USED_UP)
    .map(({ leaf }) => leaf);
  const texts = ['fleet token is nearly used up', 'fleet tokens are nearly used up'] as const;
  return summarize(names, 'none', texts, '/administration/tokens');
}

export function checkUpgrades({ machines }: UpgradeProgress): readonly AttentionItem[] {
  const named = (...states: readonly string[]): readonly string[] =>
    machines.filter(({ state }) => states.includes(state)).map(formatMachineName);
  const link = '/administration/upgrades';
  return [
    ...summarize(named('failed'), 'bad', ['upgrade has failed', 'upgrades have failed'], link),
    ...summarize(
      named('behind', 'manual'),
      'none',
      ['machine runs an older version', 'machines run an older version'],
      link,
    ),
  ];
}

export function checkAuthority({ phase }: admin.GetAuthorityResponse): readonly AttentionItem[] {
  if (phase === 'steady') return [];
  const detail = 'The old root CA is trusted until the last step.';
  return [{ severity: 'partly', title: 'A CA rotation is in progress', detail, link: '/administration/authority' }];
}
