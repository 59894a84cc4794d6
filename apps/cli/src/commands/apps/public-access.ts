import { PUBLIC_KEY_NAME } from '@xylem/api';
import { selectAdminDirectory } from '@xylem/client/admin/admin-route';
import type { AdminFlags } from '@xylem/client/admin/admin-route';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { requestPublication } from '../../shared/publications/request.ts';

interface PublicAccess {
  /** Without `sources`, an app that is public already keeps its limit. */
  readonly makePublic: (sources: string[] | undefined) => Promise<unknown>;
  /** Does nothing if the app is not public. */
  readonly makePrivate: () => Promise<void>;
}

/**
 * Prepares to change whether an app is public, with the credentials that also change its other options. The requests go
 * to another port than those changes do, so this rejects if that port does not answer.
 */
export async function openPublicAccess(flags: AdminFlags, host: string): Promise<PublicAccess> {
  const config = { identityDir: selectAdminDirectory(flags) ?? loadClientConfig(flags).identityDir };
  const { published } = await requestPublication(config, {});
  const entries = published
    .flatMap(({ at, keys = [] }) => (at === host ? keys : []))
    .filter(({ isPublic }) => isPublic);
  return {
    makePublic: (sources) =>
      requestPublication(config, {
        at: host,
        to: '',
        key: { name: PUBLIC_KEY_NAME, ttlSeconds: 0, isPublic: true, sources },
      }),
    async makePrivate() {
      for (const key of new Set(entries.map(({ name }) => name)))
        await requestPublication(config, { remove: host, key });
    },
  };
}
