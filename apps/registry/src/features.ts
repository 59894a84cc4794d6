/** The features that the registry serves. This is the only file of the registry that imports features. */
import { RECORDING_OPERATIONS } from '@xylem/recordings/registry';
import { SSH_OPERATIONS } from '@xylem/ssh/registry';

export const FEATURE_OPERATIONS = [...RECORDING_OPERATIONS, ...SSH_OPERATIONS] as const;
