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
