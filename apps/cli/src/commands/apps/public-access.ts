import { PUBLIC_KEY_NAME } from '@xylem/api';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { requestPublication } from '../../shared/publications/request.ts';

/** Makes an app public. Without `sources`, an app that is public already keeps its limit. */
export async function makePublic(config: ClientConfig, host: string, sources: string[] | undefined): Promise<void> {
  const key = { name: PUBLIC_KEY_NAME, ttlSeconds: 0, isPublic: true, sources };
  await requestPublication(config, { at: host, to: '', key });
}

/** Does nothing if the app is not public. */
export async function makePrivate(config: ClientConfig, host: string): Promise<void> {
  const { published } = await requestPublication(config, {});
  const entries = published
    .flatMap(({ at, keys = [] }) => (at === host ? keys : []))
    .filter(({ isPublic }) => isPublic);
  for (const key of new Set(entries.map(({ name }) => name))) await requestPublication(config, { remove: host, key });
}
