import { BoundedMap } from '@xylem/base/bounded-map';
import { redactPolicyText } from '@xylem/policy';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import type { ActivePolicy } from './active-policy.ts';
import { MAX_HISTORY } from '../../store/records/policy-record.ts';

/** Returns what a caller may see of a policy's text. */
export type PolicyView = (text: string) => string;

/**
 * Caches the redacted text of every retained version, because parsing a policy blocks the event loop for up to 250 ms.
 */
const redacted = new BoundedMap<string, string>(MAX_HISTORY + 1);

/** Administrators see the text as it was written. Auditors do not see the values of request headers. */
export function choosePolicyView(callerName: string, activePolicy: Pick<ActivePolicy, 'isAdmin'>): PolicyView {
  return (text) => {
    if (callerName.startsWith(ADMIN_PREFIX) || activePolicy.isAdmin(callerName)) return text;
    const shown = redacted.get(text) ?? redactPolicyText(text);
    redacted.set(text, shown);
    return shown;
  };
}
