/** What happened. Closed list: docs/OPERATIONS.md explains each. */
export type AuditKind =
  | 'token.added'
  | 'token.removed'
  | 'identity.joined'
  | 'identity.refused'
  | 'identity.renewed'
  /** Two machines hold keys of one identity. */
  | 'identity.rivals'
  /** Format 1 name of `identity.rivals`. */
  | 'identity.locked'
  | 'identity.revoked'
  /** A root proxy ended what a revoked identity had open there. */
  | 'identity.cut'
  | 'user.put'
  | 'user.passkeys'
  | 'user.published'
  | 'user.removed'
  | 'user.login'
  | 'user.logout'
  | 'user.login-refused'
  /** A user got a certificate for an SSH server. */
  | 'user.ssh'
  /** The policy, the SSH gateway or the node refused an SSH login. */
  | 'user.ssh-refused'
  | 'policy.set'
  | 'authority.rotated'
  | 'backup.created'
  | 'backup.restored'
  | 'claim.granted'
  | 'claim.released'
  | 'recording.opened'
  | 'recording.removed'
  | 'file.uploaded'
  | 'file.downloaded'
  | 'dial.allowed'
  | 'dial.denied'
  | 'dial.closed'
  | 'request.denied'
  /** A root proxy asked an agent for a dial that no user is shown to want. */
  | 'dial.unproven'
  /** Format 1 name of `dial.unproven`. */
  | 'grant.refused'
  | 'gossip.refused'
  /** Made by the log itself: lines that could not be kept, and the first one that could be again. */
  | 'log.chained'
  | 'log.dropped'
  | 'log.recovered';

/** One line. No field ever holds a secret: tokens appear by fingerprint only. */
export interface AuditEntry {
  readonly kind: AuditKind;
  /** Who: an identity as in certificates, `anonymous`, or an address when nobody is known. */
  readonly actor: string;
  /** What it was done to: an identity, a target such as `web.berlin:80`, a token's fingerprint. */
  readonly subject: string;
  readonly outcome: 'done' | 'allowed' | 'denied' | 'failed';
  /** More, in short texts and numbers. */
  readonly details?: Readonly<Record<string, string | number | boolean>>;
}

/** Where audit lines go. */
export interface AuditLog {
  /** Never throws and never waits: a line that cannot be written now is kept in a bounded ring, and an alarm is raised. */
  record(entry: AuditEntry): void;
  /**
   * Resolves when the line is on disk; rejects with an AuditError when it cannot be, and then it never will be. For what
   * must not happen unrecorded: joins and administration.
   */
  commit(entry: AuditEntry): Promise<void>;
  /** False while lines cannot be written. */
  readonly healthy: boolean;
  /** Writes what is queued, if it can be written at once, and closes. */
  close(): Promise<void>;
}

/** An audit file cannot be written or read. The message names the file and the remedy. */
export class AuditError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'AuditError';
  }
}
