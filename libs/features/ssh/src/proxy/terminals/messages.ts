/**
 * The WebSocket protocol of a web terminal. Text messages are the JSON control messages below. Binary messages are terminal
 * input and output.
 */
import type { Explanation } from '@xylem/base';

export type TerminalClientMessage =
  /** The first message, for a new or existing session. An empty `login` selects the account from the policy. */
  | { readonly kind: 'start'; readonly login: string; readonly columns: number; readonly rows: number }
  /** A response to the `login` message. */
  | { readonly kind: 'password'; readonly password: string }
  | { readonly kind: 'key'; readonly key: string; readonly passphrase: string }
  /** A response to the `challenge` message, with one answer for each prompt. */
  | { readonly kind: 'answers'; readonly answers: readonly string[] }
  | { readonly kind: 'size'; readonly columns: number; readonly rows: number }
  /** The user closed the terminal, which terminates its shell. */
  | { readonly kind: 'end' }
  /** Starts or stops sharing the session with viewers. */
  | { readonly kind: 'share'; readonly isShared: boolean }
  /** Acknowledges rendered output, for flow control. */
  | { readonly kind: 'drawn'; readonly bytes: number };

export type TerminalServerMessage =
  /** The node requires a password or key. `problem` explains why the previous attempt failed, if there was one. */
  | {
      readonly kind: 'login';
      readonly login: string;
      readonly problem: string;
      /** The banners and messages that the node has sent during the login. */
      readonly banner?: string;
      /** Set if the node has accepted an earlier step, so the response must be sent on the same connection. */
      readonly isContinued?: boolean;
    }
  /** The node sent keyboard-interactive prompts, for example for a one-time code. */
  | { readonly kind: 'challenge'; readonly challenge: NodeChallenge; readonly banner: string }
  /** The session is open. The root proxy keeps it running while no browser is attached. */
  | ({ readonly kind: 'open' } & ShellSummary)
  /** Round-trip latency of each hop. */
  | { readonly kind: 'delay'; readonly legs: readonly HopLatency[] }
  /** Sent to the session's owner. `code` is part of the sharing link and is empty while sharing is off. */
  | { readonly kind: 'shared'; readonly code: string; readonly watchers: readonly string[] }
  /** The user's temporary access ends soon, at `end.untilMs`. Without `end`, the access has been extended. */
  | { readonly kind: 'expiring'; readonly end?: { readonly untilMs: number; readonly request: string | undefined } }
  /** Sent to viewers. If `isAnew` is set, the full screen content follows. */
  | ({ readonly kind: 'watching'; readonly isAnew: boolean } & WatchedShell)
  /**
   * The shell exited or its connection closed. `detail`, or `explanation` in its place, is shown to the user. `code`
   * is set if the user must verify a second factor and try again.
   */
  | {
      readonly kind: 'ended';
      readonly detail: string;
      readonly explanation?: Explanation;
      readonly code?: 'mfa-required';
    }
  /** The same user attached to the session in another window. */
  | { readonly kind: 'moved' };

/** One round of a node's login prompts (RFC 4256, 3.2). */
export interface NodeChallenge {
  readonly name: string;
  readonly instruction: string;
  readonly prompts: readonly { readonly text: string; readonly isEchoed: boolean }[];
  /** Why the previous attempt failed, if there was one. */
  readonly problem?: string;
}

/** One hop, measured from the previous hop or from the browser. */
export interface HopLatency {
  readonly to: string;
  /** Round-trip time. */
  readonly ms: number;
}

/** A terminal session that a root proxy holds. */
export interface ShellSummary {
  readonly proxy: string;
  readonly id: string;
  readonly login: string;
  /** The accounts that the policy granted when the session opened. */
  readonly logins?: readonly string[];
  /** Address of the SSH server, such as `web.berlin:22`. */
  readonly address: string;
  readonly isRecorded: boolean;
  readonly ageMs: number;
}

/** A terminal session that its owner shares. */
export interface WatchedShell {
  readonly user: string;
  readonly login: string;
  readonly address: string;
  readonly columns: number;
  readonly rows: number;
}
