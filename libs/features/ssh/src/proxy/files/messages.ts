/** JSON messages of the file browser API. */
import type { NodeChallenge } from '../terminals/messages.ts';

export interface RemoteEntry {
  readonly name: string;
  /** For a symbolic link, the kind of its target. */
  readonly kind: 'folder' | 'file' | 'other';
  readonly isLink: boolean;
  readonly bytes: number;
  /** Milliseconds since 1970. */
  readonly modifiedMs: number;
}

export interface Listing {
  /** Absolute path. */
  readonly path: string;
  readonly entries: readonly RemoteEntry[];
  /** True if the listing was truncated. */
  readonly isCut: boolean;
}

export type FilesLogin =
  /** `logins` lists the accounts that the policy grants. */
  | { readonly kind: 'open'; readonly login: string; readonly logins?: readonly string[] }
  /** The node rejected the certificate and requires a password or key. */
  | { readonly kind: 'login'; readonly login: string; readonly problem: string; readonly banner?: string }
  /** The node sent keyboard-interactive prompts. The next login request must include the `answers`. */
  | { readonly kind: 'challenge'; readonly challenge: NodeChallenge; readonly banner: string };

/** The state of a chunked, resumable upload. */
export interface UploadState {
  /** Bytes that the node has received. */
  readonly bytes: number;
  /** True once the file is complete and has its final name. */
  readonly isDone: boolean;
}

/** Limits of a batch: a request that uploads folders and whole files. The bytes include its first line. */
export const MAX_BATCH_BYTES = 4_194_304;
export const MAX_BATCH_ENTRIES = 250;

/** The first line of a batch. The contents of the files follow in the same order, with nothing between them. */
export interface BatchIndex {
  /** Each name is relative to the request's path. A folder's name ends in `/`, and precedes the names in it. */
  readonly entries: readonly { readonly name: string; readonly bytes: number; readonly id: string }[];
  /** Set unless the user has agreed to replace existing files. */
  readonly isNew: boolean;
  /**
   * With `repeat` and `stop`, an earlier request for these entries may have been carried out, wholly or in part. `stop`
   * only removes their partial files, and no contents follow.
   */
  readonly step: 'start' | 'repeat' | 'stop';
}

/** The outcome of each entry of a batch: null, or the status and message of its failure. */
export interface BatchOutcome {
  readonly failures: readonly ({ readonly status: number; readonly message: string } | null)[];
}
