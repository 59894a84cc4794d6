/**
 * Ties the model to the product's own types. When the product gains an access path, a policy key, an administrative
 * method or an audit event, this file fails to compile until the model has it, or says why it needs no model.
 */
import type { AuditEntry } from '@xylem/audit';
import type { AccessPath, PolicyKey, RuleKey } from '@xylem/policy';
import type { AdminService, ResourceService, ScimService, WorkloadService } from '@xylem/wire/admin';
import type { Policy, Rule } from './oracle/state.ts';
import type { Actions, Checks } from './oracle/steps.ts';
import type { Path } from './oracle/world.ts';

/** The steps that exercise something, or the reason why none does. */
type Coverage =
  | readonly [keyof Actions | keyof Checks, ...(keyof Actions | keyof Checks)[]]
  | { readonly unmodelled: string };

const READS = { unmodelled: 'changes nothing' };
const OUTCOME = { unmodelled: 'reports the outcome of a decision, and changes no access' };
const ENROLS = { unmodelled: 'decides which machines may join, and changes nothing for those that have' };
const DISTRUSTS = { unmodelled: 'needs a CA rotation, which the model lacks; rotation-absence.test.ts checks it' };
const ROTATES = { unmodelled: 'a CA rotation must keep all access; certificate-renewal.test.ts checks that' };

export const ACCESS_PATHS: Readonly<Record<AccessPath, readonly [Path, ...Path[]]>> = {
  client: ['forward-tcp', 'forward-udp', 'proxy-socks', 'proxy-http', 'connect', 'ssh', 'ssh-other-port', 'kubectl'],
  'gateway-shell': ['gateway-shell', 'gateway-key'],
  'gateway-forward': ['gateway-jump', 'gateway-local'],
  terminal: ['terminal'],
  'terminal-takeover': ['terminal-reattach'],
  'terminal-watch': ['terminal-watch'],
  files: ['files'],
  'web-app': ['web-app'],
  'http-connect': ['http-connect'],
  'published-port': ['published-tcp', 'published-udp'],
  'published-host': ['published-host'],
};

export const POLICY_KEYS: Readonly<Record<PolicyKey, keyof Policy>> = {
  groups: 'groups',
  admins: 'admins',
  auditors: 'auditors',
  requireMfa: 'requireMfa',
  rules: 'rules',
  apps: 'apps',
  cutOpenConnections: 'cutOpenConnections',
};

export const RULE_KEYS: Readonly<Record<RuleKey, keyof Rule | Rule['effect']>> = {
  name: 'name',
  allow: 'allow',
  deny: 'deny',
  record: 'record',
  seal: 'seal',
  sites: 'leaves',
  leaves: 'leaves',
  nodes: 'nodes',
  networks: 'networks',
  labels: 'labels',
  logins: 'logins',
  kubernetesGroups: 'kubernetesGroups',
  publish: 'publish',
  until: 'until',
  requestable: 'requestable',
  mfa: 'mfa',
};

export const ADMIN_METHODS: Readonly<
  Record<
    keyof typeof AdminService | keyof typeof ResourceService | keyof typeof ScimService | keyof typeof WorkloadService,
    Coverage
  >
> = {
  addToken: ENROLS,
  listTokens: READS,
  removeToken: ENROLS,
  addFleetToken: ENROLS,
  listDevices: READS,
  decideDevice: ['lateReturn'],
  putUser: ['addUser', 'replaceUser', 'setPassword', 'disableUser', 'enableUser', 'addSshKey', 'removeSshKey'],
  updateUser: ['setGroup'],
  listUsers: ['audit'],
  getUser: READS,
  removeUser: ['removeUser'],
  inviteUser: ['invite'],
  resetUser: ['resetUser'],
  resetUserMfa: ['resetMfa'],
  checkUserChange: READS,
  getPolicy: READS,
  setPolicy: ['setPolicy', 'expireRule'],
  listPolicies: READS,
  checkPolicy: READS,
  revoke: ['revokeUser', 'revokeTokyo', 'lateRenewal'],
  unlock: ENROLS,
  listIdentities: READS,
  listAgents: READS,
  removeSite: ['revokeTokyo'],
  listLabels: READS,
  updateLabels: ['label'],
  getAuthority: READS,
  rotateAuthority: ROTATES,
  distrustAuthority: DISTRUSTS,
  backup: ['backUp'],
  addServiceAccount: ['addUser'],
  listServiceAccounts: READS,
  removeServiceAccount: ['removeUser'],
  addApiKey: ['addApiKey'],
  rotateApiKey: { unmodelled: 'ends no login and closes nothing; the old key only stops logging in' },
  listApiKeys: READS,
  revokeApiKey: ['removeApiKey'],
  putWorkloadRule: ['readmitTokyo'],
  listWorkloadRules: READS,
  removeWorkloadRule: ['readmitTokyo'],
  addScimToken: ['scimSetActive'],
  listScimTokens: READS,
  removeScimToken: ['scimSetActive'],
  getScimStatus: READS,
  exportResources: ['apply'],
  diffResources: READS,
  applyResources: ['apply'],
  listResourceOwners: READS,
};

/** Every change of access is audited, so this table also covers what users do themselves and what time does. */
export const AUDIT_EVENTS: Readonly<Record<AuditEntry['kind'], Coverage>> = {
  'token.added': ENROLS,
  'token.removed': ENROLS,
  'device.requested': ['lateReturn'],
  'device.approved': ['lateReturn'],
  'device.denied': ['lateReturn'],
  'identity.joined': ['readmitTokyo', 'lateReturn'],
  'identity.refused': OUTCOME,
  'identity.renewed': ['renewTokyo', 'lateRenewal'],
  'identity.rivals': { unmodelled: 'needs a copied key; attacks-identity.test.ts checks it' },
  'identity.locked': OUTCOME,
  'identity.revoked': ['revokeUser', 'revokeTokyo'],
  'identity.cut': OUTCOME,
  'workload-rule.put': ['readmitTokyo'],
  'workload-rule.removed': ['readmitTokyo'],
  'api-key.added': ['addApiKey'],
  'api-key.revoked': ['removeApiKey'],
  'user.put': ['addUser', 'replaceUser', 'setGroup', 'setPassword', 'disableUser', 'enableUser'],
  'account.created': { unmodelled: 'creates only an account that the policy already grants' },
  'user.invited': ['invite', 'invitation'],
  'user.reset': ['resetUser'],
  'user.invitation': ['acceptInvitation'],
  'user.credentials': ['passwd', 'addSshKey', 'verify'],
  'user.passkeys': ['changePasskeys'],
  'user.published': ['publish', 'unpublish'],
  'user.removed': ['removeUser'],
  'user.deactivated': ['scimSetActive'],
  'user.reactivated': ['scimSetActive'],
  'user.groups-withdrawn': ['scimSetGroup'],
  'scim.user': ['scimSetActive'],
  'scim.group': ['scimSetGroup'],
  'scim.refused': OUTCOME,
  'scim-token.added': ['scimSetActive'],
  'scim-token.removed': ['scimSetActive'],
  'user.login': ['logIn', 'downloadLink', 'restartRegistry', 'lapse'],
  'user.device-login': { unmodelled: 'issues the same credentials as any other login' },
  'user.mfa-challenged': OUTCOME,
  'user.mfa': ['verify'],
  'user.mfa-reset': ['resetMfa'],
  'user.logout': ['logOut'],
  'user.login-refused': OUTCOME,
  'user.ssh': OUTCOME,
  'user.ssh-refused': OUTCOME,
  'user.ssh-forward': OUTCOME,
  'access.requested': ['requestAccess'],
  'access.approved': ['decide'],
  'access.denied': ['decide'],
  'access.revoked': ['decide'],
  'access.expired': { unmodelled: 'an approval reaches agents as a rule with `until`, whose end is `expireRule`' },
  'access.refused': OUTCOME,
  'policy.set': ['setPolicy'],
  'resources.applied': ['apply'],
  'labels.changed': ['label'],
  'upgrade.signed': { unmodelled: 'changes the program of an agent, and no access' },
  'app.pinned': { unmodelled: 'concerns the certificate of an app, and no user' },
  'authority.rotated': ROTATES,
  'authority.distrusted': DISTRUSTS,
  'backup.created': ['backUp'],
  'backup.restored': ['restore'],
  'claim.granted': ['restartAgent', 'handOverAgent', 'restartProxy'],
  'claim.released': ['restartAgent'],
  'recording.opened': ['recording'],
  'recording.removed': { unmodelled: 'frees disk space, and changes no access' },
  'file.uploaded': OUTCOME,
  'file.downloaded': OUTCOME,
  'file.deleted': OUTCOME,
  'file.renamed': OUTCOME,
  'directory.created': OUTCOME,
  'dial.allowed': OUTCOME,
  'kubernetes.request': OUTCOME,
  'dial.denied': OUTCOME,
  'dial.closed': ['close'],
  'request.denied': OUTCOME,
  'dial.unproven': OUTCOME,
  'grant.refused': OUTCOME,
  'gossip.refused': OUTCOME,
  'log.chained': READS,
  'log.dropped': READS,
  'log.recovered': READS,
  'log.removed': READS,
};
