import { quoteShellWord, suggest } from '@xylem/base';
import type { Remedy } from '@xylem/base';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { describeExpiry } from './credentials.ts';
import { found } from './finding.ts';
import type { Finding } from './finding.ts';
import type { Call } from './sources.ts';
import { EXPIRY_WARNING_MS } from './web-certificate.ts';

const LONG_LIVED_MS = 60 * 86_400_000;

async function fetchApps(call: Call): Promise<readonly admin.App[]> {
  return (await fetchAllPages((page) => call(AdminService.listApps, page))).flatMap((page) => page.apps);
}

export async function checkApps(call: Call): Promise<readonly Finding[]> {
  const apps = await fetchApps(call);
  return [...apps.flatMap(findOutage), ...apps.flatMap(findUncoveredWildcard)];
}

/** An offline site is reported as such, and not once for each of its apps. */
function findOutage({ host, upstream, isDown, upstreamProblem, upstreamExplanation }: admin.App): readonly Finding[] {
  const [cause, subjects] = [upstreamExplanation ?? upstreamProblem, [`${host} (${upstream})`]];
  return isDown === true ? [found('app-down', { what: `app ${host}`, cause, remedy: '', subjects })] : [];
}

/** The certificates of other apps are ordered through ACME, which reports its own failures. */
function findUncoveredWildcard({ host, certificateProblem: cause }: admin.App): readonly Finding[] {
  if (!host.startsWith('*.') || cause === '') return [];
  const remedy = 'ignore this if a web server in front of Xylem has the certificate';
  return [found('wildcard-uncovered', { what: `app ${host}`, cause, remedy, subjects: [host] })];
}

/**
 * Finds long-lived keys of shared apps that have expired or soon will. Short-lived guest links are ignored, because
 * they are meant to expire.
 */
export async function checkAppKeys(call: Call): Promise<readonly Finding[]> {
  return (await fetchApps(call)).flatMap(({ host, keys }) =>
    keys.flatMap((key) => {
      const { name, createdAt, expiresAt } = key;
      const leftMs = Date.parse(expiresAt) - Date.now();
      const isLongLived = Date.parse(expiresAt) - Date.parse(createdAt) >= LONG_LIVED_MS;
      if (!isLongLived || leftMs >= EXPIRY_WARNING_MS) return [];
      return found('app-key-expiring', {
        what: `app ${host}`,
        cause: `its key ${name} ${describeExpiry(leftMs)}`,
        remedy: [suggestReplacement(host, key), suggest('unshare-app', `${host} ${name}`, 'then')],
        subjects: [`${host} (${name})`],
      });
    }),
  );
}

/** Repeats the key's limits, without which the new key would open the whole app from anywhere. */
function suggestReplacement(host: string, { pathPrefix, sources, isCertificate }: admin.AppKey): Remedy {
  const limits = [
    ...(pathPrefix === '' ? [] : ['--path', pathPrefix]),
    ...sources.flatMap((source) => ['--source', source]),
    ...(isCertificate === true ? ['--certificate', 'FILE'] : []),
  ];
  const lead = `if access is still needed, to create a key${limits.length > 0 ? ' with the same limits' : ''},`;
  return suggest('share-app', [host, ...limits].map(quoteShellWord).join(' '), lead);
}
