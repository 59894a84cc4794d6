/** Fetches recordings through a root proxy, and verifies them locally against the root CAs obtained from a registry. */
import { readFileSync } from 'node:fs';
import { errorMessage } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { UserService } from '@xylem/wire/admin';
import { RecordingService } from '@xylem/wire/recording';
import type { recording as wire } from '@xylem/wire/recording';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ConnectionFlags } from '@xylem/client/profiles/config';
import { identityFiles, withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { openRecording, readWholeFile } from '../index.ts';
import type { DeploymentTrust, OpenedRecording } from '../index.ts';
import { groupRecordingFiles } from '../view.ts';
import type { ListedRecording } from '../view.ts';

export interface RecordingPage extends Omit<wire.ListRecordingFilesResponse, 'files'> {
  /** Newest first. */
  readonly recordings: readonly ListedRecording[];
}

export interface RecordingKeys {
  /** Private age keys. */
  readonly identities: readonly string[];
  /** Root CAs to trust besides those of the deployment, as PEM. */
  readonly extraTrust: string;
}

/**
 * Call deadline. Must exceed the root proxy's 10 s timeout for listing the bucket plus its 12 s timeout for a search.
 */
const CALL_MS = 30_000;
/** Size limit of a recording, which is loaded into memory for verification. */
const MAX_RECORDING_BYTES = 1_073_741_824;

export class RecordingsClient {
  readonly #root: GrpcChannel;
  readonly #flags: ConnectionFlags;
  #trust: Promise<DeploymentTrust> | undefined;

  private constructor(root: GrpcChannel, flags: ConnectionFlags) {
    this.#root = root;
    this.#flags = flags;
  }

  /** Rejects with a CommandError. */
  static connect<T>(flags: ConnectionFlags, run: (client: RecordingsClient) => Promise<T>): Promise<T> {
    return withRootProxy(loadClientConfig(flags), (root) => run(new RecordingsClient(root, flags)));
  }

  /** The root proxies also search each page for `text`, unless it is empty. */
  async *pages(selection: Partial<wire.RecordingFilter>, text = ''): AsyncGenerator<RecordingPage> {
    const filter = { id: '', user: '', node: '', leaf: '', sinceMs: 0, untilMs: 0, pageToken: '', ...selection };
    for (;;) {
      const { files, ...page } = await this.#root.unary(RecordingService.listRecordingFiles, { filter, text }, CALL_MS);
      yield { ...page, recordings: groupRecordingFiles(files) };
      if (page.nextPageToken === '') return;
      if (filter.pageToken !== '' && page.nextPageToken >= filter.pageToken)
        throw new CommandError(
          STATUS.protocol,
          'the root proxy repeated a page of recordings; try another root proxy with --root',
        );
      filter.pageToken = page.nextPageToken;
    }
  }

  async open(listed: ListedRecording, page: RecordingPage, keys: RecordingKeys): Promise<OpenedRecording> {
    if (listed.bytes > MAX_RECORDING_BYTES)
      throw new CommandError(
        STATUS.failed,
        "the recording is larger than 1 GiB; read its files in the root proxies' recordings.dir",
      );
    const read = (file: ListedRecording['files'][number]): Promise<Buffer | string> =>
      readWholeFile(file, async (proxy, offset) => {
        const request = { id: file.id, proxy, offset };
        return (await this.#root.unary(RecordingService.readRecordingFile, request, CALL_MS)).data;
      });
    const fetchTrust = async (): Promise<DeploymentTrust> => {
      const known = await (this.#trust ??= this.#fetchTrust());
      return { ...known, trust: `${known.trust}\n${keys.extraTrust}` };
    };
    return openRecording(listed, { ...page, read, fetchTrust }, keys.identities);
  }

  /**
   * Fetches the root CAs from a registry. The root proxy only relays this connection, so it cannot alter the CAs. If
   * the root proxy blocks the connection, the verdict reports that the CAs could not be checked.
   */
  async #fetchTrust(): Promise<DeploymentTrust> {
    const { domain, identityDir } = loadClientConfig(this.#flags);
    try {
      const { roots, distrustedRoots, rootProxies } = await withRegistry(
        { ...this.#flags, prefersLogin: true },
        ({ channel, deadlineMs }) => channel.unary(UserService.getRecordingTrust, {}, deadlineMs),
      );
      return { domain, trust: roots, distrusted: distrustedRoots, rootProxies };
    } catch (error) {
      // UNIMPLEMENTED is not a failure: a registry that uses an external CA stores no root certificates.
      const hasNone = error instanceof Error && isUnimplemented(error.cause);
      const trust = readFileSync(identityFiles(identityDir).ca, 'utf8');
      return { domain, trust, rootProxies: [], ...(!hasNone && { problem: errorMessage(error) }) };
    }
  }
}
