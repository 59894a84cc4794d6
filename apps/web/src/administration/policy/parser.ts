/** The policy parser, which is loaded on demand. */
import './parser-setup.ts';

export { readPolicy } from '@xylem/policy';
export { diffAccess, outlinePolicyText, reviewPolicyText } from '@xylem/policy/review';
