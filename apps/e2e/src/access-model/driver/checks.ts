/** Presents a credential where it leads to no node. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { errorMessage } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import type { GrpcChannel } from '@xylem/grpc';
import { DOMAIN } from '@xylem/harness';
import { EnrolmentError, PASSKEYS_PATH, approvePasskey, renewIdentity } from '@xylem/api';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { AdminService, UserService, admin } from '@xylem/wire/admin';
import * as z from 'zod';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import type { State } from '../oracle/state.ts';
import type { Check, Checks } from '../oracle/steps.ts';
import { ALLOWED, refused } from './channel.ts';
import type { Observation } from './channel.ts';
import { TOKYO_PROXY } from './deployment.ts';
import type { ModelDeployment } from './deployment.ts';
import { renewLate, returnLate } from './late-renewal.ts';
import { presentAppCookie } from './paths/app-cookie.ts';
import { presentCertificates } from './paths/cli.ts';
import { findSigningKey, reuseRefreshToken } from './paths/openid.ts';
import { recordingMark } from './recordings.ts';
import { toEnrolmentAddresses, withChannel } from './registry.ts';
import { findHostUsers, findSessions, readReport } from './report.ts';
import { useShareSite } from './shares.ts';

/** A change of credentials needs a login from the last 15 minutes. */
const RECENT_LOGIN_MS = 14 * 60_000;
const searchResult = z.object({ recordings: z.array(z.unknown()) });

type Checkers = {
  readonly [Kind in keyof Checks]: (
    deployment: ModelDeployment,
    check: Checks[Kind],
    state: State,
  ) => Promise<Observation>;
};

function byStatus({ status, text }: { status: number; text: string }): Observation {
  if (status === 429) throw new Error(text);
  return status === 200 ? ALLOWED : refused(`${status} ${text}`);
}

/** A text that the call returns is the detail that the oracle predicts. */
export function callRegistry(
  { people, root }: ModelDeployment,
  login: string,
  call: (channel: GrpcChannel) => Promise<unknown>,
): Promise<Observation> {
  const route = { directory: people.session(login).directory, address: root, serverName: `enrol.${DOMAIN}` };
  return withChannel(route, call).then(
    (result) => (typeof result === 'string' ? { kind: 'allowed', detail: result } : ALLOWED),
    (error: unknown) => (error instanceof StatusError ? refused(error.message) : Promise.reject(error as Error)),
  );
}

const CHECKERS: Checkers = {
  /** Removing a user who does not exist needs the right to make changes, and changes nothing. */
  administer: (deployment, { login }) =>
    callRegistry(deployment, login, (channel) => channel.unary(AdminService.removeUser, { name: 'nobody' }, WAIT_MS)),
  /** The registry looks up the code only after it has accepted the caller, so an unknown code counts as allowed. */
  async approvePasskey(deployment, { login, via }) {
    const code = '0'.repeat(20);
    const ignoreUnknownCode = (error: unknown): void => {
      if (!errorMessage(error).includes('no pending passkey')) throw error;
    };
    if (via === 'grpc') {
      return callRegistry(deployment, login, (channel) =>
        channel.unary(UserService.approvePasskey, { code }, WAIT_MS).catch(ignoreUnknownCode),
      );
    }
    try {
      await approvePasskey(deployment.people.session(login).directory, code).catch(ignoreUnknownCode);
      return ALLOWED;
    } catch (error) {
      if (error instanceof EnrolmentError) return refused(error.message);
      throw error;
    }
  },
  audit: (deployment, { login }) =>
    callRegistry(deployment, login, (channel) =>
      channel.unary(AdminService.listUsers, admin.ListUsersRequest.fromPartial({}), WAIT_MS),
    ),
  watchClaims: ({ people, root }, { login }) =>
    withChannel({ directory: people.session(login).directory, address: root, serverName: DOMAIN }, async (channel) => {
      await channel.connect();
      const stream = channel.stream(AccessService.watchMembership);
      stream.send({});
      const { value } = await stream[Symbol.asyncIterator]().next();
      return (value as access.WatchMembershipResponse | undefined)?.claims.length ? ALLOWED : refused('no claim');
    }).catch((error: unknown) => refused(errorMessage(error))),
  /** Goes straight to the registry, so that the root proxy's own check of the token does not hide a missing one. */
  async changePasskeys({ people, root, registry }, { login }) {
    const { token, startedAtMs } = people.session(login);
    if (Date.now() - startedAtMs > RECENT_LOGIN_MS) return { kind: 'inconclusive' };
    const route = { ...toEnrolmentAddresses(root)[0], servername: `enrol.${DOMAIN}`, ca: registry.trust, agent: false };
    const headers = { 'content-type': 'application/json' };
    const sent = request({
      ...route,
      method: 'POST',
      path: PASSKEYS_PATH,
      headers,
      ALPNProtocols: ['http/1.1'],
    } as object);
    sent.end(JSON.stringify({ accessToken: token, remove: 'no-such-passkey' }));
    const [response] = (await once(sent, 'response', { signal: AbortSignal.timeout(WAIT_MS) })) as [IncomingMessage];
    return byStatus({ status: response.statusCode ?? 0, text: await readText(response) });
  },
  appCookie: (deployment, { login }) => presentAppCookie(deployment, login),
  downloadLink: async (deployment, { login }) =>
    byStatus(await deployment.fetch(`${deployment.people.session(login).downloadPath}/install.sh`, undefined)),
  invitation: async (deployment, { user }) =>
    byStatus(
      await deployment.fetch('/api/invitation', undefined, { token: deployment.people.person(user).invitation }),
    ),
  async recording(deployment, { login, of }, { recorded }) {
    const path = `/api/recordings/search?text=${recordingMark(recorded.get(of) ?? 0).trim()}`;
    // Each root proxy searches its own disk, so the web UI asks all of them.
    const responses = await Promise.all(
      deployment.proxies.map(({ id, address }) =>
        deployment.fetch(
          address === deployment.root ? path : `/at/${id}${path}`,
          deployment.people.session(login).token,
        ),
      ),
    );
    const isFound = responses.some(
      ({ status, text }) => status === 200 && searchResult.parse(JSON.parse(text)).recordings.length > 0,
    );
    return isFound ? ALLOWED : refused(responses.map(({ text }) => text).join(' '));
  },
  async report(deployment, { login }, state) {
    const read = (channel: GrpcChannel): Promise<string> => readReport(channel, deployment.nodes, state);
    if (login !== undefined) return callRegistry(deployment, login, read);
    return { kind: 'allowed', detail: await deployment.registry.asAdministrator(read) };
  },
  hostReport: async (deployment, { by }, state) => ({
    kind: 'allowed',
    detail: await findHostUsers(deployment, by, state),
  }),
  sessions: async (deployment, _, state) => ({ kind: 'allowed', detail: await findSessions(deployment, state) }),
  signingKey: (deployment, { login }) => findSigningKey(deployment, login),
  replacedToken: reuseRefreshToken,
  certificate: presentCertificates,
  shareSite: useShareSite,
  siteProxy: ({ directory, registry }) =>
    renewIdentity(join(directory, TOKYO_PROXY), toEnrolmentAddresses(registry.addresses.enrol)).then(
      () => ALLOWED,
      (error: unknown) =>
        error instanceof EnrolmentError && error.final ? refused(error.message) : Promise.reject(error as Error),
    ),
  lateRenewal: (deployment, { isRevoked }) => renewLate(deployment, isRevoked),
  lateReturn: (deployment, check) => returnLate(deployment, check),
};

export function observeCheck<Kind extends keyof Checks>(
  deployment: ModelDeployment,
  check: Check<Kind>,
  state: State,
): Promise<Observation> {
  return CHECKERS[check.check](deployment, check, state);
}
