/** The root proxy's part of recordings: it stores them, uploads them to the bucket, and serves them to their viewers. */
import { join } from 'node:path';
import type { FeatureHost, ProxyFeature } from '@xylem/proxy/feature';
import { EVENT, METRIC } from '@xylem/service';
import { RecordingsApi } from './playback/recordings-api.ts';
import { RecordingIntake } from './storage/intake.ts';
import { openPlayback } from './playback/open-playback.ts';
import type { Playback } from './playback/open-playback.ts';
import { QuotaWatch } from './storage/quota-watch.ts';
import { RecordingStore } from './storage/recordings.ts';
import { RecordingUploader } from './storage/uploader.ts';

export { RECORDING_OPERATIONS } from './operations.ts';
export { RecordingIntake };

/** The keys of the root proxy's configuration that concern recordings. */
interface RecordingsConfig {
  readonly identity: { readonly dir: string };
  readonly replicas?: { readonly dir: string } | undefined;
  readonly recordings: { readonly dir?: string | undefined; readonly maxBytes?: number | undefined };
}

interface RecordingsFeature extends ProxyFeature {
  readonly intake: RecordingIntake;
  readonly playback: Playback;
  readonly api: RecordingsApi;
}

export function startRecordings(host: FeatureHost, config: RecordingsConfig): RecordingsFeature {
  const { tls, telemetry, audit, storage, authorizer } = host;
  const store = openStore(host, config);
  const intake = new RecordingIntake({
    store,
    own: () => tls.current(),
    onLost: (detail) => telemetry.log.error(EVENT.recordingFailed, { detail }),
    findIsDatabase: authorizer.findIsDatabase,
  });
  const playback = openPlayback({
    ...host,
    recordings: store,
    bucket: storage?.bucket,
    replicasDir: config.replicas?.dir,
    ownTrust: () => tls.current().ca,
    onOpened: ({ user, source, via }, { id, user: of, address }) => {
      const details = { source, of, address, ...(via && { via }) };
      audit.record({ kind: 'recording.opened', actor: `user/${user}`, subject: id, outcome: 'done', details });
    },
  });
  return {
    intake,
    playback,
    api: new RecordingsApi(playback),
    listProblems: () => {
      const { problem } = store;
      return problem === undefined
        ? []
        : [{ component: 'recordings', detail: `refuses recorded sessions: ${problem}` }];
    },
    listWarnings: () => (store.warning === undefined ? [] : [{ component: 'audit space', detail: store.warning }]),
    close: () => intake.close().then(() => store.close()),
  };
}

/** Creates the store, and starts indexing and uploading the existing recordings. */
function openStore(
  { proxy, storage, audit, telemetry: { log, metrics } }: FeatureHost,
  { identity, recordings }: RecordingsConfig,
): RecordingStore {
  const quotas = new QuotaWatch((detail) => log.warn(EVENT.recordingQuotaLow, { detail }));
  const store = new RecordingStore({
    directory: recordings.dir ?? join(identity.dir, 'recordings'),
    maxBytes: recordings.maxBytes,
    uploadsTo: storage?.bucket.location,
    onProblem: (detail) => log.error(EVENT.recordingFailed, { detail }),
    onRecovered: () => log.info(EVENT.recordingRecovered),
    onLost: (detail) => storage?.reportLoss('recordings', detail),
    onChecked: (kept, limits) => quotas.update(kept, limits),
    auditRemoval: (id, { user, address, partOf }, uploaded) => {
      const details = { of: user, address, uploaded, ...(partOf && { part: id }) };
      return audit.commit({
        kind: 'recording.removed',
        actor: `proxy/${proxy}`,
        subject: partOf ?? id,
        outcome: 'done',
        details,
      });
    },
  });
  metrics.observe(METRIC.recordingsWritable, () => (store.problem === undefined ? 1 : 0));
  metrics.observe(METRIC.recordingsQuotaUsed, () => quotas.highest);
  store.indexInBackground();
  storage?.upload('recordings', new RecordingUploader(store, storage.bucket, proxy));
  return store;
}
