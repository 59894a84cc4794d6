/** The access checks that concern all upstreams of an app together. */
import { encodeDialledApp, listUpstreams, removeRouteAliases } from '@xylem/policy';
import type { FoundApp } from '@xylem/policy';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { checkSecondFactor } from '@xylem/proxy/auth/mfa-check';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { findSecondFactorDenial } from '@xylem/proxy/routing/grants';
import { NotConnectedError } from '@xylem/proxy/routing/in-process';
import type { DialRouter } from '../../routing/router.ts';
import type { AppRequest } from './types.ts';

interface RouteAccessDeps {
  readonly dials: Pick<DialRouter, 'dial'>;
  readonly authorizer: Pick<DialAuthorizer, 'served' | 'refusal' | 'mfaRequirement' | 'hasMfaRule'>;
}

/** Throws if the user may reach a route's port but may not open the app. Every other denial is left to the dial. */
export function assertOpensApp({ authorizer }: RouteAccessDeps, { app: route, key }: AppRequest, user: string): void {
  const app = authorizer.served.apps.get(key);
  if (app?.options?.routes === undefined || app === route) return;
  const denial = authorizer.refusal({ ...app, user, app: key });
  if (denial !== undefined && authorizer.refusal({ ...route, user, app: key }) === undefined)
    throw new NotConnectedError('denied', denial.detail, denial.reason);
}

/**
 * Returns a denial message if any upstream of the app needs a more recent second factor. A route that asked for one after
 * the sign-in would send the browser back to a sign-in that asks for none.
 */
export async function checkSecondFactors(
  { dials, authorizer }: RouteAccessDeps,
  { app, key }: FoundApp,
  principal: UserPrincipal,
): Promise<string | undefined> {
  const denials = await Promise.all(
    listUpstreams(app).map(async (target) => {
      const known = await checkSecondFactor(authorizer, principal, target, key);
      if (known !== undefined || !authorizer.hasMfaRule({ ...target, user: principal.user, app: key })) return known;
      const name = encodeDialledApp(key, app, target);
      return findSecondFactorDenial(dials, { target, app: name, principal, path: 'web-app', isRecorded: false });
    }),
  );
  const denial = denials.find((each) => each !== undefined);
  return denial && removeRouteAliases(denial);
}
