/** The kinds of audit event. */
export type AuditKind =
  /** An administrator created a join token. */
  | 'token.added'
  /** An administrator removed a join token. */
  | 'token.removed'
  /** A device presented a fleet token and is waiting for approval. */
  | 'device.requested'
  /** An administrator approved a device. */
  | 'device.approved'
  /** An administrator denied a device. */
  | 'device.denied'
  | 'machine.changed'
  /** An agent or root proxy joined and received its first certificate. */
  | 'identity.joined'
  /** The registry rejected a join or renewal request. */
  | 'identity.refused'
  /** An agent or root proxy renewed its certificate. */
  | 'identity.renewed'
  /** Two machines hold keys for the same identity. */
  | 'identity.rivals'
  /** Only in stored files: an earlier name of `identity.rivals`. */
  | 'identity.locked'
  /** An administrator revoked an identity. */
  | 'identity.revoked'
  /** A root proxy or agent terminated the open connections of a revoked identity. */
  | 'identity.cut'
  /** An administrator created or replaced a workload rule. */
  | 'workload-rule.put'
  | 'workload-rule.removed'
  /** An administrator created an API key for a service account. */
  | 'api-key.added'
  | 'api-key.revoked'
  /** A user was created or updated. */
  | 'user.put'
  /** An agent created a Unix account on its node. */
  | 'account.created'
  | 'account.locked'
  | 'account.unlocked'
  | 'account.kept'
  | 'user.invited'
  | 'user.reset'
  | 'user.invitation'
  | 'user.credentials'
  /** A user's passkeys changed. */
  | 'user.passkeys'
  /** A user published a service or stopped publishing one. */
  | 'user.published'
  | 'share.started'
  | 'share.ended'
  /** An administrator removed a user. */
  | 'user.removed'
  /** An identity provider confirmed a user and reported their groups. A second factor may still follow. */
  | 'user.signed-on'
  /** A user logged in. */
  | 'user.login'
  /** A login on a machine without a browser was approved or denied in the web UI. */
  | 'user.device-login'
  | 'user.delegated'
  /** A login passed its first factor and was asked for a second one. */
  | 'user.mfa-challenged'
  /** A user presented a second factor, which was accepted or refused. */
  | 'user.mfa'
  /** An administrator removed a user's second factors. */
  | 'user.mfa-reset'
  | 'user.deactivated'
  | 'user.reactivated'
  | 'user.groups-withdrawn'
  | 'scim.user'
  | 'scim.group'
  | 'scim.refused'
  | 'scim-token.added'
  | 'scim-token.removed'
  /** A user's login was ended. */
  | 'user.logout'
  /** The registry rejected a login attempt. */
  | 'user.login-refused'
  /** The registry issued an SSH certificate to a user. */
  | 'user.ssh'
  /** The policy, the SSH gateway or the node rejected an SSH login. */
  | 'user.ssh-refused'
  /** The SSH gateway allowed or denied a forward through a node's SSH server. */
  | 'user.ssh-forward'
  /** A user requested temporary access. */
  | 'access.requested'
  /** An approver granted an access request. */
  | 'access.approved'
  /** An approver or administrator denied an access request. */
  | 'access.denied'
  /** An access request was withdrawn, or its access was ended early. */
  | 'access.revoked'
  /** Approved access ended, or a request lapsed without a decision. */
  | 'access.expired'
  /** The registry rejected an access request or a decision on one. */
  | 'access.refused'
  /** An administrator stored a new version of the policy. */
  | 'policy.set'
  /** `xylem apply` was accepted. Each of its changes has an event of its own. */
  | 'resources.applied'
  /** An administrator changed the labels of a leaf cluster or node. */
  | 'labels.changed'
  /** The registry signed an order for an agent to install a release file. */
  | 'upgrade.signed'
  /** The certificate that an HTTPS app presented on first use was stored as trusted. */
  | 'app.pinned'
  /** An administrator created or changed an app's OpenID client. */
  | 'openid-client.put'
  /** An app's OpenID client was removed, by itself or with the app. */
  | 'openid-client.removed'
  /** A user was signed in to an app with OpenID Connect, or the policy refused that. */
  | 'openid.authorized'
  /** An administrator set whether browsers get HTTP/2, for one host or for the deployment (`*`). */
  | 'http2.set'
  /** An administrator announced a public address of the deployment, or recorded a former address (`isEarlier`). */
  | 'address.added'
  /** An administrator stopped announcing a public address. */
  | 'address.removed'
  /** An administrator added a receiver of notifications. */
  | 'receiver.added'
  /** An administrator removed a receiver of notifications. */
  | 'receiver.removed'
  /** An administrator declared a registry gone for good. */
  | 'registry.removed'
  /** A root CA rotation moved to another phase. */
  | 'authority.rotated'
  /** The key of a root CA was declared compromised. */
  | 'authority.distrusted'
  /** A backup was downloaded or written on schedule. */
  | 'backup.created'
  /** The store was restored from a backup. */
  | 'backup.restored'
  /** A root proxy recorded an agent's claim for a leaf cluster. */
  | 'claim.granted'
  /** A root proxy released an agent's claim for a leaf cluster. */
  | 'claim.released'
  /** A root proxy or an agent started to record a session. */
  | 'recording.started'
  /** A user played or downloaded a session recording. */
  | 'recording.opened'
  /** A root proxy deleted a session recording to make room for newer ones. */
  | 'recording.removed'
  /** A user uploaded a file or directory through the web UI. */
  | 'file.uploaded'
  /** A user downloaded a file or directory through the web UI. */
  | 'file.downloaded'
  /** A user deleted a file, or a directory with its contents, through the web UI. */
  | 'file.deleted'
  /** A user renamed a file or directory through the web UI. */
  | 'file.renamed'
  /** A user created a directory through the web UI. */
  | 'directory.created'
  /** A dial was authorized; the outcome `failed` means that it did not connect. */
  | 'dial.allowed'
  /** An agent forwarded or refused a user's request to the Kubernetes API server. */
  | 'kubernetes.request'
  /** An agent admitted or refused a user's login to a database. */
  | 'database.login'
  /** A database session that an agent had admitted ended with an error. */
  | 'database.session-ended'
  | 'database.account-created'
  | 'database.account-disabled'
  /** A dial was denied. */
  | 'dial.denied'
  /** The connection of an authorized dial closed. */
  | 'dial.closed'
  /** A caller used a method that its certificate's role does not permit. */
  | 'request.denied'
  /** An agent rejected a dial from a root proxy because the dial carried no valid proof of a user's request. */
  | 'dial.unproven'
  /** Only in stored files: an earlier name of `dial.unproven`. */
  | 'grant.refused'
  /** An agent rejected a member list that no registry had signed. */
  | 'gossip.refused'
  /** A client of a published host presented a wrong or expired key. */
  | 'published.refused'
  /** Events of an agent did not reach the audit log of a root proxy. */
  | 'agent.events-lost'
  /** The hash chain resumed after lines without a hash. */
  | 'log.chained'
  /** One part of the next event's `change`. A `change` is split if it is too long for one line. */
  | 'log.continued'
  /** Audit entries were dropped, for example while the file was unwritable. */
  | 'log.dropped'
  /** A rotated file was deleted because the retention limit was exceeded. */
  | 'log.removed'
  /** The log resumed after a write failure, or after a crash left a partial line. */
  | 'log.recovered'
  /** Events of visitors were counted instead of logged one by one. */
  | 'log.summarized';

/** What a change did, for people. A restore reads none of it. The log cuts a list that is too long, and says so. */
export interface ChangeSummary {
  /** One sentence for each effect, in the words of the review, such as `user:carol gains web.berlin port 22`. */
  readonly summary?: readonly string[] | undefined;
  /** The changed lines of the policy, as auditors see it. Each starts with `+`, `-` or a space. */
  readonly diff?: readonly string[] | undefined;
  /** The users to whom the change was done, each as `user/NAME`. */
  readonly affected?: readonly string[] | undefined;
}

/** Stands in `affected` for users who are too many to list, or not all known. The filter for any user finds it. */
export const ANY_USER = 'user/*';

/** An audit event. Fields never contain secrets; tokens are identified by fingerprint. */
export interface AuditEntry extends ChangeSummary {
  readonly kind: AuditKind;
  /** Who acted: a certificate identity, `anonymous`, or the address of an unauthenticated client. */
  readonly actor: string;
  /** The object of the action: an identity, a target such as `web.berlin:80`, or a token fingerprint. */
  readonly subject: string;
  readonly outcome: 'done' | 'allowed' | 'denied' | 'failed';
  /** Additional context, specific to the kind. The log shortens long text. */
  readonly details?: Readonly<Record<string, string | number | boolean>>;
  /** The data that a restore needs to replay the change. It is written as JSON and never truncated. */
  readonly change?: object | undefined;
  /** Set if the entry is logged before its change is stored. */
  readonly isAhead?: boolean | undefined;
  /**
   * The highest store revision that the registry has seen, plus one if `isAhead`. A change reads its records before it
   * is logged, so this orders the changes of all registries, and it exceeds the revision of a backup that lacks them.
   */
  readonly revision?: number | undefined;
  /** Set if the client was not signed in although the actor is an identity, such as the publisher of a port. */
  readonly isVisitor?: boolean | undefined;
}

export interface AuditLog {
  /**
   * Queues an entry without blocking or throwing. If writing fails, the entry stays in a bounded buffer and an alarm is
   * raised.
   */
  record(entry: AuditEntry): void;
  /**
   * Resolves once the entry is on disk. If it rejects with an AuditError, the entry will never be written. Use it for
   * actions that must not happen unaudited, such as joins and administration.
   */
  commit(entry: AuditEntry): Promise<void>;
  /** False while lines cannot be written. */
  readonly healthy: boolean;
  /** One line with its remedy, if the disk is getting full or visitors have used their share of the log. */
  readonly warning?: string | undefined;
  /** Makes one attempt to flush queued entries, then closes the log. */
  close(): Promise<void>;
}

/** An audit file cannot be written or read. The message names the file and the remedy. */
export class AuditError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'AuditError';
  }
}
