/** Lists and starts the root proxy's features. No other file in this project imports a feature. */
import type { FeatureHost } from '@xylem/proxy/feature';
import { RECORDING_OPERATIONS, startRecordings } from '@xylem/recordings/proxy';
import { SSH_OPERATIONS, startSsh } from '@xylem/ssh/proxy';
import type { ProxyConfig } from './config.ts';

export const FEATURE_OPERATIONS = [...RECORDING_OPERATIONS, ...SSH_OPERATIONS];

/** The running features. Operation handlers access each feature by its key in this type. */
type Features = {
  readonly recordings: ReturnType<typeof startRecordings>;
  readonly ssh: ReturnType<typeof startSsh>;
};

export function startFeatures(host: FeatureHost, config: ProxyConfig): Features {
  const recordings = startRecordings(host, config);
  return { recordings, ssh: startSsh(host, recordings.intake, config.sshGreetingDelayMs) };
}
