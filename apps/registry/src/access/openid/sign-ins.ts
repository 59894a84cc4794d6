/** Decides whether a login may be, or stay, signed in to an app. Every use of a code or a token asks again. */
import { listRootNames } from '@xylem/pki';
import type { StatementVerifier } from '@xylem/pki/statements';
import { findMfaDenial } from '@xylem/policy';
import * as z from 'zod';
import type { MfaSessionStore } from '../../accounts/mfa/mfa-sessions.ts';
import type { CallerChecker } from '../../accounts/users/callers.ts';
import type { UserDirectory } from '../../accounts/users/user-directory.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';
import { findAppAccessEnd } from '../grants/app-access-end.ts';
import type { GrantIssuer } from '../grants/grant-issuer.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { buildClaims } from './claims.ts';

export interface SignInDeps {
  readonly verifier: Pick<StatementVerifier, 'accessToken'>;
  /** Returns the trusted root certificates, as PEM. */
  readonly trust: () => string;
  readonly callers: Pick<CallerChecker, 'refusal'>;
  readonly directory: Pick<UserDirectory, 'get'>;
  readonly activePolicy: Pick<ActivePolicy, 'rules' | 'decisions' | 'user' | 'users'>;
  readonly mfaSessions: Pick<MfaSessionStore, 'readByHash'>;
  readonly grants: Pick<GrantIssuer, 'extendLogin'>;
}

/** What codes and tokens remember of a login. It is enough to check the login, but not to use it. */
export const loginSchema = z.object({
  user: z.string(),
  /** The user's lasting ID. */
  userId: z.string(),
  /** The login's ID in the audit log. */
  id: z.string(),
  issuedAtMs: z.int(),
  expiresAtMs: z.int(),
  /** The revocation name of the root CA that signed its access token. */
  root: z.string(),
  tokenHash: z.string(),
});

export type Login = z.output<typeof loginSchema>;

export type SignInVerdict =
  | {
      readonly kind: 'allowed';
      /** When the sign-in ends. */
      readonly untilMs: number;
      /** When the access to the app ends, unless it is renewed. */
      readonly accessUntilMs: number;
      readonly claims: Readonly<Record<string, unknown>>;
    }
  | { readonly kind: 'ended' | 'denied' | 'needs-second-factor'; readonly detail: string };

/** Returns the login of a valid access token. A root proxy can obtain the token of an SSH key's login by itself. */
export async function readLogin(deps: SignInDeps, accessToken: string): Promise<Login | undefined> {
  const token = await deps.verifier.accessToken(accessToken);
  if (token.kind === 'refused' || token.content.by !== undefined) return undefined;
  const { content, issuedAtMs, expiresAtMs, root = '' } = token;
  const { user, login: id } = content;
  const userId = deps.directory.get(user).state?.id;
  if (userId === undefined || deps.callers.refusal(`user/${user}`, issuedAtMs) !== undefined) return undefined;
  return { user, userId, id, issuedAtMs, expiresAtMs, root, tokenHash: hashSecret(accessToken) };
}

/** Checks the login, the app's rule and the second factor. Rejects with a StoreDownError. */
export async function judgeSignIn(deps: SignInDeps, login: Login, host: string): Promise<SignInVerdict> {
  const { activePolicy, callers, directory, grants, mfaSessions } = deps;
  const { user, issuedAtMs, expiresAtMs } = login;
  const { policy } = activePolicy.rules;
  const [app, { record, state }] = [policy.apps?.get(host), directory.get(user)];
  const refusal = callers.refusal(`user/${user}`, issuedAtMs);
  if (refusal !== undefined || record === undefined || state?.id !== login.userId)
    return { kind: 'ended', detail: refusal ?? 'the user does not exist' };
  if (!listRootNames(deps.trust()).includes(login.root))
    return { kind: 'ended', detail: 'the root CA of the login is no longer trusted' };
  if (app === undefined) return { kind: 'denied', detail: `there is no app ${host}` };
  const target = { leaf: app.leaf, node: app.node, port: app.port, app: host };
  const grant = activePolicy.decisions.decideApp({ ...target, user });
  if (grant.kind === 'denied') return { kind: 'denied', detail: grant.detail };
  const extendedMs = await grants.extendLogin({ content: { user }, issuedAtMs, expiresAtMs }, host, app.signInTtlMs);
  const untilMs = Math.max(expiresAtMs, extendedMs);
  if (untilMs <= Date.now()) return { kind: 'ended', detail: 'the login has expired' };
  const stale =
    grant.mfa && findMfaDenial(grant.mfa, target, await mfaSessions.readByHash(login.tokenHash), Date.now());
  if (stale !== undefined) return { kind: 'needs-second-factor', detail: stale };
  const accessUntilMs = findAppAccessEnd(activePolicy, user, host);
  return { kind: 'allowed', untilMs, accessUntilMs, claims: buildClaims(record, activePolicy.users, policy) };
}
