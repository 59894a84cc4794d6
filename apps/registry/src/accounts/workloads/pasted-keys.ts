import { isIP } from 'node:net';
import type { WorkloadRuleRecord } from '../../store/records/workload-records.ts';

/** Host names that resolve only inside a cluster or a private network. */
const PRIVATE_HOST = /^[^.]*$|^kubernetes\.default(?:\.|$)|\.(?:svc|local|internal)\.?$/;

/**
 * Warns if a rule has pasted keys although its issuer appears to publish keys, because the issuer may rotate them
 * without notice.
 */
export function findPastedKeyWarnings({
  name,
  issuer,
  jwks,
}: Pick<WorkloadRuleRecord, 'name' | 'issuer' | 'jwks'>): string[] {
  const host = URL.parse(issuer)?.hostname ?? '';
  if (jwks === '' || isIP(host) !== 0 || PRIVATE_HOST.test(host)) return [];
  const interval = /^oidc[.-]eks\./.test(host) ? ', which EKS does every seven days' : '';
  return [
    `workload rule ${name} has pasted keys, so it stops working when ${host} rotates them${interval}; if the registries can reach the issuer, replace the rule with one that has no --jwks-file or jwks`,
  ];
}
