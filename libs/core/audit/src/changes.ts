/** Selects the events that answer "who changed what". */
import type { AuditKind } from './types.ts';

/** Logins, renewals and connections are not changes, and neither is what an agent does to accounts as a consequence. */
const CHANGE_KINDS: readonly AuditKind[] = [
  'policy.set',
  'labels.changed',
  'resources.applied',
  'http2.set',
  'user.published',
  'share.started',
  'share.ended',
  'access.approved',
  'access.denied',
  'access.revoked',
  'user.put',
  'user.invited',
  'user.reset',
  'user.removed',
  'user.credentials',
  'user.passkeys',
  'user.mfa-reset',
  'user.deactivated',
  'user.reactivated',
  'user.groups-withdrawn',
  'scim.user',
  'scim.group',
  'token.added',
  'token.removed',
  'scim-token.added',
  'scim-token.removed',
  'openid-client.put',
  'openid-client.removed',
  'api-key.added',
  'api-key.revoked',
  'workload-rule.put',
  'workload-rule.removed',
  'receiver.added',
  'receiver.removed',
  'identity.joined',
  'identity.revoked',
  'device.approved',
  'device.denied',
  'machine.changed',
  'upgrade.signed',
  'address.added',
  'address.removed',
  'registry.removed',
  'authority.rotated',
  'authority.distrusted',
  'backup.restored',
];

export const CHANGE_PATTERN = `"kind":"(?:${CHANGE_KINDS.join('|').replaceAll('.', '\\.')})"`;

const CHANGE = new RegExp(CHANGE_PATTERN);

/** A registry repeats its own changes, such as the removal of ephemeral devices, so they are left out. */
export function isChange(line: string): boolean {
  return CHANGE.test(line) && (!line.includes('"actor":"registry/') || line.includes('"kind":"backup.restored"'));
}
