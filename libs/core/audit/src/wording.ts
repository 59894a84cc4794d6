import type { ChangeSummary } from './types.ts';

/** A line of an audit file. */
export interface AuditLine extends ChangeSummary {
  readonly time: string;
  readonly service: string;
  readonly instance: string;
  readonly kind: string;
  readonly actor: string;
  readonly subject: string;
  readonly outcome: string;
  readonly details: Readonly<Record<string, string | number | boolean>>;
  readonly revision?: number | undefined;
  /** The `change` of the entry. If it is long, `changeParts` counts the preceding lines that have a `changePart`. */
  readonly change?: unknown;
  readonly changeParts?: number;
  readonly changePart?: string;
}

/** The verb phrase that goes between the actor and the subject, for each outcome. */
type Wording = Readonly<Partial<Record<string, string>>>;

const WORDING: Readonly<Partial<Record<string, Wording>>> = {
  'token.added': { done: 'created join token', failed: 'failed to create join token' },
  'token.removed': { done: 'removed join token', failed: 'failed to remove join token' },
  'device.requested': { done: 'asked for approval to join as device' },
  'device.approved': { done: 'approved device', failed: 'failed to approve device' },
  'device.denied': { done: 'denied device', failed: 'failed to deny device' },
  'machine.changed': { done: 'changed machine', failed: 'failed to change machine' },
  'identity.joined': { done: 'joined as' },
  'identity.refused': { denied: 'was not allowed to join with token' },
  'identity.renewed': { done: 'renewed its certificate' },
  'identity.rivals': { denied: 'tried to renew with an old key; two machines may hold this identity' },
  'identity.locked': { denied: 'was reported as a duplicate identity', done: 'was locked as a duplicate identity' },
  'identity.revoked': { done: 'revoked', failed: 'failed to revoke' },
  'identity.cut': { done: 'closed its connections with revoked' },
  'user.put': { done: 'added or changed user', failed: 'failed to add or change user' },
  'account.created': { done: 'got the new Unix account', failed: 'could not get the Unix account' },
  'account.locked': { done: 'locked the Unix account', failed: 'failed to lock the Unix account' },
  'account.unlocked': { done: 'unlocked the Unix account', failed: 'failed to unlock the Unix account' },
  'account.kept': { done: 'kept the shared Unix account', failed: 'failed to mark the shared Unix account' },
  'database.account-created': { done: 'got the new database account' },
  'database.account-disabled': { done: 'disabled the database account' },
  'database.login': {
    done: 'was admitted to the database',
    denied: 'was refused a login to the database',
    failed: 'could not log in to the database',
  },
  'database.session-ended': { denied: 'was disconnected from the database', failed: 'lost a session on the database' },
  'kubernetes.request': {
    done: 'sent a Kubernetes request to',
    denied: 'was denied a Kubernetes request to',
    failed: 'sent an unsuccessful Kubernetes request to',
  },
  'user.invited': { done: 'invited', failed: 'failed to invite' },
  'user.reset': { done: 'reset the credentials of', failed: 'failed to reset the credentials of' },
  'user.invitation': {
    done: 'used the invitation or reset link for',
    failed: 'failed to use the invitation or reset link for',
    denied: 'presented an invalid or expired link for',
  },
  'user.credentials': { done: 'changed the credentials of', failed: 'failed to change the credentials of' },
  'user.mfa': { done: 'presented a second factor', denied: 'failed to present a second factor' },
  'user.mfa-challenged': { done: 'was asked for a second factor' },
  'user.mfa-reset': { done: 'reset the second factors of', failed: 'failed to reset the second factors of' },
  'user.deactivated': { done: 'deactivated', failed: 'failed to deactivate' },
  'user.reactivated': { done: 'reactivated', failed: 'failed to reactivate' },
  'user.groups-withdrawn': { done: 'withdrew groups from', failed: 'failed to withdraw groups from' },
  'scim.user': { done: 'synchronized the SCIM user', failed: 'failed to synchronize the SCIM user' },
  'scim.group': { done: 'synchronized the SCIM group', failed: 'failed to synchronize the SCIM group' },
  'scim.refused': { denied: 'presented an invalid token for' },
  'scim-token.added': { done: 'created the SCIM token', failed: 'failed to create the SCIM token' },
  'scim-token.removed': { done: 'removed the SCIM token', failed: 'failed to remove the SCIM token' },
  'user.passkeys': { done: 'changed the passkeys of', failed: 'failed to change the passkeys of' },
  'published.refused': { denied: 'presented an invalid key to' },
  'user.published': { done: 'changed what is published:', failed: 'failed to change what is published:' },
  'share.started': { done: 'started sharing', failed: 'failed to share' },
  'share.ended': { done: 'ended the share', failed: 'failed to end the share' },
  'user.removed': { done: 'removed user', failed: 'failed to remove user' },
  'user.signed-on': { done: 'was confirmed by single sign-on', failed: 'could not be stored after single sign-on' },
  'user.login': { done: 'signed in' },
  'user.delegated': { done: 'created the delegated login', failed: 'failed to create the delegated login' },
  'user.device-login': {
    done: 'approved a login on',
    failed: 'failed to approve a login on',
    denied: 'denied a login on',
  },
  'workload-rule.put': { done: 'added or changed workload rule', failed: 'failed to add or change workload rule' },
  'workload-rule.removed': { done: 'removed workload rule', failed: 'failed to remove workload rule' },
  'api-key.added': { done: 'created an API key for', failed: 'failed to create an API key for' },
  'api-key.revoked': { done: 'revoked an API key of', failed: 'failed to revoke an API key of' },
  'user.logout': { done: 'signed out', failed: 'failed to sign out' },
  'user.login-refused': { denied: 'could not sign in' },
  'user.ssh': { done: 'got an SSH certificate for' },
  'user.ssh-refused': { denied: 'was refused an SSH login to' },
  'user.ssh-forward': { done: 'requested an SSH forward on', denied: 'was denied an SSH forward on' },
  'access.requested': { done: 'requested temporary access to', failed: 'failed to request temporary access to' },
  'access.approved': { done: 'approved temporary access to', failed: 'failed to approve temporary access to' },
  'access.denied': { done: 'denied temporary access to', failed: 'failed to deny temporary access to' },
  'access.revoked': { done: 'revoked temporary access to', failed: 'failed to revoke temporary access to' },
  'access.expired': { done: 'reached the end of temporary access to' },
  'access.refused': { denied: 'was not allowed to request or decide on access to' },
  'address.added': { done: 'added the address', failed: 'failed to add the address' },
  'address.removed': { done: 'removed the address', failed: 'failed to remove the address' },
  'receiver.added': { done: 'added the notification receiver', failed: 'failed to add the notification receiver' },
  'receiver.removed': {
    done: 'removed the notification receiver',
    failed: 'failed to remove the notification receiver',
  },
  'registry.removed': { done: 'removed the registry', failed: 'failed to remove the registry' },
  'http2.set': { done: 'changed the HTTP/2 setting of', failed: 'failed to change the HTTP/2 setting of' },
  'openid-client.put': { done: 'configured OpenID sign-in for', failed: 'failed to configure OpenID sign-in for' },
  'openid-client.removed': { done: 'turned off OpenID sign-in for', failed: 'failed to turn off OpenID sign-in for' },
  'openid.authorized': { done: 'signed in with OpenID to', denied: 'was refused an OpenID sign-in to' },
  'app.pinned': { done: 'trusted the first certificate of', failed: 'failed to store the certificate of' },
  'resources.applied': { done: 'applied the files of', failed: 'failed to apply the files of' },
  'policy.set': { done: 'set the', failed: 'failed to set the' },
  'labels.changed': { done: 'changed the labels of', failed: 'failed to change the labels of' },
  'upgrade.signed': { done: 'ordered an upgrade of' },
  'authority.distrusted': { done: 'distrusted the root CA', failed: 'failed to distrust the root CA' },
  'authority.rotated': { done: 'moved the CA rotation from', failed: 'failed to move the CA rotation from' },
  'backup.created': { done: 'created a backup at', failed: 'failed to create a backup at' },
  'backup.restored': { done: 'restored the backup' },
  'claim.granted': { done: 'started serving root proxy' },
  'claim.released': { done: 'released its claim at root proxy' },
  'dial.allowed': { done: 'connected to', failed: 'could not connect to' },
  'dial.denied': { denied: 'was denied access to' },
  'dial.closed': { done: 'disconnected from', failed: 'lost the connection to' },
  'recording.started': { done: 'started a recorded session on' },
  'recording.opened': { done: 'opened recording' },
  'recording.removed': { done: 'freed space by removing recording' },
  // Uploads and downloads are recorded before the first byte is transferred.
  'file.uploaded': { done: 'started uploading' },
  'file.downloaded': { done: 'started downloading' },
  'file.deleted': { done: 'deleted', failed: 'failed to delete' },
  'file.renamed': { done: 'renamed', failed: 'failed to rename' },
  'directory.created': { done: 'created directory', failed: 'failed to create directory' },
  'request.denied': { denied: 'was denied a request to' },
  'dial.unproven': { denied: "requested, without a user's valid signature, a connection to" },
  'grant.refused': { denied: "requested, without a user's valid signature, a connection to" },
  'gossip.refused': { denied: 'sent an unverifiable list of root proxies' },
  'agent.events-lost': { failed: 'could not report all audit events of site' },
  'log.chained': { done: 'started the hash chain of' },
  'log.dropped': { failed: 'dropped audit lines of' },
  'log.removed': { done: 'removed the old audit file' },
  'log.recovered': { done: 'resumed writing' },
  'log.summarized': { done: 'logged visitors only as totals in' },
};

/** The text that a description can add to the fields of its line: `WORDING` and the phrases in this file. */
const VOCABULARY = [
  ...Object.values(WORDING).flatMap((wording) => Object.values(wording ?? {})),
  'failed to revoke, revoked the delegated login of; was refused a certificate renewal; resumed the connection to',
  'got no decision on the request for; disabled enabled; visitor published by; delegate key log.unreadable undefined',
  'request which extends; joined left new password; version; from none to; added key only; since; recording; roles; user is',
  'unknown number lost; processes ended; reported by, happened at; repeated once times',
]
  .join(' ')
  .toLowerCase();

const LATE_MS = 60_000;

/** Kinds whose wording is a complete sentence without the subject. */
const WITHOUT_SUBJECT: ReadonlySet<string> = new Set([
  'identity.renewed',
  'identity.rivals',
  'identity.locked',
  'user.signed-on',
  'user.login',
  'user.logout',
  'user.login-refused',
  'user.mfa',
  'user.mfa-challenged',
  'gossip.refused',
]);

interface Actor {
  readonly user: string;
  readonly delegate?: string | undefined;
  readonly publishedKey?: string | undefined;
  /** The access path, such as `published-port`. */
  readonly path?: string | undefined;
}

/** Formats a user's name with any delegated login, such as `alice (delegate script)`. A visitor is not the publisher. */
export function describeActor({ user, delegate, publishedKey, path }: Actor): string {
  if (delegate) return `${user} (delegate ${delegate})`;
  if (publishedKey)
    return user === 'anonymous' ? `${user} (key ${publishedKey})` : `visitor (key ${publishedKey} of ${user})`;
  return path?.startsWith('published-') === true && user !== 'anonymous' ? `visitor (published by ${user})` : user;
}

/**
 * Describes an event as a sentence, such as `alice connected to web.berlin:80`. If there is no wording for the event's
 * kind and outcome, their raw names are shown.
 *
 * @param options.namesEffect Whether to say `disabled` or `added` instead of `added or changed user`.
 */
export function describeAuditEvent(
  line: AuditLine,
  { namesEffect = true } = {},
): readonly [actor: string, action: string, subject: string] {
  const { kind, outcome, instance } = line;
  const { delegate, delegation, publishedKey, path, effect } = line.details;
  const user = shortened(line.actor);
  // In this event the delegated login is the subject, not the actor.
  if (kind === 'user.logout' && delegation !== undefined)
    return [
      user,
      `${outcome === 'done' ? 'revoked' : 'failed to revoke'} the delegated login`,
      `${delegate} of ${shortened(line.subject)}`,
    ];
  // Do not name the delegate as the actor when an account is disabled: the agent did that, and the delegate only used
  // the account.
  const actingDelegate = kind === 'database.account-disabled' ? undefined : delegate?.toString();
  const actor = describeActor({
    user,
    delegate: actingDelegate,
    publishedKey: publishedKey?.toString(),
    path: path?.toString(),
  });
  if (namesEffect && kind === 'user.put' && outcome === 'done' && effect !== undefined)
    return [actor, String(effect), shortened(line.subject)];
  if (kind === 'identity.refused' && line.subject === line.actor)
    return [actor, 'was refused a certificate renewal', ''];
  if (kind === 'access.expired' && line.details['wasApproved'] === false)
    return [actor, 'got no decision on the request for', line.subject];
  // The name of a share's site tells a reader nothing.
  const named = (kind.startsWith('dial.') ? line.details['share']?.toString() : undefined) ?? line.subject;
  if (kind === 'dial.allowed' && outcome === 'done' && line.details['resumed'] === true)
    return [actor, 'resumed the connection to', named];
  const action = WORDING[kind]?.[outcome];
  if (action === undefined) return [actor, `${kind} (${outcome})`, shortened(line.subject)];
  const requester = kind.startsWith('access.') ? (line.details['requester'] ?? actor) : actor;
  if (requester !== actor) return [actor, action, `${line.subject} for ${requester}`];
  // For a claim, show the root proxy as the subject, because the actor already includes the site.
  const subject = kind.startsWith('claim.') ? instance : shortened(named);
  return [actor, action, WITHOUT_SUBJECT.has(kind) ? '' : subject];
}

/** Whether the description of an event can contain a word that its line does not. */
export function isInWording(word: string): boolean {
  return VOCABULARY.includes(word.toLowerCase());
}

/** Returns all that a list shows of an event, such as `alice set the policy (version 2; user:bob gains web.berlin)`. */
export function formatAuditSentence(line: AuditLine): string {
  const detail = describeAuditDetail(line);
  return `${describeAuditEvent(line).join(' ').trim()}${detail === '' ? '' : ` (${detail})`}`;
}

/**
 * Returns what is shown beside an event's description.
 *
 * @param maxSentences How many sentences of its summary to include.
 */
export function describeAuditDetail(line: AuditLine, maxSentences = Infinity): string {
  const summary = listAuditSummary(line);
  const { repeats, from } = line.details;
  const parts = [
    describeCircumstances(line),
    ...summary.slice(0, maxSentences),
    summary.length > maxSentences && 'and more',
    repeats !== undefined && `repeated ${repeats === 1 ? 'once' : `${repeats} times`} since ${from}`,
    describeReporter(line),
  ];
  return parts.filter(Boolean).join('; ');
}

/** A change that failed did nothing. */
export function listAuditSummary({ outcome, summary = [] }: AuditLine): readonly string[] {
  return outcome === 'done' ? summary : [];
}

/** Returns the cause of a denial or failure, the ID and reason of an access request, or otherwise the client address. */
function describeCircumstances({ kind, outcome, details, summary }: AuditLine): string {
  if (kind.startsWith('access.') && outcome === 'done') return describeRequestStep(details);
  if (kind === 'user.put' && outcome === 'done') return describeUserEdit(details, summary === undefined);
  if (kind === 'user.credentials' && outcome === 'done') return String(details['action'] ?? '');
  if (kind === 'policy.set' && outcome === 'done') return `version ${details['version']}`;
  if (kind === 'labels.changed') return `from ${details['before'] || 'none'} to ${details['after'] || 'none'}`;
  if (kind === 'user.published' && outcome === 'done')
    return [
      ...['added', 'revoked'].flatMap((verb) =>
        details[`${verb}Keys`] ? `${verb} key ${details[`${verb}Keys`]}` : [],
      ),
      ...['sources', 'keySources'].flatMap((name) => (details[name] ? `only from ${details[name]}` : [])),
      ...(details['until'] ? [`until ${details['until']}`] : []),
    ].join(', ');
  if (kind === 'log.summarized') return `${details['events']} since ${details['from']}: ${details['cause']}`;
  if (kind === 'share.ended') return String(details['cause'] ?? '');
  if (kind === 'share.started')
    return [`port ${details['port']}`, details['audience'], details['key'] && 'key', details['public'] && 'public']
      .filter(Boolean)
      .join(', ');
  if (kind === 'user.delegated') return String(details['scope']);
  if (kind === 'recording.started') return `recording ${details['recording']}`;
  if (kind === 'kubernetes.request')
    return [details['method'], details['path'], details['cause'] ?? details['status']].join(' ');
  if (kind === 'database.account-disabled') return String(details['reason']).replace('-', ' ');
  if (kind.startsWith('database.') && outcome === 'done') return `roles: ${details['roles']}`;
  if (kind === 'agent.events-lost') return `${details['events'] ?? 'unknown number'} lost: ${details['cause']}`;
  if (kind.startsWith('account.') && outcome === 'done' && details['user'] !== undefined)
    return describeAccountChange(details);
  const isBad = outcome === 'denied' || outcome === 'failed';
  const names = isBad ? ['cause', 'detail', 'code', 'outcome', 'reason'] : ['source', 'address'];
  return names.map((name) => String(details[name] ?? '')).find((hint) => hint !== '') ?? '';
}

/**
 * Describes an access request event. Includes the request ID, because the events of a request and of its extensions are
 * otherwise identical.
 */
function describeRequestStep({ request, extends: extended, comment, reason }: AuditLine['details']): string {
  const extension = extended === undefined ? '' : `, which extends ${extended}`;
  const name = request === undefined ? '' : `request ${request}${extension}`;
  return [name, comment ?? reason ?? ''].filter((part) => part !== '').join(': ');
}

/** @param namesGroups Set for an event without a summary, which would name them. */
function describeUserEdit(
  { addedGroups, removedGroups, password, effect }: AuditLine['details'],
  namesGroups: boolean,
): string {
  const groups = namesGroups ? [addedGroups && `joined ${addedGroups}`, removedGroups && `left ${removedGroups}`] : [];
  return [...groups, password === 'set' && effect !== 'added' && 'new password'].filter(Boolean).join('; ');
}

function describeAccountChange({ user, reason, processes }: AuditLine['details']): string {
  const state = `user ${user} is ${String(reason).replace('user-', '')}`;
  return processes === undefined ? state : `${state}; processes ended: ${processes}`;
}

/**
 * Names the agent that reported an event. Also says when the event occurred, if that differs greatly from the time in
 * the log.
 */
function describeReporter(line: AuditLine): string {
  const { reportedBy, occurredAt } = line.details;
  if (reportedBy === undefined) return '';
  return `reported by ${reportedBy}${isDeliveredLate(line) ? `, happened at ${occurredAt}` : ''}`;
}

export function isDeliveredLate({ time, details }: AuditLine): boolean {
  return Math.abs(Date.parse(time) - Date.parse(String(details['occurredAt']))) > LATE_MS;
}

function shortened(name: string): string {
  return name.replace(/^(user|proxy|registry)\//, '').replace(/^leaf\/([^/]+)\/agent\//, '$1/');
}
