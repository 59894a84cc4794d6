import { status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { Bucket } from '@xylem/net/s3';
import type { DeploymentTrust } from '../../index.ts';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import { RecordingArchive } from '../storage/archive.ts';
import { ReplicaArchive } from '../storage/replica-archive.ts';
import { ClusterRecordings } from './cluster.ts';
import type { ClusterRecordingsDeps } from './cluster.ts';
import { LocalRecordingFiles } from './local-files.ts';
import type { LocalRecordingFilesDeps } from './local-files.ts';
import { SearchQueue } from '../storage/search.ts';
import type { FeatureHost } from '@xylem/proxy/feature';

export interface PlaybackDeps
  extends Omit<LocalRecordingFilesDeps, 'archive' | 'searches'>, Pick<ClusterRecordingsDeps, 'peers' | 'roster'> {
  readonly domain: string;
  readonly bucket: Bucket | undefined;
  readonly replicasDir?: string | undefined;
  readonly link: FeatureHost['link'];
  /** Returns the root CAs that this root proxy trusts now, as PEM. */
  readonly ownTrust: () => string;
}

/** Everything with which a root proxy serves recordings to the CLI, the web UI and its peers. */
export interface Playback extends LocalRecordingFilesDeps {
  readonly local: LocalRecordingFiles;
  readonly cluster: ClusterRecordings;
  readonly getUserId: (user: string) => Promise<registry.GetUserIdResponse>;
  /** Fetches the root CAs for verifying recordings. Never rejects: on failure it returns this root proxy's own CAs. */
  readonly fetchTrust: () => Promise<DeploymentTrust>;
}

const REGISTRY_MS = 5_000;

export function openPlayback(deps: PlaybackDeps): Playback {
  const { proxy, peers, domain, replicasDir: directory, link, ownTrust } = deps;
  const bucket = deps.bucket && new RecordingArchive(deps.bucket);
  const listRunning = (): readonly string[] => [proxy, ...peers.names()];
  const archive = directory === undefined ? bucket : new ReplicaArchive({ directory, listRunning, bucket });
  const files = { ...deps, archive, searches: new SearchQueue() };
  const local = new LocalRecordingFiles(files);
  return {
    ...files,
    local,
    cluster: new ClusterRecordings({ ...deps, local }),
    getUserId: (user) => link.unary(RegistryService.getUserId, { user }, REGISTRY_MS),
    async fetchTrust() {
      try {
        const { roots, distrustedRoots, rootProxies } = await link.unary(
          RegistryService.getRecordingTrust,
          {},
          REGISTRY_MS,
        );
        return { domain, trust: roots, distrusted: distrustedRoots, rootProxies };
      } catch (error) {
        // UNIMPLEMENTED is not a failure: a registry that uses an external CA stores no root certificates.
        const hasNone = error instanceof StatusError && error.code === status.UNIMPLEMENTED;
        return { domain, trust: ownTrust(), rootProxies: [], ...(!hasNone && { problem: 'no registry responded' }) };
      }
    },
  };
}
