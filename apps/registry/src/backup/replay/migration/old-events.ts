/**
 * Converts an event of any release, once, as it is read. Audit files are chained and cannot be rewritten. Releases up to
 * 0.5 logged lists as text in `details` instead of in `change`, and the earliest logged only counts. Where such an event
 * proves a `change`, it gets one. Otherwise the result says what is known, so that the replay need not know releases.
 */
import { keyChange } from '../../../accounts/users/publication-keys.ts';
import { userChange } from '../../../accounts/users/user-change.ts';
import { readDetails } from '../logged-change.ts';
import type { EventValues, KeptNames, LoggedChange, PlacedLine } from '../logged-change.ts';
import { readTextList } from '../text-list.ts';
import { readTextMemberships } from './text-memberships.ts';

type Conversion = Partial<LoggedChange>;

/** Stands for all keys of a host in `change.revokedKeys`. */
export const EVERY_KEY = '*';

export function toLoggedChange(line: PlacedLine): LoggedChange {
  const event = readDetails(line);
  const { values } = event;
  return {
    ...event,
    mayEndLogins: values.endsLogins ?? impliesEndOfLogins(line, values),
    // Before `isSiteRemoved`, this reason was the only sign that a site's nodes also lost their labels.
    ...(line.details['reason'] === 'the site was removed' && { values: { ...values, isSiteRemoved: true } }),
    ...convertByKind(line, values),
  };
}

function convertByKind(line: PlacedLine, values: EventValues): Conversion {
  const { kind, details, change } = line;
  switch (kind) {
    case 'user.put':
    case 'user.invited':
    case 'user.credentials':
    case 'user.passkeys':
      return convertUserChange(line, values);
    case 'user.login':
    case 'user.signed-on':
    case 'user.mfa-challenged':
      // Until sign-ons were logged with their groups, a login had no `change`, and at first no `by` either.
      if ((values.by ?? 'single sign-on') !== 'single sign-on') return {};
      return { signOn: change === undefined ? 'unknown-groups' : 'logged-groups' };
    case 'user.published':
      return keyChange.safeParse(change).success ? {} : convertRevokedKeys(line, values);
    case 'labels.changed':
      return change === undefined ? convertLabels(line) : {};
    case 'identity.joined':
    case 'identity.renewed':
      return change === undefined ? { offeredLabels: readTextList(details['labels']) } : {};
    case 'workload-rule.put':
      return { offeredLabels: readTextList(details['labels']) };
    default:
      return {};
  }
}

function impliesEndOfLogins({ kind }: PlacedLine, { disabled, password, action }: EventValues): boolean {
  return (
    /^(?:user\.(?:reset|mfa-reset|deactivated)|api-key\.revoked)$/.test(kind) ||
    disabled === true ||
    password === 'set' ||
    action === 'set-password' ||
    action === 'remove-ssh-key'
  );
}

/** The events that have `endsLogins` also name what they removed. */
function convertUserChange(line: PlacedLine, { endsLogins }: EventValues): Conversion {
  const { details, change } = line;
  const state = userChange.safeParse(change).data;
  const removesSshKeys = endsLogins === undefined ? undefined : typeof details['removedSshKeys'] === 'string';
  if (state !== undefined)
    return { removesSshKeys, keptSshKeys: { only: state.sshKeys }, keptPasskeys: { only: state.passkeys } };
  const memberships = readTextMemberships(line);
  if (endsLogins === undefined) return { memberships };
  const readKept = (key: string): KeptNames | undefined => {
    const { items = [], mayBeCut = false } = readTextList(details[key]) ?? {};
    return mayBeCut ? undefined : { except: items };
  };
  const keptPasskeys = readKept('removedPasskeys') ?? { only: [] };
  return { memberships, removesSshKeys, keptSshKeys: readKept('removedSshKeys'), keptPasskeys };
}

function convertRevokedKeys({ details }: PlacedLine, { keysOnly }: EventValues): Conversion {
  const { items = [], mayBeCut = false } = readTextList(details['revokedKeys'], ' ') ?? {};
  // Any other change removes the whole publication.
  if (!mayBeCut || keysOnly !== true) return { change: { revokedKeys: items } };
  const doubt = 'lists only some of the revoked keys, so all earlier keys of the host were removed';
  return { change: { revokedKeys: [EVERY_KEY] }, doubt };
}

/** The event lists the difference too, in case `after` is too long for the log. */
function convertLabels({ details }: PlacedLine): Conversion {
  const [after, set, removed] = ['after', 'set', 'removed'].map((key) => readTextList(details[key]));
  if (after === undefined) return {};
  if (!after.mayBeCut) return { change: { labels: after.items } };
  if (set?.mayBeCut === false && removed?.mayBeCut === false)
    return { labelEdit: { set: set.items, removed: removed.items } };
  return { change: { labels: after.items }, doubt: 'lists only some labels, so the others were removed' };
}
