/** What the checks use of the policy library. It is large, so it is loaded only when a check needs it. */
export { findUnapprovableRules, readPolicy } from '@xylem/policy';
