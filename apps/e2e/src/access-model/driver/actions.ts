/** Performs each action on the deployment. An action uses the CLI where the CLI has a part in its meaning. */
import { randomUUID } from 'node:crypto';
import { existsSync, cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import {
  EnrolmentError,
  hashPublicKey,
  logOut,
  sendAccessCommand,
  sendAccountRequest,
  sendPublishRequest,
} from '@xylem/api';
import { StatusError } from '@xylem/grpc';
import { generateClientKey } from '@xylem/pki/client-certificate';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin, workload } from '@xylem/wire/admin';
import * as z from 'zod';
import { createdLoginOf } from '../oracle/machine.ts';
import { createState, userNameOf } from '../oracle/state.ts';
import type { Labelled, State } from '../oracle/state.ts';
import { UNCONFIRMED, WITHOUT_FACTOR, WITH_FACTOR } from '../oracle/steps.ts';
import type { Action, Actions, NewUser } from '../oracle/steps.ts';
import { CERTIFICATE_KEY, HOME_KEY, PATH_KEY, PUBLIC_KEY, keysOf } from '../oracle/world.ts';
import { applyChange, applyHost } from './apply.ts';
import { distrustCa, finishRotation, rotateCa } from './ca.ts';
import { HOME_ADDRESS, Refusal, refused } from './channel.ts';
import type { Observation } from './channel.ts';
import { delegate, revokeDelegation } from './delegations.ts';
import { BRIEF_APPROVAL_MS, BRIEF_MS, SITE_PROXY, TOKYO_PROXY, WORKLOAD_RULE } from './deployment.ts';
import type { ModelDeployment } from './deployment.ts';
import { endLogin, removeOwnSshKey, removeTotp } from './own-account.ts';
import { forgetCertificates } from './paths/cli.ts';
import { putClient } from './paths/openid.ts';
import { APP_HOSTS, KEEPER, formatPolicy, formatEdit } from './policy-text.ts';
import { deleteScimResources, deleteScimUser, setScimActive, setScimGroup } from './scim.ts';
import { endShare, startShare } from './shares.ts';
import { shareInWebUi, unshareInWebUi } from './web-keys.ts';
import { applyForm } from '../oracle/forms.ts';

/** `state` is the oracle's state before the action. A returned string is the detail that the oracle predicts. */
type Performer<Kind extends keyof Actions> = (
  deployment: ModelDeployment,
  action: Actions[Kind],
  state: State,
) => Promise<unknown>;

/** How far ahead a rule is set to expire, so that the agents normally learn of the time before it comes. */
const EXPIRY_MS = 1_500;
/** Allows for the rounding of lifetimes to seconds, and for the store to expire its leases. */
const LAPSE_MARGIN_MS = 3_000;
const downloadOffer = z.object({ downloads: z.object({ path: z.string() }) });

function administer({ programs, registry }: ModelDeployment, ...args: readonly string[]): Promise<unknown> {
  return programs.run(...args, ...registry.adminFlags);
}

function setLabel({ registry }: ModelDeployment, { on, key, value }: Actions['label']): Promise<unknown> {
  const where = on === 'berlin' || on === 'tokyo' ? { leaf: on } : { leaf: 'berlin', node: on };
  const change = value === undefined ? { remove: [key] } : { set: [`${key}=${value}`] };
  return registry.call(AdminService.updateLabels, admin.UpdateLabelsRequest.fromPartial({ ...where, ...change }));
}

/** The registry also remembers the users of earlier sequences, whose names are taken over without a question. */
function describeNewUser(
  { user: name, groups, inherits }: NewUser,
  { removed }: State,
): workload.AddServiceAccountRequest {
  return { name, groups: [...groups], inherit: inherits ?? !removed.has(name) };
}

function removeUser(
  { registry }: ModelDeployment,
  { user: name }: Actions['removeUser'],
  state: State,
): Promise<unknown> {
  return state.users.get(name)?.kind === 'service'
    ? registry.call(WorkloadService.removeServiceAccount, { name })
    : registry.call(AdminService.removeUser, { name });
}

function revoke({ registry }: ModelDeployment, identity: string): Promise<unknown> {
  return registry.call(AdminService.revoke, admin.RevokeRequest.fromPartial({ identity }));
}

function changeUser(
  deployment: ModelDeployment,
  name: string,
  fields: Partial<admin.PutUserRequest>,
): Promise<unknown> {
  return deployment.putUser({ name, replace: true, keepGroups: true, ...fields });
}

async function readmitTokyo(
  deployment: ModelDeployment,
  { isNewcomer }: Actions['readmitTokyo'],
  { labels }: State,
): Promise<void> {
  await deployment.stopAgent('tokyo');
  if (isNewcomer) {
    deployment.tokyo.agent = `a${Number(deployment.tokyo.agent.slice(1)) + 1}`;
    rmSync(join(deployment.directory, 'tokyo'), { recursive: true, force: true });
  }
  // The registry refuses a rule whose label contradicts the site's.
  if ('env' in labels.tokyo) await setLabel(deployment, { on: 'tokyo', key: 'env', value: 'prod' });
  await deployment.registry.call(WorkloadService.removeWorkloadRule, { name: WORKLOAD_RULE });
  await deployment.putWorkloadRule();
  await deployment.joinTokyo();
  await setLabel(deployment, { on: 'tokyo', key: 'env', value: 'prod' });
  await deployment.startAgent('tokyo');
}

/** A registry ends a site in its next periodic check, and logs that as another revocation of the last machine. */
async function endTokyoToken({ registry, directory, tokyo }: ModelDeployment, _: object, state: State): Promise<void> {
  const log = join(directory, 'registry.audit');
  const start = readFileSync(log).length;
  if (state.tokyoToken === 'brief') await sleep(Math.max(0, Number(tokyo.token.expiresAtMs) - Date.now()));
  else await registry.call(AdminService.removeToken, { fingerprint: tokyo.token.fingerprint });
  const hasEnded = (): boolean => readFileSync(log).includes(`"leaf/tokyo/agent/${tokyo.agent}"`, start);
  if (state.tokyoRemoval === 'postponed') await eventually('the end of tokyo', hasEnded);
}

/** Starts the registry on a rolled-back store, and stops it again unless it accepts the rollback by itself. */
async function startsWithoutHold(deployment: ModelDeployment): Promise<boolean> {
  await deployment.startRegistry(false);
  const { problems } = await deployment.registry.call(AdminService.getHealth, {});
  const isHeld = problems.some(({ component }) => component === 'rollback');
  if (isHeld) await deployment.registry.stop();
  return !isHeld;
}

async function reset(deployment: ModelDeployment, _: object, state: State): Promise<void> {
  deployment.sessionsSince = new Date();
  deployment.openId.signers.clear();
  if (state.uplink !== 'up') await deployment.setUplink('up');
  if (state.hasOldAgent) await deployment.startAgent('berlin');
  await deployment.browser.reset();
  await deployment.nodes.machine.deleteCreatedAccounts();
  for (const host of state.withdrawn) await deployment.offer(host, true);
  if (Object.keys(state.owner).length > 0) await deployment.restrictSite({});
  if (state.isBrief) await deployment.startRegistry(false);
  await finishRotation(deployment, state);
  if (state.tokyoToken !== undefined)
    await deployment.registry.call(AdminService.removeToken, { fingerprint: deployment.tokyo.token.fingerprint });
  if (state.isTokyoRevoked) await readmitTokyo(deployment, {}, state);
  for (const login of state.logins.keys()) deployment.people.forget(login);
  for (const user of state.users.keys()) await removeUser(deployment, { user }, state);
  if (state.provisioned.size > 0) await deleteScimResources(deployment);
  const initial = createState().labels;
  for (const on of keysOf<Labelled>(initial)) {
    for (const key of Object.keys({ ...state.labels[on], ...initial[on] })) {
      const value = initial[on][key];
      if (value !== state.labels[on][key])
        await setLabel(deployment, { on, key, ...(value !== undefined && { value }) });
    }
  }
  await deployment.setPolicy({ rules: [] });
}

const PERFORMERS: { readonly [Kind in keyof Actions]: Performer<Kind> } = {
  reset,
  setPolicy: (deployment, { policy }) => deployment.setPolicy(policy),
  async editPolicy(deployment, edit, { policy }) {
    const request = admin.EditPolicyRequest.fromPartial(formatEdit(edit, deployment));
    const { version } = await deployment.registry.call(AdminService.editPolicy, request);
    // Nothing is stored if files manage the policy, or if a rule of another name already has the effect.
    if (version === 0n) await deployment.setPolicy(applyForm(policy, edit) ?? policy);
  },
  async setApp(deployment, { isPresent, isReviewed }, { policy }) {
    const { apps: _apps, plainHeaders: _plainHeaders, ...others } = policy;
    const { registry, nodes } = deployment;
    const request = admin.PutAppRequest.fromPartial({ host: APP_HOSTS.first, upstream: nodes.locate('web:http').text });
    const change =
      isPresent && isReviewed === true
        ? await registry.call(AdminService.editPolicy, admin.EditPolicyRequest.fromPartial({ app: request }))
        : (
            await (isPresent
              ? registry.call(AdminService.putApp, request)
              : registry.call(AdminService.removeApp, request))
          ).change;
    // After a run of `xylem apply`, files manage the policy, and their owner must make the change.
    if (change?.managedBy !== '') await deployment.setPolicy(isPresent ? { ...others, apps: true } : others);
  },
  addClient: (deployment, action) => putClient(deployment, action, false),
  setClient: (deployment, action) => putClient(deployment, action, true),
  removeClient: ({ registry }) => registry.call(AdminService.removeOpenIdClient, { host: APP_HOSTS.first }),
  async expireRule(deployment, { rule }, { policy }) {
    const at = new Date(Date.now() + EXPIRY_MS);
    await deployment.setPolicy(policy, { rule, at });
    await sleep(Math.max(0, at.getTime() - Date.now()));
  },
  label: setLabel,
  offer: (deployment, { host, isOffered }) => deployment.offer(host, isOffered),
  restrictSite: (deployment, { owner }) => deployment.restrictSite(owner),
  async createAccount({ programs, people, nodes }, action) {
    // The web UI's first request for files logs in to the user's default account, which may have created it.
    await nodes.machine.deleteCreatedAccounts(createdLoginOf(action));
    const session = people.session(action.login);
    forgetCertificates(session);
    const destination = `${createdLoginOf(action)}@${nodes.locate('web:ssh').name}`;
    return programs.run(...session.flags, 'ssh', '-o', 'BatchMode=yes', destination, nodes.machine.lastingCommand);
  },
  deleteAccounts: ({ nodes }) => nodes.machine.deleteCreatedAccounts(),
  addUser(deployment, action, state) {
    const user = describeNewUser(action, state);
    if (action.as === 'service') return deployment.registry.call(WorkloadService.addServiceAccount, user);
    if (action.as === 'sso') return deployment.putUser(user);
    return deployment.people.choosePassword(user.name, (password) => deployment.putUser({ ...user, password }));
  },
  async invite({ registry, people }, action, state) {
    const request = admin.InviteUserRequest.fromPartial(describeNewUser(action, state));
    const { link } = await registry.call(AdminService.inviteUser, request);
    people.person(action.user).invitation = link?.path.split('#')[1] ?? '';
  },
  acceptInvitation: (deployment, { user }) =>
    deployment.people.choosePassword(user, async (password) => {
      const token = deployment.people.person(user).invitation;
      const { status, text } = await deployment.fetch('/api/invitation', undefined, { token, password });
      if (status !== 200) throw new Error(text);
    }),
  replaceUser(deployment, action) {
    const [flag, values] = 'groups' in action ? ['--group', action.groups] : ['--login', action.logins];
    const flags = values.length === 0 ? ['--no-login'] : values.flatMap((value) => [flag, value]);
    return administer(deployment, 'users', 'add', action.user, '--replace', '--yes', ...flags);
  },
  setGroup: (deployment, { user, group, isMember }) =>
    administer(deployment, 'users', 'set', user, '--yes', isMember ? '--add-group' : '--remove-group', group),
  setPassword: (deployment, { user, keepPublications }) =>
    deployment.people.choosePassword(user, (password) => changeUser(deployment, user, { password, keepPublications })),
  async disableUser(deployment, { user }, { uplink }) {
    if (uplink === 'up') return changeUser(deployment, user, { disabled: true });
    const { stdout, stderr } = await deployment.programs.run(
      'users',
      'disable',
      user,
      ...deployment.registry.adminFlags,
    );
    const isNamed = stderr.includes(`may not enforce it yet: ${SITE_PROXY} (`);
    return isNamed && !/\bclosed\b/.test(stdout) ? UNCONFIRMED : stdout + stderr;
  },
  enableUser: (deployment, { user }) => administer(deployment, 'users', 'enable', user),
  async resetUser({ registry, people }, { user: name, keepPublications }) {
    const { link } = await registry.call(
      AdminService.resetUser,
      admin.ResetUserRequest.fromPartial({ name, keepPublications }),
    );
    people.person(name).invitation = link?.path.split('#')[1] ?? '';
  },
  resetMfa: ({ registry }, { user: name, keepPublications }) =>
    registry.call(AdminService.resetUserMfa, { name, keepPublications }),
  revokeUser: (deployment, { user }) => revoke(deployment, `user/${user}`),
  removeUser,
  scimSetActive: setScimActive,
  scimDelete: deleteScimUser,
  scimSetGroup: setScimGroup,
  async backdateSignOn(deployment, { user, days }, { isBrief }) {
    await deployment.registry.stop();
    deployment.registry.backdateSignOn(user, Date.now() - days * 86_400_000);
    await deployment.startRegistry(isBrief);
  },
  async addApiKey({ registry, people }, { user: account }) {
    const request = workload.AddApiKeyRequest.fromPartial({ account, ttlSeconds: 86_400 });
    const { key, secret } = await registry.call(WorkloadService.addApiKey, request);
    people.person(account).apiKey = { id: key?.id ?? '', secret };
  },
  async rotateApiKey({ registry, people }, { user }) {
    const request = { id: people.person(user).apiKey?.id ?? '', ttlSeconds: 86_400, graceSeconds: 0 };
    const { added } = await registry.call(WorkloadService.rotateApiKey, request);
    const old = await people.logIn('replaced-key', user, false).catch(() => undefined);
    if (old !== undefined) throw new Error('the replaced key still logs in');
    people.person(user).apiKey = { id: added?.key?.id ?? '', secret: added?.secret ?? '' };
  },
  removeApiKey: ({ registry, people }, { user }) =>
    registry.call(WorkloadService.revokeApiKey, { id: people.person(user).apiKey?.id ?? '' }),
  async removeAccountRule(deployment, { user }) {
    await deployment.putWorkloadRule({ name: user, account: user });
    return deployment.registry.call(WorkloadService.removeWorkloadRule, { name: user });
  },
  addSshKey(deployment, { user, login }) {
    const { sshKey, password: currentPassword } = deployment.people.person(user);
    if (login === undefined) return changeUser(deployment, user, { sshKeys: { lines: [sshKey.public] } });
    const change = { action: 'add-ssh-key', key: sshKey.public };
    return sendAccountRequest(deployment.people.session(login).directory, { change, currentPassword });
  },
  removeSshKey: (deployment, { user, login }) =>
    login === undefined ? changeUser(deployment, user, { sshKeys: { lines: [] } }) : removeOwnSshKey(deployment, login),
  async logIn(deployment, { login, signOnGroups, omitsClaim, signWith }, { removed }) {
    const [name, sign] = [userNameOf(login), signWith && deployment.owner.signWith(signWith)];
    const isSignOn = signOnGroups !== undefined;
    deployment.setSignOnGroups(omitsClaim ? undefined : signOnGroups);
    const session = await deployment.people.logIn(login, name, isSignOn, sign).catch(async (error: unknown) => {
      // The registry remembers the users of earlier sequences, which the oracle does not.
      if (!String(error).includes('an earlier user was called') || removed.has(name)) throw error;
      await deployment.putUser({ name, inherit: true });
      return deployment.people.logIn(login, name, isSignOn, sign);
    });
    const { text } = await deployment.fetch('/api/program', session.token);
    session.downloadPath = downloadOffer.parse(JSON.parse(text)).downloads.path;
    return session.hasPresentedFactor ? WITH_FACTOR : WITHOUT_FACTOR;
  },
  signIn: ({ browser }, action) => browser.signIn(action),
  signOut: ({ browser }) => browser.signOut(),
  pin({ programs, people, owner }, action) {
    const run = (...words: string[]) => programs.run('site', ...words, ...people.session(action.login).flags);
    if ('isStrict' in action) return run('pin', action.isStrict ? '--strict' : '--no-strict');
    return action.key === undefined
      ? run('unpin', action.site)
      : run('pin', action.site, owner.formatSiteKey(action.key));
  },
  delegate,
  revokeDelegation,
  endLogin,
  removeTotp,
  /** Logs out with a copy of the keys, so that the originals can be tried afterwards. */
  async logOut({ people, directory }, { login }) {
    const copy = mkdtempSync(join(directory, 'copy-'));
    cpSync(people.session(login).directory, copy, { recursive: true, verbatimSymlinks: true });
    const outcome = await logOut(copy);
    if (outcome.kind !== 'ended') throw new Error(`the logout was not confirmed: ${JSON.stringify(outcome)}`);
  },
  verify: ({ people }, { login }, { users }) =>
    people.verify(login, userNameOf(login), users.get(userNameOf(login))?.hasFactor === true),
  passwd: ({ people }, { login }) =>
    people.choosePassword(userNameOf(login), (password) =>
      sendAccountRequest(people.session(login).directory, {
        change: { action: 'set-password', password },
        currentPassword: people.person(userNameOf(login)).password,
      }),
    ),
  async requestAccess({ people, nodes, requestIds }, { login, id, rule, targets, labels, isBrief }) {
    const [target, ...others] = targets?.map((each) => nodes.locate(each).text) ?? [];
    const selector = labels && Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    const named = target !== undefined && (others.length === 0 ? { target } : { targets: [target, ...others] });
    const scope = named || (selector === undefined ? { wholeRule: true } : { labels: selector });
    const terms = { rule, duration: isBrief ? `${BRIEF_APPROVAL_MS / 1_000}s` : '12h', reason: id };
    const { requests } = await sendAccessCommand(people.session(login).directory, {
      action: 'request',
      ...scope,
      ...terms,
    });
    requestIds.set(id, requests[0]?.id ?? '');
  },
  async extendAccess({ people, requestIds }, { login, id, of }) {
    const command = { action: 'extend', id: requestIds.get(of) ?? '', duration: '12h', reason: id } as const;
    const { requests } = await sendAccessCommand(people.session(login).directory, command);
    requestIds.set(id, requests[0]?.id ?? '');
  },
  outlastRequests: () => sleep(BRIEF_APPROVAL_MS),
  decide: ({ people, requestIds }, { id, decision }) =>
    sendAccessCommand(people.session(KEEPER).directory, { action: decision, id: requestIds.get(id) ?? '' }),
  async publish({ people, places, nodes, publicationKeys }, { login, place, target, key: name, isForHome }) {
    const client = name === CERTIFICATE_KEY ? await generateClientKey() : undefined;
    const limits = {
      pathPrefix: name === PATH_KEY ? `/${name}` : undefined,
      sources: name === HOME_KEY || name === PUBLIC_KEY ? [HOME_ADDRESS] : undefined,
      publicKeyHash: client && hashPublicKey(client.publicKey),
      isPublic: name === PUBLIC_KEY,
    };
    const key = name === undefined ? undefined : { name, ttlSeconds: 0, ...limits };
    const to = place === 'published-app' ? '' : nodes.locate(target).text;
    const request = { at: places[place], to, key, passthrough: place === 'published-passthrough' };
    const sources = isForHome && [HOME_ADDRESS];
    const { secret = 'none' } = await sendPublishRequest(people.session(login).directory, { ...request, sources });
    const file = await client?.toPkcs12(CERTIFICATE_KEY, new Date(Date.now() + 86_400_000), CERTIFICATE_KEY);
    publicationKeys.set(`${place} ${name}`, file?.toString('base64') ?? secret);
  },
  unpublish: ({ people, places }, { login, place, key }) =>
    sendPublishRequest(people.session(login).directory, { remove: places[place], key }),
  async expirePublication({ people, places, nodes }, { login, place }, { published }) {
    const to = nodes.locate(published.get(place)?.target ?? 'web:echo').text;
    const request = { at: places[place], to, passthrough: place === 'published-passthrough', ttlSeconds: 1 };
    await sendPublishRequest(people.session(login).directory, request);
    await sleep(request.ttlSeconds * 1_000);
  },
  startShare,
  endShare,
  revokeKeys: (deployment, { except }, state) => applyHost(deployment, state, [except]),
  applyOldFiles: (deployment, _, state) => applyHost(deployment, state),
  apply: applyChange,
  addSiteProxy({ registry, directory }) {
    const name = `tokyo-${randomUUID().slice(0, 8)}`;
    rmSync(join(directory, TOKYO_PROXY), { recursive: true, force: true });
    return registry.enrol({ role: 'proxy', name }, join(directory, TOKYO_PROXY), 'tokyo');
  },
  setUplink: (deployment, { uplink }) => deployment.setUplink(uplink),
  async renewTokyo(deployment) {
    await deployment.stopAgent('tokyo');
    await deployment.joinTokyo();
    await deployment.startAgent('tokyo');
  },
  async addTokyoToken({ registry, tokyo }, { isBrief }) {
    const ttlSeconds = isBrief ? BRIEF_APPROVAL_MS / 1_000 : 3_600;
    const request = { role: admin.Role.ROLE_AGENT, leaf: 'tokyo', name: 'spare', ttlSeconds };
    tokyo.token = await registry.call(AdminService.addToken, admin.AddTokenRequest.fromPartial(request));
  },
  endTokyoToken,
  revokeTokyo(deployment, { command }) {
    const { agent } = deployment.tokyo;
    if (command === 'identities revoke') return revoke(deployment, `leaf/tokyo/agent/${agent}`);
    const request = { leaf: 'tokyo', agent: command === 'machines rm' ? agent : '', checkOnly: false };
    return deployment.registry.call(AdminService.removeSite, request);
  },
  readmitTokyo,
  rotateCa,
  retireCa: rotateCa,
  distrustCa,
  restartRegistry: (deployment, { isBrief }) => deployment.startRegistry(isBrief),
  restartProxy: (deployment) => deployment.startProxies(),
  restartAgent: (deployment, { isOld }) => deployment.startAgent('berlin', isOld),
  handOverAgent: (deployment) => deployment.handOverAgent(),
  /** The embedded store starts each lease again when it is opened, so the wait counts from the last restart. */
  lapse({ registry }, _, { isBrief }) {
    const since = isBrief ? performance.now() : registry.readyAt;
    return sleep(Math.max(0, since + BRIEF_MS + LAPSE_MARGIN_MS - performance.now()));
  },
  async backUp(deployment, { isSnapshot }) {
    rmSync(join(deployment.directory, 'model.backup'), { force: true });
    if (!isSnapshot)
      return administer(deployment, 'backup', '--unencrypted', join(deployment.directory, 'model.backup'));
    await deployment.registry.takeSnapshot();
    return deployment.startRegistry(false);
  },
  async restore(deployment, action, state) {
    const { registry, programs, people, directory } = deployment;
    const { noReplay, withPolicy, isAutomatic } = action;
    await registry.stop();
    const backup = join(directory, 'model.backup');
    if (!existsSync(backup)) {
      registry.rollBack();
      if (!isAutomatic) await registry.confirmRefusal();
      else if (await startsWithoutHold(deployment)) return people.discardRecoveryCodes();
    }
    const source = existsSync(backup) ? ['--force', backup] : ['--accept-rollback'];
    const flags = ['--config', registry.configFile, ...(noReplay ? ['--no-replay'] : [])];
    writeFileSync(join(directory, 'policy.yaml'), formatPolicy(state.policy, deployment));
    if (withPolicy) flags.push('--policy', join(directory, 'policy.yaml'));
    await programs.run('restore', ...flags, ...source);
    people.discardRecoveryCodes();
    await deployment.startRegistry(false);
    if (noReplay)
      await eventually('the keeper to log in again', () => people.logIn(KEEPER, KEEPER, false), { retryErrors: true });
  },
  /** The run closes every connection that the oracle has forgotten. */
  close: () => Promise.resolve(),
};

const IN_WEB_UI: typeof PERFORMERS = { ...PERFORMERS, publish: shareInWebUi, unpublish: unshareInWebUi };

const sharedKey = z.object({ key: z.object({ secret: z.string() }) });
const AS_LOCAL_ADMIN: typeof PERFORMERS = {
  ...PERFORMERS,
  async publish(deployment, { place, key = '' }) {
    const { stdout } = await runAsLocalAdmin(
      deployment,
      'apps',
      'share',
      deployment.places[place],
      '--name',
      key,
      '--json',
    );
    deployment.publicationKeys.set(`${place} ${key}`, sharedKey.parse(JSON.parse(stdout)).key.secret);
  },
  unpublish(deployment, { place, key }) {
    const at = deployment.places[place];
    return place === 'published-app'
      ? runAsLocalAdmin(deployment, 'apps', 'unshare', at, key ?? '')
      : runAsLocalAdmin(deployment, 'publish', 'rm', at, ...(key === undefined ? [] : ['--key', key]));
  },
};

function runAsLocalAdmin(
  { programs, registry, root }: ModelDeployment,
  ...args: readonly string[]
): Promise<{ readonly stdout: string }> {
  return programs.run(...args, '--admin-dir', registry.adminDirectory, '--root', root);
}

/** The statuses with which the registry refuses these actions for good. */
const REFUSALS: { readonly [Kind in keyof Actions]?: readonly Status[] } = {
  editPolicy: [Status.INVALID_ARGUMENT, Status.NOT_FOUND, Status.ALREADY_EXISTS],
  addUser: [Status.ALREADY_EXISTS],
  invite: [Status.ALREADY_EXISTS],
};

/** Rejects unless the action succeeds or the registry refuses it for good. */
export async function performAction<Kind extends keyof Actions>(
  deployment: ModelDeployment,
  action: Action<Kind>,
  state: State,
): Promise<Observation> {
  try {
    const outsideWebUi = 'asLocalAdmin' in action ? AS_LOCAL_ADMIN : PERFORMERS;
    const performers = 'inWebUi' in action ? IN_WEB_UI : outsideWebUi;
    const result = await performers[action.do](deployment, action, state);
    return { kind: 'allowed', detail: typeof result === 'string' ? result : undefined };
  } catch (error) {
    if (error instanceof Refusal) return refused(error.message);
    if (error instanceof EnrolmentError && error.stage === 'answer' && error.final) return refused(error.message);
    if (error instanceof StatusError && REFUSALS[action.do]?.includes(error.code)) return refused(error.message);
    throw error;
  }
}
