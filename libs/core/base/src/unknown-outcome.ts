/** Tells which requests change something, and what to say if such a request gets no answer. */

/**
 * The reason code of a request that was sent but not answered, by any service on its way or by the store. The request
 * may have been executed, or may still be.
 */
export const UNANSWERED = 'unanswered';

const READS = /^(?:Get|List|Check|Describe|Search|Read|Export|Diff|Find|SignOrder$|CreateSshCertificate$)/;

/** The command that shows the effect of a method, by the method's name. The first match applies. */
const CHECKS: readonly (readonly [RegExp, string])[] = [
  [/Policy/, 'policy history'],
  [/Resources/, 'diff'],
  [/Http/, 'apps http2'],
  [/App$|OpenIdClient/, 'apps ls'],
  [/ScimToken/, 'users scim ls'],
  [/Token/, 'tokens ls'],
  [/User/, 'users ls'],
  [/Labels/, 'machines ls --all-labels'],
  [/Device|Machine|Site|Order/, 'machines ls'],
  [/^RevokeDelegation/, 'users delegations ls'],
  [/^(?:Revoke|RemoveRegistry)$/, 'identities ls'],
  [/Address/, 'addresses ls'],
  [/^(?:Add|Remove)Receiver/, 'notifications ls'],
  [/Authority/, 'ca status'],
  [/ServiceAccount/, 'service-accounts ls'],
  [/ApiKey/, 'api-keys ls'],
  [/WorkloadRule/, 'workload-rules ls'],
  [/AccessRequest/, 'access ls --all'],
  [/publi(?:sh|cation)/i, 'publish ls'],
  [/Connection/, 'top'],
];

/**
 * Returns the `xylem` command that shows whether a call of the gRPC method at `path` took effect, or undefined if the
 * call changes nothing. A method that is not named like a read counts as a change.
 */
export function findOutcomeCheck(path: string, request?: unknown): string | undefined {
  const method = path.slice(path.lastIndexOf('/') + 1);
  if (READS.test(method) || Reflect.get(Object(request), 'checkOnly') === true) return undefined;
  return CHECKS.find(([pattern]) => pattern.test(method))?.[1] ?? 'audit';
}

/** @param check A `xylem` command, such as `users ls`. */
export function describeUnknownOutcome(check: string): string {
  return `the outcome is unknown: the change may have been made, or may still be; before you repeat it, check with: xylem ${check}`;
}
