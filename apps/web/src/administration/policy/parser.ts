/** The policy parser, which is loaded on demand. */
import './parser-setup.ts';

export { reviewPolicyText } from '@xylem/policy/review';
