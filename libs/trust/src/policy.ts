/**
 * The access policy. `policy-file/` parses and validates the YAML document and produces its canonical form. `policy/`
 * decides whether a user may reach a target, and explains the decision. Nothing here performs I/O.
 */

export { canonicalPolicy } from './policy-file/canonical.ts';
export { parseHostName, placeText } from './policy-file/grammar.ts';
export { problemText, readCanonicalPolicy, readNewPolicy, readPolicy } from './policy-file/read-policy.ts';
export { POLICY_LIMITS } from './policy-file/schema.ts';
export { mentionsOfUsers } from './policy-file/warnings.ts';
export type { KnownNames } from './policy-file/warnings.ts';
export { decide, decideSomePort, isAt, loginsFor, mayPublish, placesFor } from './policy/decide.ts';
export { isAdmin } from './policy/principals.ts';
export { denialText, isOpenWay } from './policy/reason.ts';
export { sliceFor, withMembers } from './policy/rule-index.ts';
export type { Decision, DialQuestion, Place, Policy, Rule, Subject, TargetPattern } from './policy/types.ts';
